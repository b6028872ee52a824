//! Tests of an agent's `sd_notify` messages.

use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;
use std::time::Duration;

use cairn_harness::blocking::Process;
use cairn_harness::signal::Signal;
use cairn_harness::slot;

use crate::{HUNT, cairn};

/// About a minute of watchdog messages.
const MESSAGES_COUNT_MAX: usize = 300;

fn write_settings(home: &Path, more: &str) {
    let [state, trust, ready] = ["state", "keys", "ready.json"].map(|name| home.join(name));
    let settings = format!(
        "state = {state:?}\ntrust = {trust:?}\nready_file = {ready:?}\nembedded = true\n\
         channels = [\"hunt/prod\"]\napi = \"127.0.0.1:0\"\ngossip = \"127.0.0.1:0\"\n{more}\n"
    );
    std::fs::write(home.join("cairn.toml"), settings).unwrap();
}

struct Agent {
    process: Process,
    socket: UnixDatagram,
}

impl Agent {
    /// Starts an agent configured only by a settings file.
    fn start(home: &Path, socket: UnixDatagram, address: &str) -> Agent {
        cairn().dir(home).ok("keys new keys");
        write_settings(home, "log = \"error\"");
        socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        let process = cairn()
            .with_hangup()
            .env("NOTIFY_SOCKET", address)
            .env("WATCHDOG_USEC", "400000")
            .env_remove("HOSTNAME")
            .log(home.join("log"))
            .args("agent --config")
            .spawn(&[home.join("cairn.toml")]);
        Agent { process, socket }
    }

    /// Returns the messages up to the first that contains `needle`.
    fn until(&self, needle: &str) -> Vec<String> {
        let mut received = Vec::new();
        let mut buffer = [0; 4_096];
        loop {
            // Watchdog messages keep the read timeout from ever expiring.
            assert!(
                received.len() < MESSAGES_COUNT_MAX,
                "no {needle:?} in {MESSAGES_COUNT_MAX} messages"
            );
            let length = self.socket.recv(&mut buffer).unwrap_or_else(|error| {
                panic!("{needle:?} was not sent: {error}; received {received:?}");
            });
            received.push(String::from_utf8(buffer[..length].to_vec()).unwrap());
            if received.last().is_some_and(|message| message.contains(needle)) {
                return received;
            }
        }
    }
}

#[test]
fn agent_notifies_the_supervisor_throughout_its_life_cycle() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    let path = home.join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    let mut agent = Agent::start(home, socket, &path.display().to_string());
    let first = agent.until("READY=1");
    assert_eq!(first, ["READY=1\nSTATUS=No version is live yet on 1 channel"]);
    agent.until("WATCHDOG=1");
    agent.until("WATCHDOG=1");

    let ready = std::fs::read(home.join("ready.json")).unwrap();
    let ready: serde_json::Value = serde_json::from_slice(&ready).unwrap();
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap();
    assert_eq!(ready["name"], host.trim(), "the name defaults to the host name");
    let operator = cairn().agent(ready["api"].as_str().unwrap()).keys(home.join("keys"));
    operator.ok(&["publish", HUNT, "--version", "1.0.0"]);
    operator.ok("rollout 1.0.0 --reason first");
    agent.until("STATUS=Serving hunt/prod 1.0.0");

    // A reload applies the log filter and warns about settings that need a restart.
    write_settings(home, "log = \"warn\"\nzone = \"eu\"");
    agent.process.signal(Signal::HUP);
    agent.until("RELOADING=1");
    assert!(agent.until("READY=1").pop().unwrap().ends_with("STATUS=Serving hunt/prod 1.0.0"));
    let log = || std::fs::read_to_string(home.join("log")).unwrap();
    assert!(log().contains("the setting `zone` takes effect after a restart"), "{}", log());

    // An invalid setting is reported and changes nothing.
    write_settings(home, "zonne = \"eu\"");
    agent.process.signal(Signal::HUP);
    agent.until("RELOADING=1");
    let refused = agent.until("READY=1").pop().unwrap();
    assert!(refused.contains("STATUS=Nothing was reloaded: ") && refused.contains("zonne"));
    agent.until("WATCHDOG=1");

    agent.process.signal(Signal::TERM);
    agent.until("STOPPING=1");
    agent.process.wait().ok();
}

#[test]
fn notify_socket_may_be_abstract() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let name = home.path().display().to_string();
    let address = SocketAddr::from_abstract_name(&name).unwrap();
    let socket = UnixDatagram::bind_addr(&address).unwrap();
    let agent = Agent::start(home.path(), socket, &format!("@{name}"));
    agent.until("READY=1");
}

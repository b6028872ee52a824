//! An agent under host faults: a replaced binary, SIGHUP, descriptor limits, a full disk and DNS failure.

use std::fs;
use std::io::Write as _;
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use cairn_harness::blocking::{Cli, until};
use cairn_harness::http::Request;
use cairn_harness::signal::Signal;
use cairn_harness::{Args, Output, slot};

use super::launch::{self, Server};
use super::socket::Frames;
use crate::{CAIRN, cairn};

/// Copies the binary in a child process. A file that this process wrote could not be executed while
/// a process that another test is spawning still holds the descriptor (`ETXTBSY`).
pub(super) fn copy_program(to: &Path) {
    Cli::new("cp").arg(CAIRN).ok(&[to]);
}

/// Adds the arguments of an agent for `tiny/prod`, except its coordinator and gossip address.
pub(super) fn command(home: &Path, state: &Path, program: &Cli) -> Cli {
    launch::agent(home, program).args("--channel tiny/prod --state").arg(state)
}

pub(super) struct Agent {
    home: PathBuf,
    server: Server,
}

impl Agent {
    /// Runs `program` as an agent with an embedded coordinator, and waits until it listens.
    pub(super) fn start(home: &Path, state: &Path, program: Cli) -> Agent {
        let command = command(home, state, &program).args("--embedded --gossip 127.0.0.1:0");
        Agent { home: home.to_owned(), server: Server::agent(home, &command) }
    }

    fn until(&mut self, prefix: &str) {
        self.server.process.line(|line| line.starts_with(prefix));
    }

    pub(super) fn run(&self, arguments: &(impl Args + ?Sized)) -> Output {
        self.server.cli.run(arguments)
    }

    /// Publishes a version whose compiled code differs from every other version's.
    pub(super) fn publish(&self, version: u32) -> Output {
        let rules = self.home.join(format!("rules-{version}"));
        fs::create_dir_all(&rules).unwrap();
        let text = format!(
            "ruleset \"tiny\" {{\n  dialect = 1\n  context = \"tiny@1\"\n}}\n\
             trigger \"kill\" {{\n  fields = {{ level = int(1, 100) }}\n}}\n\
             rule \"pay\" {{\n  on   = kill\n  when = trigger.level % 50 > {version}\n  \
             emit \"pay\" {{ coins = trigger.level * {version} }}\n}}\n"
        );
        fs::write(rules.join("tiny.rules.hcl"), text).unwrap();
        self.run(&["publish", &rules.display().to_string(), "--version", &version_string(version)])
    }

    pub(super) fn roll_out(&self, version: u32, timeout: &str) -> Output {
        self.run(&["rollout", &version_string(version), "--reason", "test", "--timeout", timeout])
    }
}

fn version_string(version: u32) -> String {
    format!("{version}.0.0")
}

#[test]
fn agent_survives_its_binary_becoming_non_executable_or_replaced() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let program = home.path().join("cairn");
    copy_program(&program);
    let mode = |mode| fs::set_permissions(&program, fs::Permissions::from_mode(mode)).unwrap();
    mode(0o755);
    let state = home.path().join("state");
    let mut agent = Agent::start(home.path(), &state, Cli::new(&program));

    // Temporarily remove the execute permission.
    mode(0o644);
    agent.publish(1).ok();
    std::thread::scope(|scope| {
        let agent = &agent;
        let rollout = scope.spawn(|| agent.roll_out(1, "60s"));
        let is_retrying = || agent.run("status").ok().text().contains("retrying: compiler");
        until(|| is_retrying() || rollout.is_finished());
        assert!(!rollout.is_finished(), "{}", rollout.join().unwrap());
        mode(0o755);
        rollout.join().unwrap().ok();
    });
    agent.until("activated tiny/prod generation=1 ");

    // Replace the binary, as an upgrade does.
    fs::remove_file(&program).unwrap();
    fs::write(&program, "#!/bin/false\n").unwrap();
    mode(0o755);
    agent.publish(2).ok();
    agent.roll_out(2, "30s").ok();
}

#[test]
fn sighup_stays_ignored_under_nohup() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let nohup = Cli::new("nohup").arg(CAIRN);
    let agent = Agent::start(home.path(), &home.path().join("state"), nohup);
    let status = fs::read_to_string(format!("/proc/{}/status", agent.server.process.id())).unwrap();
    let hup_bit = |name: &str| {
        let mask = status.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim();
        u64::from_str_radix(mask, 16).unwrap() & 1
    };
    assert_eq!((hup_bit("SigIgn:"), hup_bit("SigCgt:")), (1, 0), "SIGHUP must be ignored");
}

#[test]
fn startup_removes_only_a_stale_ready_file() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let (state, ready) = (home.path().join("state"), home.path().join("ready.json"));
    let agent = Agent::start(home.path(), &state, cairn());
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = taken.local_addr().unwrap().to_string();
    let second = command(home.path(), &state, &cairn()).arg("--embedded");
    second.run(&["--gossip", &taken]).exits(2);
    assert!(ready.exists(), "the first agent is still running");
    drop(agent);
    second.run(&["--gossip", &taken]).exits(2);
    assert!(!ready.exists());
}

/// Runs the binary with descriptors for 33 connections on each listener.
pub(super) fn with_few_descriptors() -> Cli {
    Cli::new("sh").args(&["-c", "ulimit -n 200 && exec \"$0\" \"$@\"", CAIRN])
}

#[test]
fn probes_are_answered_while_clients_stall_on_every_listener() {
    let _slot = slot::take();
    cairn_harness::descriptors::raise_limit().unwrap();
    let home = tempfile::tempdir().unwrap();
    let socket = home.path().join("api.sock");
    let limited =
        with_few_descriptors().env("CAIRN_SOCKET", &socket).env("CAIRN_METRICS", "127.0.0.1:0");
    let agent = Agent::start(home.path(), &home.path().join("state"), limited);
    agent.publish(1).ok();
    agent.roll_out(1, "30s").ok();
    let ready = agent.server.process.ready_file();
    let [api, metrics, gossip] = ["api", "metrics", "gossip"]
        .map(|key| ready[key].as_str().unwrap().trim_end_matches("/metrics"));

    let (mut held, mut games) = (Vec::new(), Vec::new());
    for _ in 0..40 {
        let upload = "POST /v1/evaluate HTTP/1.1\r\ncontent-length: 2\r\n\r\n{";
        for (addr, sent) in [(api, upload), (metrics, "GET /met"), (gossip, "")] {
            let mut stream = TcpStream::connect(addr.trim_start_matches("http://")).unwrap();
            stream.write_all(sent.as_bytes()).unwrap();
            held.push(stream);
        }
        let mut game = UnixStream::connect(&socket).unwrap();
        game.set_read_timeout(Some(cairn_harness::TIMEOUT)).unwrap();
        Frames::open(&game, "");
        // Frames of an unknown kind. The game does not read the errors, which fill the socket's buffer.
        game.write_all(&[0; 16 << 10]).unwrap();
        games.push(game);
    }
    for addr in [api, metrics, &format!("unix:{}", socket.display())] {
        Request::new(addr, "GET /livez").returns(200);
        Request::new(addr, "GET /readyz").returns(200);
    }
}

#[test]
fn idle_connections_do_not_exhaust_file_descriptors() {
    let _slot = slot::take();
    cairn_harness::descriptors::raise_limit().unwrap();
    let home = tempfile::tempdir().unwrap();
    let agent = Agent::start(home.path(), &home.path().join("state"), with_few_descriptors());
    let addr = agent.server.api.trim_start_matches("http://");
    let idle: Vec<_> = (0..400).map(|_| TcpStream::connect(addr).unwrap()).collect();
    agent.publish(1).ok();
    agent.roll_out(1, "30s").ok();
    drop(idle);
}

/// Returns a command that runs the binary in a private mount namespace, with a small tmpfs at `disk`.
fn on_small_disk(disk: &Path) -> Cli {
    fs::create_dir(disk).unwrap();
    let mount = "mount -t tmpfs -o size=48m tmpfs \"$0\" && exec \"$@\"";
    Cli::new("unshare").args(&["--mount", "sh", "-c", mount]).arg(disk).arg(CAIRN)
}

/// Fills the disk and returns the path of the filler file.
fn fill(disk: &Path, agent: &Agent) -> PathBuf {
    // Reach the disk through the agent's mount namespace.
    let mount = format!("/proc/{}/root{}", agent.server.process.id(), disk.display());
    let filler = Path::new(&mount).join("other");
    let mut file = fs::File::create(&filler).unwrap();
    let full = std::io::copy(&mut std::io::repeat(1), &mut file).unwrap_err();
    assert_eq!(full.kind(), std::io::ErrorKind::StorageFull);
    filler
}

/// Starts two agents that serve version 2, and fills the disk of the second. Also returns the filler file.
fn pair_with_a_full_disk(home: &Path) -> (Agent, Agent, PathBuf) {
    let first = Agent::start(home, &home.join("state"), cairn());
    let other = home.join("other");
    fs::create_dir(&other).unwrap();
    std::os::unix::fs::symlink(home.join("keys"), other.join("keys")).unwrap();
    let disk = other.join("disk");
    let ready = first.server.process.ready_file();
    let on_disk = on_small_disk(&disk).env("CAIRN_SEEDS", ready["gossip"].as_str().unwrap());
    let mut second = Agent::start(&other, &disk.join("state"), on_disk);
    for version in [1, 2] {
        first.publish(version).ok();
        first.roll_out(version, "30s").ok();
        second.until(&format!("activated tiny/prod generation={version} "));
    }
    let file = fill(&disk, &second);
    until(|| second.run("status --check").stdout.contains("this node has a FULL DISK"));
    (first, second, file)
}

#[test]
#[ignore = "needs root and unshare"]
fn a_full_disk_holds_a_staged_rollout_only_beyond_max_failing() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let (first, mut second, file) = pair_with_a_full_disk(home.path());
    first.publish(3).ok();
    let staged = "rollout 3.0.0 --reason test --steps 100% --bake 1s --on-stall rollback --watch";

    let held = first.run(&format!("{staged} --progress-deadline 5s")).exits(4).text();
    assert!(held.contains("cannot store the version") && held.contains("inconclusive"), "{held}");

    let passed = first.run(&format!("{staged} --max-failing 1")).ok().text();
    assert!(passed.contains("CANNOT STORE it"), "{passed}");
    fs::remove_file(file).unwrap();
    second.server.process.line(|line| line.starts_with("activated") && line.contains("3.0.0"));
}

#[test]
#[ignore = "needs root and unshare"]
fn a_new_operators_rollback_reaches_a_host_with_a_full_disk() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let (first, second, file) = pair_with_a_full_disk(home.path());
    let (keys, own) = (home.path().join("keys"), home.path().join("night"));
    let (keys, own) = (keys.display(), own.display());
    first.run(&format!("keys add {keys} night --role operator --out {own}/operator.key")).ok();
    first.run(&format!("keys send {keys}")).ok();
    first.run(&format!("rollback --keys {own} --reason full --timeout 30s")).ok();
    let pays = second.run(&["eval", "pay", "--context", "{\"level\":9}"]).ok().text();
    assert!(pays.contains("{\"coins\":9}"), "{pays}");

    let saved = file.with_file_name("state/keys.list");
    fs::remove_file(file).unwrap();
    until(|| fs::read(&saved).ok() == fs::read(home.path().join("keys/keys.list")).ok());
}

#[test]
#[ignore = "needs root and unshare"]
fn a_kill_and_a_rollback_reach_a_host_with_a_full_disk() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let (mut first, second, file) = pair_with_a_full_disk(home.path());
    let pays = || second.run(&["eval", "pay", "--context", "{\"level\":9}"]).ok().text();
    assert!(pays().contains("{\"coins\":18}"), "{}", pays());

    // Each command returns once all nodes have applied the change.
    first.run("rollback --reason full --timeout 30s").ok();
    assert!(pays().contains("{\"coins\":9}"), "{}", pays());
    let output = first.run("status --check").exits(3).text();
    assert!(output.contains("has a FULL DISK"), "{output}");
    // The full node cannot record a change, so the command goes on to the next address.
    let (full, kill) = (&second.server.api, "kill pay --reason full --timeout 30s --addr");
    first.run(&format!("{kill} {full}")).exits(1);
    first.run(&format!("{kill} {full},{}", first.server.api)).ok();
    assert!(!pays().contains("coins"), "{}", pays());

    // Writes resume once space is freed.
    fs::remove_file(file).unwrap();
    second.run("events publish spawn 1").ok();
    first.until("activated tiny/prod generation=3 ");
}

#[test]
#[ignore = "needs root, unshare and nsenter"]
fn reads_continue_on_a_full_disk_and_after_a_restart() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let disk = home.path().join("disk");
    let mut agent = Agent::start(home.path(), &disk.join("state"), on_small_disk(&disk));
    agent.publish(1).ok();
    agent.roll_out(1, "30s").ok();

    fill(&disk, &agent);
    let event = ["events", "publish", "spawn", "1"];
    for refused in [agent.run(&event), agent.publish(2)] {
        let output = refused.exits(1).text();
        assert!(output.contains("bytes left on its disk"), "{output}");
    }
    agent.run(&["eval", "pay", "--context", "{\"level\":9}"]).ok().prints(&["pay"]);

    // Restart in the same namespace.
    let id = agent.server.process.id().to_string();
    // This process keeps the namespace alive while no agent is in it.
    let keeper = Cli::new("nsenter").spawn(&["--mount", "--target", &id, "sleep", "600"]);
    let namespace = |id: u32| fs::read_link(format!("/proc/{id}/ns/mnt")).unwrap();
    until(|| namespace(keeper.id()) == namespace(agent.server.process.id()));
    agent.server.process.stop(Signal::KILL);
    let again = Cli::new("nsenter").args(&["--mount", "--target", &keeper.id().to_string(), CAIRN]);
    let agent = Agent::start(home.path(), &disk.join("state"), again);
    agent.run(&["eval", "pay", "--context", "{\"level\":9}"]).ok().prints(&["pay"]);
    fs::remove_file(format!("/proc/{}/root{}/other", keeper.id(), disk.display())).unwrap();
    agent.run(&event).ok();
}

#[test]
#[ignore = "needs root and ip"]
fn an_agent_starts_while_the_name_of_etcd_does_not_resolve() {
    // A private network namespace with a dead default route and a resolver that fails immediately.
    const HOST: &str = r#"set -e
        ip link set lo up
        ip link add eth0 up type veth peer name other
        ip link set other up
        ip address add 192.0.2.2/24 dev eth0
        ip route add default via 192.0.2.1
        echo 'nameserver 127.0.0.1' > resolv.conf
        mount --bind resolv.conf /etc/resolv.conf
        exec "$@""#;
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let host = Cli::new("unshare").args(&["--net", "--mount", "sh", "-c", HOST, "sh", CAIRN]);
    let agent = command(home.path(), &home.path().join("state"), &host.dir(&home));
    let mut agent = agent.serve("--gossip 0.0.0.0:7601 --etcd http://etcd.invalid:2379");
    let log = agent.stop(Signal::KILL).stderr;
    assert!(log.contains("advertising 192.0.2.2:7601"), "{log}");
}

#[test]
fn host_directory_with_unrelated_files_is_left_unchanged() {
    let home = tempfile::tempdir().unwrap();
    fs::create_dir(home.path().join("kubelet")).unwrap();
    cairn().args("__host-directory --owner=65532").fails(
        2,
        &[home.path()],
        &["contains `kubelet`"],
    );
    assert!(!home.path().join("games").exists());
}

#[test]
fn host_state_follows_its_fleet_and_not_the_name_of_a_release() {
    let home = tempfile::tempdir().unwrap();
    let (cli, path) = (cairn().dir(&home), |name: &str| home.path().join(name));
    let (fleet, other) = ("ab".repeat(6), "cd".repeat(6));
    let owner = rustix::process::geteuid().as_raw();
    let prepare = cli.args(&format!("__host-directory --owner={owner} --release=host/games.one"));
    cli.ok("keys new keys");
    cli.ok("keys new new-keys");
    let install = || {
        fs::create_dir(path("host/games.one/state")).unwrap();
        fs::write(path("host/games.one/state/fleet"), "ab".repeat(16) + "\n").unwrap();
    };
    prepare.ok("--trust=keys");
    install();

    prepare.ok("--trust=keys");
    prepare.ok(&format!("--trust=keys --fleet={other}"));
    assert!(
        path("host/games.one/state").exists() && !path(&format!("host/{other}/state")).exists()
    );
    prepare.ok(&format!("--trust=keys --fleet={fleet}"));
    assert!(path(&format!("host/{fleet}/state/fleet")).exists());

    for keys in ["new-keys", "keys"] {
        install();
        prepare.ok(&format!("--trust={keys}"));
        assert!(!path("host/games.one/state").exists());
        assert!(path("host/games.one/state.replaced/fleet").exists());
    }
}

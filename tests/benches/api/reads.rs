//! The rate of parameter reads over HTTP, against one nginx process that returns a constant.

use std::net::{TcpListener, TcpStream};

use anyhow::{Context as _, Result, ensure};
use cairn_harness::blocking::{Cli, until};
use cairn_tests::cpu::cpu_nanos;

use crate::{Agent, median};

const ROUNDS: usize = 9;
const PATH: &str = "/v1/params/drop_bonus";

pub(crate) fn run(agents: &[Agent]) -> Result<()> {
    let tool = |name| std::env::var_os(name).map(Cli::new).with_context(|| format!("set {name}"));
    let (nginx, wrk) = (tool("CAIRN_NGINX")?, tool("CAIRN_WRK")?);
    let (home, addr) = (tempfile::tempdir()?, TcpListener::bind("127.0.0.1:0")?.local_addr()?);
    let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let paths = paths.map(|kind| format!("{kind}_temp_path tmp;")).concat();
    let config = format!(
        "pid nginx.pid; daemon off; master_process off; events {{}}
         http {{ access_log off; keepalive_requests 1000000000; {paths}
                 server {{ listen {addr}; location / {{ return 200 1.25; }} }} }}"
    );
    std::fs::write(home.path().join("nginx.conf"), config)?;
    let nginx = nginx.args("-e stderr -c nginx.conf -p").spawn(&[home.path()]);
    until(|| TcpStream::connect(addr).is_ok());

    let mut servers = vec![("nginx", nginx.id(), format!("http://{addr}"))];
    servers.extend(agents.iter().map(|agent| (&*agent.name, agent.dev.id(), agent.api.clone())));
    let mut rounds = Vec::new();
    for _ in 0..ROUNDS {
        let round = servers.iter().map(|(_, id, url)| load(&wrk, *id, url));
        rounds.push(round.collect::<Result<Vec<_>>>()?);
    }
    let over_rounds = |figure: &dyn Fn(&Vec<Sample>) -> f64| {
        median(&mut Vec::from_iter(rounds.iter().map(figure))).unwrap_or_default()
    };
    let rate = |at: usize| over_rounds(&|round| round[at].rate);
    let ratio = |at: usize| over_rounds(&|round| round[at].rate / round[1].rate);
    println!("parameter reads, median of {ROUNDS} alternating rounds");
    for (at, (name, ..)) in servers.iter().enumerate() {
        let micros = over_rounds(&|round| round[at].cpu_nanos) / 1e3;
        println!("  {name:24} {:7.0} a second, {micros:5.1} µs of CPU each", rate(at));
    }
    let rival = agents.get(1).map(|rival| format!(" | {} = {:.2}×", rival.name, ratio(2)));
    println!(
        "figure: parameter reads a second over HTTP | {:.0} | nginx = {:.0} ({:.2}×){} | at least 70 % of nginx",
        rate(1),
        rate(0),
        ratio(0),
        rival.unwrap_or_default(),
    );
    Ok(())
}

struct Sample {
    /// Requests a second.
    rate: f64,
    /// The server's CPU time per request.
    cpu_nanos: f64,
}

fn load(wrk: &Cli, process: u32, url: &str) -> Result<Sample> {
    let before = cpu_nanos(process)?;
    let report = wrk.ok(&format!("-t1 -c32 -d1s {url}{PATH}"));
    let spent = cpu_nanos(process)? - before;
    ensure!(!report.contains("Non-2xx") && !report.contains("Socket errors"), "{report}");
    let number = |label: &str| {
        let line = report.lines().find(|line| line.contains(label)).unwrap_or_default();
        let number = line.split(' ').find_map(|word| word.parse::<f64>().ok());
        number.with_context(|| format!("wrk printed no `{label}`: {report}"))
    };
    Ok(Sample { rate: number("Requests/sec")?, cpu_nanos: spent / number("requests in")? })
}

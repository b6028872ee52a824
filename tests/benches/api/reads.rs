//! The rate of parameter reads over HTTP, against one nginx process that returns a constant.

use anyhow::{Result, ensure};
use cairn_tests::cpu::cpu_nanos;

use crate::common::wrk::{self, Nginx};
use crate::{Agent, median};

const ROUNDS: usize = 9;
const PATH: &str = "/v1/params/drop_bonus";

pub(crate) fn run(agents: &[Agent]) -> Result<()> {
    let nginx = Nginx::start()?;
    let mut servers = vec![("nginx", nginx.process.id(), nginx.url.clone())];
    servers.extend(agents.iter().map(|agent| (&*agent.name, agent.dev.id(), agent.api.clone())));
    let mut rounds = Vec::new();
    for _ in 0..ROUNDS {
        let round = servers.iter().map(|(_, id, url)| load(*id, url));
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
        "figure: parameter reads a second over HTTP | {:.0} | nginx = {:.2}×{} | at least 70 % of nginx",
        rate(1),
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

fn load(process: u32, url: &str) -> Result<Sample> {
    let before = cpu_nanos(process)?;
    let load = wrk::load(&format!("{url}{PATH}"), 1)?;
    ensure!(load.errors == 0.0, "{} requests to {url} failed", load.errors);
    Ok(Sample { rate: load.rate, cpu_nanos: (cpu_nanos(process)? - before) / load.requests })
}

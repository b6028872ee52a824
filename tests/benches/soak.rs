//! A soak test: an agent serves parameter reads at its highest rate for 30 minutes, with a release each minute.
//!
//! Each release comes from a controller by gossip, and changes the parameter that is being read. nginx takes the
//! same load for two seconds after each minute. The run fails if a request fails, or if
//! one read after each release does not return the new value.
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock")]

mod common;

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use cairn_tests::fleet::{CHANNEL, Fleet, Role};
use cairn_tests::rules::Rules;
use cairn_tests::shutdown::run_until_signal;
use common::wrk::{self, Load, Nginx};
use tokio::task::spawn_blocking;

const MINUTES: usize = 30;
/// The agent under load. Agent 0 is the controller.
const AGENT: usize = 1;
const PATH: &str = "/v1/params/drop_bonus";
/// The file that declares the parameter.
const FILE: &str = "zones/crypt.rules.hcl";
/// The time from the start of a minute's load to its release.
const RELEASE_DELAY: Duration = Duration::from_secs(10);

struct Minute {
    agent: Load,
    nginx: Load,
    /// The time of `publish` and `rollout`, in seconds.
    release: f64,
    /// The agent's anonymous memory at the end, in MB.
    memory: f64,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let minutes = run_until_signal(soak()).await?;
    let sum = |of: &dyn Fn(&Minute) -> f64| minutes.iter().map(of).sum::<f64>();
    let count = minutes.len() as f64;
    let (rate, nginx) = (sum(&|one| one.agent.rate) / count, sum(&|one| one.nginx.rate) / count);
    let slowest = minutes.iter().map(|one| one.agent.rate).fold(f64::MAX, f64::min);
    let (errors, millions) = (sum(&|one| one.agent.errors), sum(&|one| one.agent.requests) / 1e6);
    let release = minutes.iter().map(|one| one.release).fold(0.0, f64::max);
    let memory = |minute: usize| minutes[minute - 1].memory;
    println!(
        "figure: reads a second, mean of {MINUTES} minutes | {rate:.0} | nginx = {nginx:.0} ({:.2}×) | at least 70 % of nginx",
        nginx / rate
    );
    println!("figure: reads a second, slowest minute | {slowest:.0}");
    println!("figure: failed reads | {errors:.0} of {millions:.0} million | 0");
    println!("figure: slowest release: compiled, published and live | {release:.1} s");
    println!(
        "figure: memory after 1, 10, 20 and {MINUTES} minutes | {:.1}, {:.1}, {:.1} and {:.1} MB",
        memory(1),
        memory(10),
        memory(20),
        memory(MINUTES)
    );
    ensure!(errors == 0.0, "{errors} reads failed");
    Ok(())
}

async fn soak() -> Result<Vec<Minute>> {
    let builder = Fleet::builder(common::under_test()).settings(&["RUST_LOG=warn"]);
    let mut fleet = builder.quiet().start(1).await?;
    fleet.add(Role::SeedsOnly, &[CHANNEL], &[]).await?;
    fleet.await_membership().await?;
    let rules = Rules::idle(fleet.path("rules"))?;
    fleet.deploy(rules.folder(), "1.0.0").await?;
    let nginx = spawn_blocking(Nginx::start).await??;
    let url = format!("http://{}{PATH}", fleet.api(AGENT)?);
    let load = |url: &str, seconds| {
        let url = url.to_owned();
        spawn_blocking(move || wrk::load(&url, seconds))
    };

    let (mut minutes, mut value) = (Vec::new(), "1.25".to_owned());
    for minute in 1..=MINUTES {
        let reads = load(&url, 60);
        tokio::time::sleep(RELEASE_DELAY).await;
        let next = format!("1.25{minute:02}1");
        rules.replace((FILE, &format!("default = {value}")), &format!("default = {next}"))?;
        value = next;
        let began = Instant::now();
        fleet.deploy(rules.folder(), &format!("1.0.{minute}")).await?;
        let release = began.elapsed().as_secs_f64();
        let read = fleet.get(AGENT, PATH).await?.to_string();
        ensure!(read.contains(&value), "after the release of {value}, a read returned {read}");

        let agent = reads.await??;
        let (memory, nginx) = (anonymous_megabytes(&fleet)?, load(&nginx.url, 2).await??);
        println!(
            "minute {minute}: {:.0} reads a second, {:.0} errors, {memory:.1} MB; nginx {:.0}; release in {release:.1} s",
            agent.rate, agent.errors, nginx.rate
        );
        minutes.push(Minute { agent, nginx, release, memory });
    }
    Ok(minutes)
}

fn anonymous_megabytes(fleet: &Fleet) -> Result<f64> {
    let process = fleet.agents[AGENT].process().context("the agent has ended")?;
    let status = std::fs::read_to_string(format!("/proc/{process}/status"))?;
    let line =
        status.lines().find_map(|line| line.strip_prefix("RssAnon:")).context("no RssAnon")?;
    Ok(line.trim().trim_end_matches(" kB").parse::<f64>()? * 1024.0 / 1e6)
}

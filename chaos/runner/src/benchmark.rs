//! The `edge` benchmark: latency and traffic of real processes in three emulated regions.
//!
//! The controller is in the first region. A command must reach the farthest host and hear back, so its physical
//! limit is one round trip. An event's limit is half of that.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cairn_fixtures::check::{items, until};
use cairn_fixtures::fleet::CHANNEL;
use cairn_fixtures::shutdown::run_until_signal;
use cairn_harness::{Cli, http};
use futures::future::try_join_all;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use tokio::time::{Instant, sleep};

use crate::fleet::Fleet;
use crate::game::Version;
use crate::game::rules::{self, RULE};
use crate::host::Host;
use crate::network::relay;
use crate::scenario::{Scenario, World};
use crate::testbed::KEYS;

/// The round trip between the controller and the farthest region.
const RTT: Duration = Duration::from_millis(500);
/// A host of each region, which gets the lowest node id in turn.
const LOWEST_IDS: [(u8, &str); 3] = [(0, "controller"), (4, "middle region"), (8, "far region")];
const FAR_HOSTS: [u8; 4] = [8, 9, 10, 11];
const REMOTE_REGIONS_COUNT: f64 = 2.0;
const ROUNDS: u32 = 7;
/// The option of a site that loses 3 % of its packets.
const LOSS: &str = ", loss = 3";
/// Enough that several rounds lose a packet.
const LOSSY_ROUNDS: u32 = 21;
/// The time in which nodes choose their neighbors and measure round trips.
const SETTLING: Duration = Duration::from_secs(20);
const LARGE_BYTES: u64 = 8 << 20;
/// More than the lossy path carries while the kills are measured.
const LOSSY_BYTES: u64 = 4 << 20;

/// One result of one binary. Lower is better.
struct Figure {
    name: String,
    value: f64,
    text: String,
    budget: &'static str,
}

impl Figure {
    fn of_time(name: &str, time: Duration, budget: &'static str) -> Figure {
        let value = time.as_secs_f64();
        Figure { name: name.to_owned(), value, text: format!("{value:.1} s"), budget }
    }

    fn of_median(
        name: String,
        mut times: Vec<Duration>,
        limit: Duration,
        budget: &'static str,
    ) -> Figure {
        times.sort();
        let time = times[times.len() / 2];
        let value = time.div_duration_f64(limit);
        Figure {
            name,
            value,
            text: format!("{} ms, {value:.2}× the limit", time.as_millis()),
            budget,
        }
    }
}

struct Regions {
    fleet: Fleet,
    operator: Cli,
}

/// Measures `binary`, and the one that `CAIRN_RIVAL` names.
pub fn main(binary: &Path) -> ExitCode {
    let result = if std::env::args().nth(1).is_some_and(|argument| argument == "relay") {
        relay::serve()
    } else {
        let runtime = tokio::runtime::Runtime::new().context("start the runtime");
        runtime.and_then(|runtime| runtime.block_on(run_until_signal(compare(binary))))
    };
    result
        .inspect_err(|error| eprintln!("error: {error:#}"))
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

async fn compare(binary: &Path) -> Result<()> {
    let ours = measure(binary).await?;
    let rival = match std::env::var_os("CAIRN_RIVAL").map(PathBuf::from) {
        Some(rival) => Some((Cli::new(&rival).ok("--version").await?, measure(&rival).await?)),
        None => None,
    };
    for (index, Figure { name, value, text, budget }) in ours.iter().enumerate() {
        let against = rival.as_ref().map(|(version, theirs)| {
            let version = version.split_whitespace().nth(1).unwrap_or_default();
            format!(" | {version} = {:.2}×", theirs[index].value / value)
        });
        let separator = if budget.is_empty() { "" } else { " | " };
        println!("figure: {name} | {text}{}{separator}{budget}", against.unwrap_or_default());
    }
    Ok(())
}

async fn measure(binary: &Path) -> Result<Vec<Figure>> {
    let mut figures = Vec::new();
    for (host, place) in LOWEST_IDS {
        figures.extend(latencies(binary, host, place).await?);
    }
    figures.extend(lossy_rollbacks(binary).await?);
    figures.push(lossy_download(binary).await?);
    figures.push(forgotten_connections(binary).await?);
    figures.push(longer_route(binary).await?);
    Ok(figures)
}

/// Returns four hosts in each of three regions. The farthest has this round trip and these further `options`.
fn three_regions(rtt: Duration, options: &str) -> String {
    format!(
        "hosts = 12\nsite = [{{ hosts = ['4', '5', '6', '7'], delay = '{}ms' }},\
         {{ hosts = {:?}, delay = '{}ms'{options} }}]",
        rtt.as_millis() / 6,
        FAR_HOSTS.map(|host| host.to_string()),
        rtt.as_millis() / 2
    )
}

async fn latencies(binary: &Path, lowest_id: u8, place: &str) -> Result<Vec<Figure>> {
    let regions = Regions::start(binary, &three_regions(RTT, ""), Some(lowest_id)).await?;
    let [mut release, mut rollback, mut kill, mut event] = [(); 4].map(|()| Vec::new());
    for round in 1..=ROUNDS {
        let version = regions.publish(round, 0).await?;
        release.push(regions.time(&format!("rollout {version}")).await?);
        rollback.push(regions.time(&format!("rollback --from {version}")).await?);
        kill.push(regions.time_kill().await?);
        event.push(regions.time_event(round).await?);
    }
    let commands = [("release", release), ("rollback", rollback), ("kill", kill)];
    let mut figures = Vec::from(commands.map(|(name, times)| {
        Figure::of_median(format!("{name}, lowest id: {place}"), times, RTT, "1.2× the limit")
    }));
    if lowest_id == FAR_HOSTS[0] {
        figures.push(Figure::of_median("event, at the last host".to_owned(), event, RTT / 2, ""));
        figures.push(copies(&regions).await?);
    }
    Ok(figures)
}

async fn copies(regions: &Regions) -> Result<Figure> {
    let before = regions.distant_bytes().await?;
    let version = regions.publish(ROUNDS + 1, LARGE_BYTES).await?;
    regions.time(&format!("rollout {version}")).await?;
    let value = (regions.distant_bytes().await? - before) as f64
        / LARGE_BYTES as f64
        / REMOTE_REGIONS_COUNT;
    let name = "copies of a version of 8 MiB for each remote region".to_owned();
    Ok(Figure { name, value, text: format!("{value:.2}"), budget: "1.5" })
}

/// Reports the slowest round too, because the median round may lose no packet.
async fn lossy_rollbacks(binary: &Path) -> Result<[Figure; 2]> {
    let regions = Regions::start(binary, &three_regions(RTT, LOSS), None).await?;
    let mut times = Vec::new();
    for round in 1..=LOSSY_ROUNDS {
        let version = regions.publish(round, 0).await?;
        regions.time(&format!("rollout {version}")).await?;
        times.push(regions.time(&format!("rollback --from {version}")).await?);
    }
    let slowest = times.iter().copied().max().unwrap_or_default();
    Ok([
        Figure::of_median("rollback at 3 % loss".to_owned(), times, RTT, ""),
        Figure::of_time("slowest rollback at 3 % loss", slowest, ""),
    ])
}

async fn lossy_download(binary: &Path) -> Result<Figure> {
    let regions = Regions::start(binary, &three_regions(RTT / 2, LOSS), None).await?;
    let version = regions.publish(1, LOSSY_BYTES).await?;
    regions.operator.run(&format!("rollout {version} --reason benchmark --timeout 3s")).await?;
    let mut slowest = Duration::ZERO;
    for _ in 0..ROUNDS {
        slowest = slowest.max(regions.time_kill().await?);
    }
    Ok(Figure::of_time("slowest kill during a download at 3 % loss", slowest, "2 s"))
}

/// Times the arrival of a kill at the hosts, since the command may stop counting them.
async fn forgotten_connections(binary: &Path) -> Result<Figure> {
    let regions = Regions::start(binary, &three_regions(RTT, ", nat = true"), None).await?;
    let mut slowest = Duration::ZERO;
    for (count, command) in (1..).zip(["kill", "unkill", "kill"]) {
        regions.fleet.testbed.journal.lock().topology.forgotten =
            FAR_HOSTS.map(|host| (host, count)).into();
        regions.fleet.apply_network_faults()?;
        let started = Instant::now();
        regions.operator.run(&format!("{command} {RULE} --reason benchmark --timeout 1s")).await?;
        for host in FAR_HOSTS.map(|host| regions.fleet.host(host)) {
            until("the kill switch has arrived", async || {
                Ok(items(&host.status().await?["kills"]).len() == usize::from(command == "kill"))
            })
            .await?;
        }
        slowest = slowest.max(started.elapsed());
        sleep(SETTLING / 2).await;
    }
    Ok(Figure::of_time("slowest kill after a site's address has changed", slowest, "10 s"))
}

async fn longer_route(binary: &Path) -> Result<Figure> {
    let regions =
        Regions::start(binary, "hosts = 2\nsite = [{ hosts = '1', delay = '20ms' }]", None).await?;
    regions.fleet.testbed.journal.lock().topology.uplinks[0].delay *= 10;
    regions.fleet.apply_network_faults()?;
    let started = Instant::now();
    let version = regions.publish(1, 4 << 20).await?;
    regions.time(&format!("rollout {version}")).await?;
    Ok(Figure::of_time("4 MiB after the round trip rose from 40 to 400 ms", started.elapsed(), ""))
}

impl Regions {
    /// `network` has the hosts and the sites of a scenario.
    async fn start(binary: &Path, network: &str, lowest_id: Option<u8>) -> Result<Regions> {
        let text = format!(
            "about = 'regions'\ndeployment = 'embedded'\n{network}\n\
             load = {{ events = 1, publishers = 1, for = '1s' }}\ngame = [{{ reads = 'sdk' }}]"
        );
        let scenario = Scenario::parse("edge".to_owned(), &text)?;
        let world = World { lowest_id, ..scenario.world(&mut StdRng::seed_from_u64(0))? };
        // Games and load start only when a run supervises the fleet.
        let fleet = Fleet::start(&scenario, world, 0, binary, binary, &BTreeSet::new()).await?;
        let operator =
            fleet.host(0).cli().keys(KEYS).channel(CHANNEL).env("CAIRN_ACTOR", "benchmark");
        let regions = Regions { fleet, operator };
        until("every host has reported", async || {
            let status = regions.fleet.host(0).status().await?;
            let reported = items(&status["members"]).iter().filter(|one| one["name"].is_string());
            Ok(reported.count() + 1 >= regions.fleet.hosts().len())
        })
        .await?;
        let version = regions.publish(0, 0).await?;
        regions.time(&format!("rollout {version}")).await?;
        sleep(SETTLING).await;
        Ok(regions)
    }

    async fn publish(&self, value: u32, size_bytes: u64) -> Result<Version> {
        let (version, folder) =
            (Version::harmless(value), self.fleet.testbed.path(format!("rules-{value}")));
        rules::write(&folder, version, size_bytes)?;
        self.operator
            .clone()
            .arg("publish")
            .arg(folder)
            .ok(&format!("--version {version}"))
            .await?;
        Ok(version)
    }

    /// Returns the time from a command's request until every host has confirmed it.
    async fn time(&self, command: &str) -> Result<Duration> {
        let report =
            self.operator.json(&format!("{command} --reason benchmark --timeout 5m")).await?;
        let took_ms = report["took_ms"].as_f64().with_context(|| format!("no time in {report}"))?;
        Ok(Duration::from_secs_f64(took_ms / 1_000.0))
    }

    async fn time_kill(&self) -> Result<Duration> {
        let time = self.time(&format!("kill {RULE}")).await?;
        self.time(&format!("unkill {RULE}")).await?;
        Ok(time)
    }

    /// Publishes an event at the controller, and waits until a consumer on every host has it.
    async fn time_event(&self, round: u32) -> Result<Duration> {
        let (hosts, path) = (
            &self.fleet.hosts()[1..],
            format!("/v1/events?consumer=round-{round}&topics=benchmark"),
        );
        try_join_all(hosts.iter().map(|host| host.get(&path))).await?;
        let api =
            self.fleet.host(0).api.borrow().clone().context("the controller is not running")?;
        let started = Instant::now();
        http::send(api, "POST", "/v1/events", &[], r#"{"topic": "benchmark", "payload": {}}"#)
            .await?
            .ok()?;
        let receive = async |host: &Host| {
            let page = host.get(&format!("{path}&wait=30s")).await?;
            ensure!(!items(&page["events"]).is_empty(), "host {} got no event", host.number);
            Ok(())
        };
        try_join_all(hosts.iter().map(receive)).await?;
        Ok(started.elapsed())
    }

    /// Returns the bytes, with headers, that have crossed between regions.
    async fn distant_bytes(&self) -> Result<u64> {
        let path = format!("/sys/class/net/{}/statistics/tx_bytes", relay::DEVICE);
        Ok(self.fleet.testbed.network.enter(None).ok(&["cat", &path]).await?.trim().parse()?)
    }
}

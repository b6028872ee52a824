//! Benchmarks an agent's CPU time per evaluation, by interface: batched socket, batched HTTP and single HTTP
//! requests. `CAIRN_RIVAL=path/to/another/cairn` names a baseline, which is measured in alternation on the
//! interfaces that it has. `CAIRN_UNDER_TEST` names another build of this version.
//! [`reads`] follows; the argument `reads` runs only that.
//!
//! CPU time is that of the whole agent, as the kernel reports it. On a virtual machine the same work can
//! take twice as long from one second to the next, so the fastest round is reported with the median.
#![allow(clippy::disallowed_methods, reason = "a bench starts real processes")]

#[path = "../common/mod.rs"]
mod common;
mod reads;

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use cairn_harness::blocking::{Cli, Process};
use cairn_ruleset::layout::MADE_FOR_AT;
use cairn_tests::cpu::cpu_nanos;
use cairn_tests::rules::Rules;
use serde_json::{Value, json};
use tempfile::TempDir;

const ROUNDS: usize = 30;
/// Evaluations per round and interface.
const EVALUATIONS: usize = 6_400;
const BATCH: usize = 64;
/// Concurrent connections that send single requests, like the threads of a game server.
const CONNECTIONS: usize = 16;

/// The context of a `boss_kill` trigger, as JSON values.
const FIELDS: [(&str, &str); 9] = [
    ("level", "50"),
    ("zone", "\"crypt\""),
    ("boss", "\"lich\""),
    ("role", "\"mage\""),
    ("party", "2"),
    ("took", "\"90s\""),
    ("deaths", "0"),
    ("first", "true"),
    ("weather", "\"clear\""),
];
/// [`FIELDS`] as raw context slots.
const RAW: [i64; 9] = [50, 3, 3, 2, 2, 90_000, 0, 1, 0];

struct Agent {
    name: String,
    dev: Process,
    api: String,
    http: Vec<TcpStream>,
    frames: Option<SocketClient>,
    /// Nanoseconds per evaluation, by interface and round.
    samples: [Vec<f64>; 3],
    _home: TempDir,
}

struct SocketClient {
    stream: TcpStream,
    /// Number of context slots after the fields.
    extra_slots: usize,
    /// The layout fingerprint that generated code writes into a context.
    layout: u64,
}

const INTERFACES: [&str; 3] = ["socket, batches of 64", "HTTP, batches of 64", "HTTP, unbatched"];
const NO_CONNECTION: &str = "an agent without a connection";

fn main() -> Result<()> {
    let ours = common::under_test();
    let baseline = std::env::var_os("CAIRN_RIVAL").map(PathBuf::from);
    let agents = [Some(ours), baseline].into_iter().flatten().map(|binary| Agent::start(&binary));
    let mut agents = agents.collect::<Result<Vec<_>>>()?;
    if !std::env::args().any(|argument| argument == "reads") {
        evaluations(&mut agents)?;
    }
    reads::run(&agents)
}

fn evaluations(agents: &mut [Agent]) -> Result<()> {
    for round in 0..=ROUNDS {
        for agent in &mut *agents {
            let samples = agent.round(round)?;
            // The first round is a warm-up.
            if round > 0 {
                agent
                    .samples
                    .iter_mut()
                    .zip(samples)
                    .for_each(|(all, samples)| all.extend(samples));
            }
        }
    }
    let medians: Vec<[Option<f64>; 3]> =
        agents.iter_mut().map(|agent| agent.samples.each_mut().map(|all| median(all))).collect();
    println!("agent CPU time per evaluation, median of {ROUNDS} alternating rounds");
    for (agent, medians) in agents.iter().zip(&medians) {
        println!("{}", agent.name);
        for (interface, nanos) in INTERFACES.iter().zip(medians) {
            if let Some(nanos) = nanos {
                println!("  {interface:24} {:7.2} µs", nanos / 1e3);
            }
        }
    }
    for (at, interface) in INTERFACES.iter().enumerate() {
        let Some(ours) = medians[0][at] else { continue };
        // A baseline without the socket API is compared by its HTTP batches.
        let baselines = agents.iter().zip(&medians).skip(1).filter_map(|(agent, theirs)| {
            Some(format!(" | {} = {:.1}×", agent.name, theirs[at].or(theirs[1])? / ours))
        });
        let baselines: String = baselines.collect();
        let budget = if at == 0 { " | 1 µs" } else { "" };
        let (median, best) = (ours / 1e3, agents[0].samples[at][0] / 1e3);
        let summary = format!("{median:.2} µs, best {best:.2} µs{baselines}{budget}");
        println!("figure: agent CPU per evaluation: {interface} | {summary}");
    }
    Ok(())
}

fn median(all: &mut [f64]) -> Option<f64> {
    all.sort_by(f64::total_cmp);
    all.get(all.len() / 2).copied()
}

impl Agent {
    fn start(binary: &Path) -> Result<Agent> {
        let home = tempfile::tempdir()?;
        let ready = home.path().join("ready.json");
        let rules = Rules::idle(home.path().join("rules"))?.without_content()?;
        let cli = Cli::new(binary).env("TMPDIR", home.path()).env("RUST_LOG", "off");
        let dev = cli.arg("dev").arg(rules.folder()).args("--nodes 1 --ready-file").serve(&[ready]);
        let ready = dev.ready_file();
        let api = ready["nodes"][0]["api"].as_str().context("no api")?;
        let host = api.strip_prefix("http://").context("no http")?;
        let dial = || -> Result<TcpStream> {
            let stream = TcpStream::connect(host)?;
            stream.set_nodelay(true)?;
            Ok(stream)
        };
        let frames = SocketClient::open(dial()?)?;
        let name = common::name_of(binary);
        let http = (0..CONNECTIONS).map(|_| dial()).collect::<Result<_>>()?;
        Ok(Agent {
            name,
            dev,
            api: api.to_owned(),
            http,
            frames,
            samples: Default::default(),
            _home: home,
        })
    }

    fn round(&mut self, round: usize) -> Result<[Option<f64>; 3]> {
        let (id, http, frames) = (self.dev.id(), &mut self.http, &mut self.frames);
        let mut seed = round * EVALUATIONS;
        let mut measure =
            |count: usize, evaluate: &mut dyn FnMut(usize) -> Result<()>| -> Result<f64> {
                let before = cpu_nanos(id)?;
                for _ in 0..EVALUATIONS / count {
                    evaluate(seed)?;
                    seed += count;
                }
                Ok((cpu_nanos(id)? - before) / EVALUATIONS as f64)
            };
        let socket = match frames {
            Some(frames) => Some(measure(BATCH, &mut |seed| frames.evaluate(seed))?),
            None => None,
        };
        let batches = measure(BATCH, &mut |seed| {
            let stream = http.first_mut().context(NO_CONNECTION)?;
            request(stream, seed, BATCH)?;
            read_response(stream)
        })?;
        let single = measure(CONNECTIONS, &mut |seed| {
            for (stream, seed) in http.iter_mut().zip(seed..) {
                request(stream, seed, 1)?;
            }
            http.iter_mut().try_for_each(read_response)
        })?;
        Ok([socket, Some(batches), Some(single)])
    }
}

/// The counters and the pity that the rules of `boss_kill` read.
const PLAYER_STATE: &str = r#""counters":{"claims":0,"claims_hourly":0,"boss_runs":0},"pity":{}"#;

/// Returns a game time that advances with each request.
fn now_ms(seed: usize) -> i64 {
    1_800_000_000_000 + i64::try_from(seed).unwrap_or(0)
}

fn request(stream: &mut TcpStream, seed: usize, count: usize) -> Result<()> {
    let fields: Vec<String> =
        FIELDS.iter().map(|(name, value)| format!("\"{name}\":{value}")).collect();
    let fields = fields.join(",");
    let requests: Vec<String> = (seed..seed + count)
        .map(|seed| {
            let now_ms = now_ms(seed);
            format!(
                "{{\"trigger\":\"boss_kill\",\"seed\":{seed},\"player\":{seed},\"now_ms\":{now_ms},\
                 \"context\":{{{fields}}},{PLAYER_STATE}}}"
            )
        })
        .collect();
    let body = format!("{{\"requests\":[{}]}}", requests.join(","));
    let length = body.len();
    let head = "POST /v1/evaluate HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json";
    let request = format!("{head}\r\ncontent-length: {length}\r\n\r\n{body}");
    Ok(stream.write_all(request.as_bytes())?)
}

fn read_response(stream: &mut TcpStream) -> Result<()> {
    let head = read_head(stream)?;
    ensure!(head.starts_with("HTTP/1.1 200"), "{head}");
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.context("no length")?.parse()?];
    stream.read_exact(&mut body)?;
    ensure!(!body.windows(7).any(|part| part == b"\"error\""), "an evaluation failed");
    Ok(())
}

fn read_head(stream: &mut TcpStream) -> Result<String> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let mut byte = [0];
        stream.read_exact(&mut byte)?;
        head.extend(byte);
    }
    Ok(String::from_utf8(head)?)
}

impl SocketClient {
    /// Upgrades the connection. Returns `None` if the agent has no socket API.
    fn open(mut stream: TcpStream) -> Result<Option<SocketClient>> {
        let head = "GET /v1/socket HTTP/1.1\r\nhost: localhost\r\nconnection: upgrade\r\n";
        stream.write_all(format!("{head}upgrade: cairn/1\r\n\r\n").as_bytes())?;
        if !read_head(&mut stream)?.starts_with("HTTP/1.1 101") {
            return Ok(None);
        }
        let version: Value = serde_json::from_slice(&read_frame(&mut stream)?)?;
        let count = |name: &str| version[name].as_array().map_or(0, Vec::len);
        ensure!(version["triggers"][0]["name"] == json!("boss_kill"), "unexpected rule set");
        let (counters, timers) = (count("counters"), count("timers"));
        let shape = version["triggers"][0]["shape"].as_u64().context("no shape")?;
        let layout = counters as u64 | (timers as u64) << 16 | shape << 32;
        Ok(Some(SocketClient { stream, extra_slots: counters + timers, layout }))
    }

    fn evaluate(&mut self, seed: usize) -> Result<()> {
        let slots = [&RAW[..], &vec![0; self.extra_slots]].concat();
        let (mut body, mut context) = (Vec::new(), Vec::new());
        for seed in seed..seed + BATCH {
            cairn_ruleset::context::write(
                &mut context,
                0,
                now_ms(seed),
                seed as u64,
                seed as u64,
                &slots,
            );
            let layout = context.get_mut(MADE_FOR_AT as usize..).context("a short context")?;
            layout[..8].copy_from_slice(&self.layout.to_le_bytes());
            body.extend([0; 4]);
            body.extend(u32::try_from(context.len())?.to_le_bytes());
            body.extend(&context);
        }
        let length = u32::try_from(body.len())?;
        self.stream.write_all(&[&length.to_le_bytes()[..], &1u32.to_le_bytes(), &body].concat())?;
        let responses = read_frame(&mut self.stream)?;
        let mut rest = responses.get(4..).context("a short answer")?;
        for _ in 0..BATCH {
            let (length, tail) = rest.split_first_chunk::<4>().context("a missing answer")?;
            ensure!(tail.first() == Some(&0), "an evaluation failed");
            rest = tail.get(u32::from_le_bytes(*length) as usize..).context("a short answer")?;
        }
        Ok(())
    }
}

fn read_frame(stream: &mut TcpStream) -> Result<Vec<u8>> {
    let mut head = [0; 8];
    stream.read_exact(&mut head)?;
    let [a, b, c, d, ..] = head;
    let mut body = vec![0; u32::from_le_bytes([a, b, c, d]) as usize];
    stream.read_exact(&mut body)?;
    Ok(body)
}

//! Benchmarks an agent's CPU time per evaluation, by interface: batched socket, batched HTTP and single HTTP
//! requests. `CAIRN_RIVAL=path/to/another/cairn` names a baseline, which is measured in alternation on the
//! interfaces that it has. `CAIRN_UNDER_TEST` names another build of this version.
//!
//! CPU time is that of the whole agent, as the kernel reports it. On a virtual machine the same work can
//! take twice as long from one second to the next, so the fastest round is reported with the median.
#![allow(clippy::disallowed_methods, reason = "a bench starts real processes")]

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
/// Evaluations of one round through each door.
const EVALUATIONS: usize = 6_400;
const BATCH: usize = 64;
/// Connections that ask alone, all at once, as the threads of a game server do.
const CONNECTIONS: usize = 16;

/// A boss falls: the fields as HTTP has them.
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
/// The same as a context holds them.
const RAW: [i64; 9] = [50, 3, 3, 2, 2, 90_000, 0, 1, 0];

struct Agent {
    name: String,
    dev: Process,
    http: Vec<TcpStream>,
    frames: Option<Frames>,
    /// Nanoseconds an evaluation, by door, each round.
    took: [Vec<f64>; 3],
    _home: TempDir,
}

struct Frames {
    stream: TcpStream,
    /// Slots of a context behind the fields.
    more: usize,
    /// What generated code says of itself.
    made_for: u64,
}

const DOORS: [&str; 3] = ["socket, batches of 64", "HTTP, batches of 64", "HTTP, one a request"];
const SILENT: &str = "an agent without a connection";

fn main() -> Result<()> {
    let ours = std::env::var_os("CAIRN_UNDER_TEST");
    let ours = PathBuf::from(ours.unwrap_or_else(|| env!("CARGO_BIN_EXE_cairn-under-test").into()));
    let rival = std::env::var_os("CAIRN_RIVAL").map(PathBuf::from);
    let agents = [Some(ours), rival].into_iter().flatten().map(|binary| Agent::start(&binary));
    let mut agents = agents.collect::<Result<Vec<_>>>()?;
    for round in 0..=ROUNDS {
        for agent in &mut agents {
            let took = agent.round(round)?;
            // The first one warms up.
            if round > 0 {
                agent.took.iter_mut().zip(took).for_each(|(all, took)| all.extend(took));
            }
        }
    }
    let medians: Vec<[Option<f64>; 3]> =
        agents.iter_mut().map(|agent| agent.took.each_mut().map(|all| median(all))).collect();
    println!("processor time of the agent an evaluation, median of {ROUNDS} rounds in turn");
    for (agent, medians) in agents.iter().zip(&medians) {
        println!("{}", agent.name);
        for (door, nanos) in DOORS.iter().zip(medians) {
            if let Some(nanos) = nanos {
                println!("  {door:24} {:7.2} µs", nanos / 1e3);
            }
        }
    }
    for (at, door) in DOORS.iter().enumerate() {
        let Some(ours) = medians[0][at] else { continue };
        // Who has no socket is measured by its batches over HTTP.
        let rivals = agents.iter().zip(&medians).skip(1).filter_map(|(agent, theirs)| {
            Some(format!("; {} {:.1}×", agent.name, theirs[at].or(theirs[1])? / ours))
        });
        let rivals: String = rivals.collect();
        let budget = if at == 0 { " | 1 µs" } else { "" };
        let (median, best) = (ours / 1e3, agents[0].took[at][0] / 1e3);
        let figure = format!("{median:.2} µs, best {best:.2} µs{rivals}{budget}");
        println!("figure: agent CPU per evaluation: {door} | {figure}");
    }
    Ok(())
}

/// Sorts them.
fn median(all: &mut [f64]) -> Option<f64> {
    all.sort_by(f64::total_cmp);
    all.get(all.len() / 2).copied()
}

impl Agent {
    fn start(binary: &Path) -> Result<Agent> {
        let home = tempfile::tempdir()?;
        let ready = home.path().join("ready.json");
        let rules = Rules::at_rest(home.path().join("rules"))?.without_content()?;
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
        let frames = Frames::open(dial()?)?;
        let name = binary.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let http = (0..CONNECTIONS).map(|_| dial()).collect::<Result<_>>()?;
        Ok(Agent { name, dev, http, frames, took: Default::default(), _home: home })
    }

    fn round(&mut self, round: usize) -> Result<[Option<f64>; 3]> {
        let (id, http, frames) = (self.dev.id(), &mut self.http, &mut self.frames);
        let mut seed = round * EVALUATIONS;
        let mut measure = |count: usize, ask: &mut dyn FnMut(usize) -> Result<()>| -> Result<f64> {
            let before = cpu_nanos(id)?;
            for _ in 0..EVALUATIONS / count {
                ask(seed)?;
                seed += count;
            }
            Ok((cpu_nanos(id)? - before) / EVALUATIONS as f64)
        };
        let socket = match frames {
            Some(frames) => Some(measure(BATCH, &mut |seed| frames.ask(seed))?),
            None => None,
        };
        let batches = measure(BATCH, &mut |seed| {
            let one = http.first_mut().context(SILENT)?;
            request(one, seed, BATCH)?;
            answer(one)
        })?;
        let single = measure(CONNECTIONS, &mut |seed| {
            for (one, seed) in http.iter_mut().zip(seed..) {
                request(one, seed, 1)?;
            }
            http.iter_mut().try_for_each(answer)
        })?;
        Ok([socket, Some(batches), Some(single)])
    }
}

/// A game's clock goes on while it asks.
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
                 \"context\":{{{fields}}}}}"
            )
        })
        .collect();
    let body = format!("{{\"requests\":[{}]}}", requests.join(","));
    let length = body.len();
    let head = "POST /v1/evaluate HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json";
    let request = format!("{head}\r\ncontent-length: {length}\r\n\r\n{body}");
    Ok(stream.write_all(request.as_bytes())?)
}

fn answer(stream: &mut TcpStream) -> Result<()> {
    let head = head_of(stream)?;
    ensure!(head.starts_with("HTTP/1.1 200"), "{head}");
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let mut answer = vec![0; length.context("no length")?.parse()?];
    stream.read_exact(&mut answer)?;
    ensure!(!answer.windows(7).any(|part| part == b"\"error\""), "something is refused");
    Ok(())
}

fn head_of(stream: &mut TcpStream) -> Result<String> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let mut byte = [0];
        stream.read_exact(&mut byte)?;
        head.extend(byte);
    }
    Ok(String::from_utf8(head)?)
}

impl Frames {
    /// `None` where the agent has no socket.
    fn open(mut stream: TcpStream) -> Result<Option<Frames>> {
        let head = "GET /v1/socket HTTP/1.1\r\nhost: localhost\r\nconnection: upgrade\r\n";
        stream.write_all(format!("{head}upgrade: cairn/1\r\n\r\n").as_bytes())?;
        if !head_of(&mut stream)?.starts_with("HTTP/1.1 101") {
            return Ok(None);
        }
        let version: Value = serde_json::from_slice(&next(&mut stream)?)?;
        let count = |name: &str| version[name].as_array().map_or(0, Vec::len);
        ensure!(version["triggers"][0]["name"] == json!("boss_kill"), "another example");
        let (counters, timers) = (count("counters"), count("timers"));
        let shape = version["triggers"][0]["shape"].as_u64().context("no shape")?;
        let made_for = counters as u64 | (timers as u64) << 16 | shape << 32;
        Ok(Some(Frames { stream, more: counters + timers, made_for }))
    }

    fn ask(&mut self, seed: usize) -> Result<()> {
        let slots = [&RAW[..], &vec![0; self.more]].concat();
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
            let made_for = context.get_mut(MADE_FOR_AT as usize..).context("a short context")?;
            made_for[..8].copy_from_slice(&self.made_for.to_le_bytes());
            body.extend([0; 4]);
            body.extend(u32::try_from(context.len())?.to_le_bytes());
            body.extend(&context);
        }
        let length = u32::try_from(body.len())?;
        self.stream.write_all(&[&length.to_le_bytes()[..], &1u32.to_le_bytes(), &body].concat())?;
        let answers = next(&mut self.stream)?;
        let mut rest = answers.get(4..).context("a short answer")?;
        for _ in 0..BATCH {
            let (length, more) = rest.split_first_chunk::<4>().context("a missing answer")?;
            ensure!(more.first() == Some(&0), "something is refused");
            rest = more.get(u32::from_le_bytes(*length) as usize..).context("a short answer")?;
        }
        Ok(())
    }
}

fn next(stream: &mut TcpStream) -> Result<Vec<u8>> {
    let mut head = [0; 8];
    stream.read_exact(&mut head)?;
    let [a, b, c, d, ..] = head;
    let mut body = vec![0; u32::from_le_bytes([a, b, c, d]) as usize];
    stream.read_exact(&mut body)?;
    Ok(body)
}

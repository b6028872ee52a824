//! Benchmarks version changes: 500 activations under a game that ticks at 60 Hz.
//!
//! `cargo xtask bench follow`. Prints the CPU time that the game's thread spends in `tick()` and the next
//! evaluation, for frames with and without a version change, and the memory use after every 100 versions. The
//! run fails if a frame with a version change exceeds its budget.

#![expect(clippy::disallowed_methods, reason = "a bench runs in real time")]

mod agent;
#[path = "../tests/support/mod.rs"]
mod support;

use std::time::{Duration, UNIX_EPOCH};

use agent::{CHANNEL, activate, example};
use cairn_ruleset::ir::{BinaryOp, Expr, INSTANT_MAX, Program};
use cairn_sdk::{On, Outcome, Reader};
use rustix::time::{ClockId, clock_gettime};
use support::{new_players_context, private_dir};

const VERSIONS: u64 = 500;
const FRAME: Duration = Duration::from_micros(16_667);
/// CPU time limit for a frame with a version change.
const BUDGET: Duration = Duration::from_millis(1);

/// Changes a loot weight in every version, and the code in every tenth.
fn version(example: &Program, generation: u64) -> Program {
    let mut program = example.clone();
    // A guaranteed entry has no weight.
    let mut entries = program.tables.iter_mut().flat_map(|table| &mut table.entries);
    if let Some(entry) = entries.find(|entry| entry.weight > 0) {
        entry.weight = 1_000 + generation as u32;
    }
    let rules = program.fragments.iter_mut().flat_map(|fragment| &mut fragment.rules);
    for rule in rules.take(if generation.is_multiple_of(10) { 1 } else { 0 }) {
        let limit = Expr::Const(INSTANT_MAX - generation as i64);
        let before = Expr::Binary(BinaryOp::Lt, Box::new(Expr::Now), Box::new(limit));
        rule.when = Expr::Binary(BinaryOp::And, Box::new(rule.when.clone()), Box::new(before));
    }
    program
}

/// Returns this thread's CPU time.
fn cpu_time() -> Duration {
    let now = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(now.tv_sec.unsigned_abs(), now.tv_nsec as u32)
}

/// Returns the private dirty memory in KiB, and the number of mappings.
fn memory() -> (u64, usize) {
    let rollup = std::fs::read_to_string("/proc/self/smaps_rollup").unwrap_or_default();
    let line = rollup.lines().find_map(|line| line.strip_prefix("Private_Dirty:"));
    let kib = line.and_then(|line| line.trim().split(' ').next()?.parse().ok()).unwrap_or(0);
    (kib, std::fs::read_to_string("/proc/self/maps").unwrap_or_default().lines().count())
}

/// Runs frames until the last version is live. Returns the costs of frames with and without a version change.
fn play(mut reader: Reader) -> [Vec<Duration>; 2] {
    let (mut frames, mut steady_frames) = (Vec::new(), Vec::new());
    let mut outcome = Outcome::new();
    let mut version = reader.pin();
    reader.evaluator().expect("an evaluator");
    while version.generation < VERSIONS {
        std::thread::sleep(FRAME);
        // Uses the real time, as a game does, because the SDK's thread precomputes timer states for it.
        let now_ms = UNIX_EPOCH.elapsed().expect("a clock that is set").as_millis() as i64;
        let before = cpu_time();
        let is_new = reader.tick().expect("valid files");
        if is_new {
            version = reader.pin();
        }
        let mut context = new_players_context(&version, On::Trigger(0));
        for field in 0..version.image().fields(0).count() as u16 {
            // Every range of the example has 1 in it.
            context.set(field, 1).expect("a value in range");
        }
        context.now_ms(now_ms).expect("an instant");
        let evaluator = reader.evaluator().expect("an evaluator");
        evaluator.eval(&context, &mut outcome).expect("an outcome");
        let elapsed = cpu_time() - before;
        if !is_new {
            steady_frames.push(elapsed);
        } else {
            frames.push(elapsed);
            if frames.len().is_multiple_of(100) {
                let (kib, maps) = memory();
                println!(
                    "after {:3} new versions {kib:6} KiB private dirty, {maps} mappings",
                    frames.len()
                );
            }
        }
    }
    [frames, steady_frames]
}

/// Returns the median, p99 and maximum.
fn percentiles(frames: &mut [Duration]) -> [Duration; 3] {
    frames.sort_unstable();
    let last = frames.len().saturating_sub(1);
    [50, 99, 100].map(|rank| frames.get(last * rank / 100).copied().unwrap_or_default())
}

fn main() {
    let state = private_dir();

    let compiler = wasmtime::Engine::new(&cairn_sdk::engine::config()).expect("the configuration");
    let example = example();
    activate(state.path(), &compiler, &version(&example, 1), 1);
    let reader = Reader::open(state.path(), CHANNEL).expect("a live version");
    let [mut frames, mut steady_frames] = std::thread::scope(|scope| {
        let game = scope.spawn(|| play(reader));
        for generation in 2..=VERSIONS {
            // Longer than a frame, so that each version is seen.
            std::thread::sleep(FRAME * 2);
            activate(state.path(), &compiler, &version(&example, generation), generation);
        }
        game.join().expect("the game ends")
    });
    let all = [("with a new version", &mut frames), ("without", &mut steady_frames)];
    let [worst, _] = all.map(|(label, frames)| {
        let [median, p99, worst] = percentiles(frames);
        let count = frames.len();
        println!("{count} frames {label}: median {median:?}, p99 {p99:?}, worst {worst:?}");
        worst
    });
    let worst_ms = worst.as_secs_f64() * 1e3;
    println!("figure: game frame that swaps in a new version, worst | {worst_ms:.2} ms | 1 ms");
    assert!(worst <= BUDGET, "a frame costs more than {BUDGET:?} because of a new version");
}

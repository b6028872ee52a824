//! The benchmark harness: runs contenders in one process, in many short interleaved rounds.
//!
//! Every round runs one batch per contender, so that a load spike affects all of them. The minimum estimates
//! the code's cost; the median includes the machine's noise.

use std::time::{Duration, Instant};

use crate::alloc;

/// Number of rounds per comparison.
const ROUNDS: usize = 200;
/// Target duration of one batch.
const BATCH: Duration = Duration::from_millis(1);

/// One implementation under comparison.
pub struct Contender {
    pub name: &'static str,
    /// Makes the given number of calls and counts the `true` results. The loop is inside the closure, so that
    /// the call can be inlined.
    lap: Box<dyn FnMut(usize) -> usize>,
    allocates: bool,
    budget_ns: Option<f64>,
}

impl Contender {
    /// `call` evaluates the input with the given index, and must wrap indices past the end.
    pub fn new(name: &'static str, mut call: impl FnMut(usize) -> bool + 'static) -> Contender {
        let lap = Box::new(move |calls| (0..calls).filter(|index| call(*index)).count());
        Contender { name, lap, allocates: true, budget_ns: None }
    }

    /// Requires zero allocations after warm-up.
    pub fn no_allocation(self) -> Contender {
        Contender { allocates: false, ..self }
    }

    /// Sets the time budget per call.
    pub fn budget(self, nanoseconds: f64) -> Contender {
        Contender { budget_ns: Some(nanoseconds), ..self }
    }
}

/// Times contenders and prints the results relative to `contenders[unit]`. A call's time is divided by `per`.
///
/// # Panics
/// If the contenders disagree, or an allocation-free contender allocates.
pub fn compare(title: &str, unit: usize, per: f64, inputs: usize, mut contenders: Vec<Contender>) {
    let expected = (contenders[0].lap)(inputs);
    assert!(expected > 0 && expected < inputs, "{expected} of {inputs}: the result is constant");
    let mut batches = Vec::new();
    for contender in &mut contenders {
        assert_eq!((contender.lap)(inputs), expected, "{} disagrees", contender.name);
        let start = Instant::now();
        (contender.lap)(inputs);
        let per_call = start.elapsed().as_secs_f64() / inputs as f64;
        // Whole passes over the inputs, so that every contender sees the same mixture.
        let passes = (BATCH.as_secs_f64() / per_call / inputs as f64).ceil().max(1.0) as usize;
        batches.push(passes * inputs);
    }
    let mut times = vec![Vec::with_capacity(ROUNDS); contenders.len()];
    let mut allocations = vec![0; contenders.len()];
    for _ in 0..ROUNDS {
        for (index, contender) in contenders.iter_mut().enumerate() {
            let before = alloc::count();
            let start = Instant::now();
            let hits = (contender.lap)(batches[index]);
            let elapsed = start.elapsed().as_secs_f64() * 1e9;
            allocations[index] += alloc::count() - before;
            times[index].push(elapsed / batches[index] as f64 / per);
            assert_eq!(hits, expected * (batches[index] / inputs), "{}", contender.name);
        }
    }
    let ours = times[unit].iter().copied().fold(f64::MAX, f64::min);
    for (index, contender) in contenders.iter().enumerate() {
        let times = &mut times[index];
        times.sort_by(f64::total_cmp);
        let (best, median) = (times[0], times[ROUNDS / 2]);
        let per_call = allocations[index] as f64 / (batches[index] * ROUNDS) as f64;
        let budget = contender.budget_ns.map_or_else(String::new, |ns| format!(" | {ns} ns"));
        let name = contender.name;
        println!(
            "{name}: best {best:.2} ns, median {median:.2} ns, {per_call:.1} allocations per call"
        );
        let value =
            if index == unit { format!("{best:.2} ns") } else { format!("{:.2}×", best / ours) };
        println!("figure: {title}: {name} | {value}{budget}");
        assert!(
            contender.allocates || per_call == 0.0,
            "{name} allocates {per_call} times per call"
        );
    }
}

/// Returns the CPU time of this process and its reaped children, in clock ticks.
fn ticks() -> f64 {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // The process name may contain spaces. `utime`, `stime`, `cutime` and `cstime` are fields 14 to 17.
    let after = stat.rsplit_once(')').map_or("", |(_, after)| after);
    after.split_whitespace().skip(11).take(4).filter_map(|field| field.parse::<f64>().ok()).sum()
}

/// Length of a clock tick: `USER_HZ` is 100 on every supported Linux.
const TICK_MS: f64 = 10.0;

/// Times a millisecond-scale workload, then prints and returns its best time.
pub fn time<T>(label: &str, rounds: usize, budget_ms: Option<f64>, work: impl FnMut() -> T) -> f64 {
    let best = best_ms(label, rounds, work);
    let budget = budget_ms.map_or_else(String::new, |ms| format!(" | {ms:.0} ms"));
    println!("figure: {label} | {best:.1} ms{budget}");
    best
}

/// Returns the best time of `rounds` runs. Also prints the median and the CPU time of all threads and
/// children, which is more reliable than wall-clock time on a busy machine.
pub fn best_ms<T>(label: &str, rounds: usize, mut work: impl FnMut() -> T) -> f64 {
    let mut times = Vec::with_capacity(rounds);
    let before = ticks();
    for _ in 0..rounds {
        let start = Instant::now();
        let output = work();
        times.push(start.elapsed().as_secs_f64() * 1e3);
        // Drops the output outside the timed section.
        drop(std::hint::black_box(output));
    }
    let processor = (ticks() - before) * TICK_MS / rounds as f64;
    times.sort_by(f64::total_cmp);
    let (best, median) = (times[0], times[rounds / 2]);
    println!("{label}: best {best:.2} ms, median {median:.2} ms, processor {processor:.1} ms");
    best
}

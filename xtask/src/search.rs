//! The searches of `nightly`. They take turns, most in rounds of up to two minutes on two cores.

use std::fs::File;
use std::io::Read as _;
use std::ops::Range;
use std::time::Duration;

use crate::{chaos, fuzz, shortcuts};

/// Far above the seeds that tests use.
const FRESH: Range<u64> = 1 << 32..1 << 40;
/// The lower half of the simulation's `DEFERRAL_SEEDS`, which select pending and pinned canaries.
const DEFERRALS: Range<u64> = 1_000_000..1_500_000;

/// The name and flags of each mode of `sim`, the range of its first seed, and the seeds in one round.
const SIMULATIONS: [(&str, &str, Range<u64>, u64); 5] = [
    ("control plane", "--control", FRESH, 100),
    ("games", "--control --games", FRESH, 32),
    ("pending and pinned canaries", "--control --games", DEFERRALS, 8),
    ("data plane", "", FRESH, 100),
    ("disasters", "--disasters", FRESH, 100),
];
/// Rule sets in one round of the differential test.
const PROGRAMS_COUNT: u64 = 100;
const FUZZ_ROUND: Duration = Duration::from_secs(30);

/// A line of the summary: the name of a check or a search, and what it covered or why it failed.
pub(crate) type Outcome = (String, Result<String, String>);

pub(crate) struct Search {
    name: String,
    /// Runs the round with this index, and describes what all rounds up to it have covered.
    round: Box<dyn Fn(u64) -> Result<String, String>>,
}

/// The simulations and the differential test, each from a random first seed.
pub(crate) fn seeds() -> Result<Vec<Search>, String> {
    let jobs = std::thread::available_parallelism().map_or(1, usize::from);
    let mut searches = Vec::new();
    for (name, flags, range, count) in SIMULATIONS {
        searches.push(over_seeds(name, draw(range)?, count, move |seeds| {
            shortcuts::sim(&words(&format!("{flags} --jobs {jobs} --seeds {seeds:?}")))
        }));
    }
    searches.push(over_seeds("back ends", draw(FRESH)?, PROGRAMS_COUNT, |seeds| {
        let first = seeds.start;
        shortcuts::agree(&words(&format!("--programs {PROGRAMS_COUNT} --batch 50 --seed {first}")))
    }));
    Ok(searches)
}

/// The search on real processes.
pub(crate) fn explore() -> Result<Vec<Search>, String> {
    let round = |index: u64| {
        chaos::explore().map(|()| format!("{} min", (index + 1) * chaos::ROUND_MINUTES))
    };
    Ok(vec![Search { name: "explore".to_owned(), round: Box::new(round) }])
}

/// Every fuzz target. A round continues from the corpus of the earlier ones.
pub(crate) fn fuzzers() -> Result<Vec<Search>, String> {
    let search = |target: &'static fuzz::Target| Search {
        name: format!("fuzz {}", target.name),
        round: Box::new(move |index| {
            fuzz::run_for(target, FUZZ_ROUND)?;
            Ok(format!("{} s", (index + 1) * FUZZ_ROUND.as_secs()))
        }),
    };
    Ok(fuzz::TARGETS.iter().map(search).collect())
}

/// Runs rounds while there is time. A search ends at its first failure, and the others continue.
pub(crate) fn run_all(searches: Vec<Search>, has_time: impl Fn() -> bool) -> Vec<Outcome> {
    let mut outcomes =
        Vec::from_iter(searches.iter().map(|search| (search.name.clone(), Err(out_of_time()))));
    for index in 0.. {
        for (search, (_, result)) in searches.iter().zip(&mut outcomes) {
            if (index == 0 || result.is_ok()) && has_time() {
                *result = (search.round)(index);
            }
        }
        if !has_time() || outcomes.iter().all(|(_, result)| result.is_err()) {
            break;
        }
    }
    outcomes
}

pub(crate) fn out_of_time() -> String {
    "the time budget was spent before it started, and builds count; raise --for".to_owned()
}

fn over_seeds(
    name: &str,
    first: u64,
    count: u64,
    check: impl Fn(Range<u64>) -> Result<(), String> + 'static,
) -> Search {
    // Printed now, so that the log of an interrupted run has it too.
    eprintln!("{name}: the first seed is {first}");
    let round = move |index: u64| {
        let start = first + index * count;
        check(start..start + count)?;
        Ok(format!("{} seeds, {first}..{}", (index + 1) * count, start + count))
    };
    Search { name: name.to_owned(), round: Box::new(round) }
}

fn draw(range: Range<u64>) -> Result<u64, String> {
    let mut bytes = [0; 8];
    File::open("/dev/urandom")
        .and_then(|mut random| random.read_exact(&mut bytes))
        .map_err(|error| format!("cannot read /dev/urandom: {error}"))?;
    Ok(range.start + u64::from_le_bytes(bytes) % (range.end - range.start))
}

fn words(line: &str) -> Vec<String> {
    line.split_whitespace().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::rc::Rc;

    use super::*;

    /// Runs searches from the seeds 100 and 200, with time for `rounds_max` rounds in all. Seed 215 fails.
    #[track_caller]
    fn check(rounds_max: usize, expected: &[u64], results: [Result<&str, &str>; 2]) {
        let started = Rc::new(RefCell::new(Vec::new()));
        let search = |first| {
            let started = Rc::clone(&started);
            over_seeds("search", first, 10, move |seeds| {
                started.borrow_mut().push(seeds.start);
                if seeds.contains(&215) { Err(format!("{seeds:?}")) } else { Ok(()) }
            })
        };
        let outcomes =
            run_all(vec![search(100), search(200)], || started.borrow().len() < rounds_max);
        assert_eq!(*started.borrow(), expected);
        for ((_, result), expected) in outcomes.iter().zip(results) {
            assert_eq!(result.as_deref().map_err(String::as_str), expected);
        }
    }

    #[test]
    fn searches_take_turns_until_the_time_is_up_or_they_fail() {
        check(1, &[100], [Ok("10 seeds, 100..110"), Err(&out_of_time())]);
        check(3, &[100, 200, 110], [Ok("20 seeds, 100..120"), Ok("10 seeds, 200..210")]);
        check(6, &[100, 200, 110, 210, 120, 130], [Ok("40 seeds, 100..140"), Err("210..220")]);
    }

    #[test]
    fn each_run_draws_other_seeds() {
        let [one, other] = [draw(FRESH).unwrap(), draw(FRESH).unwrap()];
        assert!(one != other && FRESH.contains(&one), "{one}, {other}");
    }
}

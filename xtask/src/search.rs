//! The searches of `nightly`. They take turns, most in rounds of up to two minutes on two cores.

use std::cell::Cell;
use std::fs::File;
use std::io::Read as _;
use std::ops::Range;
use std::time::Duration;

use crate::{chaos, fuzz, shortcuts};

/// Far above the seeds that tests use.
const FRESH: Range<u64> = 1 << 32..1 << 40;
/// The lower half of a family's seeds, so that the rounds never reach its end.
const IN_FAMILY: Range<u64> = 0..500_000;

/// The name and flags of each mode of `sim`, and the seeds in one round.
const SIMULATIONS: [(&str, &str, u64); 4] = [
    ("control plane", "--control", 100),
    ("games", "--control --games", 32),
    ("data plane", "", 100),
    ("disasters", "--disasters", 100),
];
/// Each value of `sim --family`, and the seeds in one round.
const FAMILIES: [(&str, u64); 8] = [
    ("deferrals", 8),
    ("late-crashes", 4),
    ("matches", 8),
    ("harmless-sample", 4),
    ("harmful-sample", 4),
    ("young-fleets", 8),
    ("partitions", 16),
    ("lost-hosts", 6),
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
    let simulate = move |flags: &str, seeds: Range<u64>| {
        let args = words(&format!("{flags} --jobs {jobs} --seeds {seeds:?}"));
        shortcuts::sim_output(&args).map(|output| known_limits_in(&output))
    };
    for (name, flags, count) in SIMULATIONS {
        searches.push(over_seeds(name, draw(FRESH)?, count, move |seeds| simulate(flags, seeds)));
    }
    for (name, count) in FAMILIES {
        let flags = format!("--control --games --family {name}");
        let check = move |seeds| simulate(&flags, seeds);
        searches.push(over_seeds(&format!("family {name}"), draw(IN_FAMILY)?, count, check));
    }
    searches.push(over_seeds("back ends", draw(FRESH)?, PROGRAMS_COUNT, |seeds| {
        let first = seeds.start;
        let args = words(&format!("--programs {PROGRAMS_COUNT} --batch 50 --seed {first}"));
        shortcuts::agree(&args).map(|()| 0)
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

/// `check` returns how many of its seeds met a known limit.
fn over_seeds(
    name: &str,
    first: u64,
    count: u64,
    check: impl Fn(Range<u64>) -> Result<u64, String> + 'static,
) -> Search {
    // Printed now, so that the log of an interrupted run has it too.
    eprintln!("{name}: the first seed is {first}");
    let limits_count = Cell::new(0);
    let round = move |index: u64| {
        let start = first + index * count;
        limits_count.set(limits_count.get() + check(start..start + count)?);
        let covered = format!("{} seeds, {first}..{}", (index + 1) * count, start + count);
        Ok(match limits_count.get() {
            0 => covered,
            count => format!("{covered}; {count} met a known limit"),
        })
    };
    Search { name: name.to_owned(), round: Box::new(round) }
}

/// Adds up the lines of `sim`'s coverage that count a limit which the manual lists.
fn known_limits_in(output: &str) -> u64 {
    let counts = output.lines().filter_map(|line| line.split_once("  known limit: "));
    counts.filter_map(|(count, _)| count.trim().parse::<u64>().ok()).sum()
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
                if seeds.contains(&215) { Err(format!("{seeds:?}")) } else { Ok(0) }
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
    fn known_limits_add_up_across_rounds() {
        let output = "      14  good versions\n       2  known limit: a canary pod ended\n";
        let search = over_seeds("search", 100, 10, |_| Ok(known_limits_in(output)));
        assert_eq!((search.round)(0).unwrap(), "10 seeds, 100..110; 2 met a known limit");
        assert_eq!((search.round)(1).unwrap(), "20 seeds, 100..120; 4 met a known limit");
    }

    /// xtask does not link the simulation, so that it builds quickly.
    #[test]
    fn every_family_of_the_simulation_is_drawn() {
        let path = crate::step::root().join("chaos/src/sim/control/game_rollout/family.rs");
        let source = std::fs::read_to_string(path).unwrap();
        let names = source.split("name: \"").skip(1).filter_map(|rest| rest.split('"').next());
        assert_eq!(Vec::from_iter(names), FAMILIES.map(|(name, _)| name));
    }

    #[test]
    fn each_run_draws_other_seeds() {
        let [one, other] = [draw(FRESH).unwrap(), draw(FRESH).unwrap()];
        assert!(one != other && FRESH.contains(&one), "{one}, {other}");
    }
}

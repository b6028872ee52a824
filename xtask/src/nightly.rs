//! `nightly`: the checks that are too slow for CI, then searches with fresh seeds until the time is up.

use std::time::{Duration, Instant};

use crate::search::{self, Outcome, Search, out_of_time};
use crate::step::all_passed;
use crate::{chaos, cross, lint, semver, verify};

pub(crate) const USAGE: &str = "\
Usage: cargo xtask nightly [--for DURATION] [PART]...

  --for DURATION  the time budget, from 1m to 168h (default: 5h). Builds count, and the searches use
                  what the other parts leave. A step that has started is never interrupted

Parts (default: all):
  tests      the long tests; needs root
  rustdoc    the documentation of every crate, without warnings
  semver     `cargo xtask semver`, and a type check of the fuzzers, the comparison benchmarks and the
             SDK without default features
  cross      `cargo xtask cross`
  scenarios  every file in chaos/scenarios, on an optimised build; needs root
  explore    search: `cairn-chaos explore` with fresh seeds, on the same build; needs root
  seeds      search: the simulations and the differential test, with fresh seeds
  fuzz       search: every fuzz target

A failure does not stop the other parts. The exit code is 0 only if every part ran and passed.
";

const BUDGET: Duration = Duration::from_secs(5 * 3_600);
const BUDGET_MAX: Duration = Duration::from_secs(7 * 24 * 3_600);

type Check = fn() -> Result<(), String>;
type Searches = fn() -> Result<Vec<Search>, String>;

const CHECKS: [(&str, Check); 5] = [
    ("tests", verify::long_tests),
    ("rustdoc", verify::documentation),
    ("semver", || {
        all_passed([lint::separate_workspaces(), lint::sdk_without_features(), semver::check()])
    }),
    ("cross", || cross::cross(&[])),
    ("scenarios", chaos::scenarios),
];
const SEARCHES: [(&str, Searches); 3] =
    [("explore", search::explore), ("seeds", search::seeds), ("fuzz", search::fuzzers)];

#[derive(Debug, PartialEq)]
struct Options {
    budget: Duration,
    parts: Vec<&'static str>,
}

/// Runs the named parts, or all, and prints a summary.
///
/// # Errors
/// If a part failed, or did not start within the budget.
pub(crate) fn nightly(args: &[String]) -> Result<(), String> {
    let Options { budget, parts } = parse(args)?;
    let deadline = Instant::now() + budget;
    let mut searches = Vec::new();
    for (_, create) in SEARCHES.into_iter().filter(|(name, _)| parts.contains(name)) {
        searches.extend(create()?);
    }
    let checks = Vec::from_iter(CHECKS.into_iter().filter(|(name, _)| parts.contains(name)));
    let has_time = || Instant::now() < deadline;
    let mut outcomes = run_checks(&checks, has_time);
    outcomes.extend(search::run_all(searches, has_time));
    summarize(&outcomes)
}

fn run_checks(checks: &[(&str, Check)], has_time: impl Fn() -> bool) -> Vec<Outcome> {
    let outcome = |&(name, check): &(&str, Check)| {
        let started = Instant::now();
        let result = if has_time() { check() } else { Err(out_of_time()) };
        (name.to_owned(), result.map(|()| format!("{} min", started.elapsed().as_secs() / 60)))
    };
    checks.iter().map(outcome).collect()
}

fn summarize(outcomes: &[Outcome]) -> Result<(), String> {
    eprintln!("\nnightly:");
    for (name, result) in outcomes {
        match result {
            Ok(covered) => eprintln!("  passed   {name}: {covered}"),
            Err(reason) if *reason == out_of_time() => eprintln!("  NOT RUN  {name}: {reason}"),
            Err(failure) => eprintln!("  FAILED   {name}: {failure}"),
        }
    }
    match outcomes.iter().filter(|(_, result)| result.is_err()).count() {
        0 => Ok(()),
        count => Err(format!("{count} of {} did not pass", outcomes.len())),
    }
}

fn parse(args: &[String]) -> Result<Options, String> {
    let checks = CHECKS.map(|(name, _)| name);
    let known = [&checks[..], &SEARCHES.map(|(name, _)| name)].concat();
    let mut options = Options { budget: BUDGET, parts: Vec::new() };
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        if arg == "--for" {
            options.budget = parse_budget(args.next().map_or("", String::as_str))?;
        } else if let Some(part) = known.iter().find(|part| *part == arg) {
            options.parts.push(part);
        } else {
            return Err(format!("`{arg}` is not an argument of nightly\n\n{USAGE}"));
        }
    }
    if options.parts.is_empty() {
        options.parts = known;
    }
    Ok(options)
}

fn parse_budget(text: &str) -> Result<Duration, String> {
    let in_unit = |(suffix, seconds): (char, u64)| {
        let count: u32 = text.strip_suffix(suffix)?.parse().ok()?;
        Some(Duration::from_secs(u64::from(count) * seconds))
    };
    let budget = [('m', 60), ('h', 3_600)].into_iter().find_map(in_unit);
    budget.filter(|budget| !budget.is_zero() && *budget <= BUDGET_MAX).ok_or_else(|| {
        let hours_max = BUDGET_MAX.as_secs() / 3_600;
        format!(
            "--for `{text}`: expected whole minutes or hours from 1m to {hours_max}h, as in 90m"
        )
    })
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    fn parse_line(line: &str) -> Result<Options, String> {
        parse(&Vec::from_iter(line.split_whitespace().map(str::to_owned)))
    }

    #[test]
    fn arguments_select_the_budget_and_the_parts() {
        let all =
            vec!["tests", "rustdoc", "semver", "cross", "scenarios", "explore", "seeds", "fuzz"];
        assert_eq!(parse_line(""), Ok(Options { budget: BUDGET, parts: all }));
        let budget = Duration::from_secs(90 * 60);
        assert_eq!(parse_line("seeds --for 90m"), Ok(Options { budget, parts: vec!["seeds"] }));
        for line in ["--for", "--for 0m", "--for 20", "--for 1.5h", "--for 169h", "--for ä", "seed"]
        {
            assert!(parse_line(line).is_err(), "{line}");
        }
    }

    #[test]
    fn a_failure_stops_no_other_check_and_a_check_without_time_fails_the_run() {
        let checks: [(&str, Check); 3] =
            [("a", || Err("broken".to_owned())), ("b", || Ok(())), ("c", || Ok(()))];
        let left = Cell::new(2);
        let outcomes = run_checks(&checks, || left.replace(left.get() - 1) > 0);
        let errors = Vec::from_iter(outcomes.iter().map(|(_, result)| result.clone().err()));
        assert_eq!(errors, [Some("broken".to_owned()), None, Some(out_of_time())]);
        assert_eq!(summarize(&outcomes[1..2]), Ok(()));
        assert_eq!(summarize(&outcomes[1..]), Err("1 of 2 did not pass".to_owned()));
    }
}

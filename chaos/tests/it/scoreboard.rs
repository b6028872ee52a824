//! Compares the results of unattended rollouts with `chaos/scoreboard.txt`.

use std::sync::Mutex;

use cairn_chaos::sim::control::{Case, Score};

const SNAPSHOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/scoreboard.txt");
const ACTUAL: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/scoreboard.txt");

fn simulate(cases: &[Case]) -> Vec<Score> {
    let queue = Mutex::new(cases.iter());
    let next = || queue.lock().unwrap().next();
    let scores = Mutex::new(std::collections::BTreeMap::new());
    std::thread::scope(|threads| {
        for _ in 0..std::thread::available_parallelism().unwrap().get() {
            threads.spawn(|| {
                while let Some(&case) = next() {
                    let score = Score::of(case, cases.len() == 1);
                    scores.lock().unwrap().insert(case, score);
                }
            });
        }
    });
    scores.into_inner().unwrap().into_values().collect()
}

/// Returns the board of `cases`, and how it differs from the `expected` one.
fn compare(cases: &[Case], expected: &str) -> (String, String) {
    let mut actual = format!("{}\n", Score::HEADING);
    let mut problems = String::new();
    for (case, score) in cases.iter().zip(simulate(cases)) {
        let before = expected.lines().find(|row| row.starts_with(&case.to_string()));
        if before != Some(&score.to_string()) || !score.violations.is_empty() {
            problems += &format!("- {}\n+ {score}\n", before.unwrap_or_default());
            problems.extend(score.reasons.iter().map(|reason| format!("    {reason}\n")));
            problems.extend(score.violations.iter().map(|found| format!("    violates {found}\n")));
        }
        actual += &format!("{score}\n");
    }
    (actual, problems)
}

#[test]
#[ignore = "slow: dozens of rollouts"]
fn every_twentieth_row_is_unchanged() {
    let expected = std::fs::read_to_string(SNAPSHOT).unwrap();
    let cases = Case::all();
    let hint = "Run `scoreboard_is_unchanged` for the whole board.";
    assert_eq!(expected.lines().skip(1).count(), cases.len(), "{hint}");
    let (_, problems) = compare(&Vec::from_iter(cases.into_iter().step_by(20)), &expected);
    assert!(problems.is_empty(), "\n{problems}{hint}");
}

#[test]
#[ignore = "long: every row of the scoreboard"]
fn scoreboard_is_unchanged() {
    let selected = std::env::var("CAIRN_SCOREBOARD_ROWS").unwrap_or_default();
    let words = |text: &str| Vec::from_iter(text.split_whitespace()).join(" ");
    let mut cases = Case::all();
    cases.retain(|case| {
        selected.split(',').any(|part| words(&case.to_string()).contains(&words(part)))
    });
    assert!(!cases.is_empty(), "no row has `{selected}`");

    let expected = std::fs::read_to_string(SNAPSHOT).unwrap();
    let (actual, mut problems) = compare(&cases, &expected);
    if selected.is_empty() && !actual.lines().eq(expected.lines()) {
        std::fs::write(ACTUAL, actual).unwrap();
        problems += &format!("If no row is worse, accept the changes: cp {ACTUAL} {SNAPSHOT}");
    }
    assert!(problems.is_empty(), "\n{problems}");
}

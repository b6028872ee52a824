//! A short differential run: every back end evaluates random rule sets identically.
//!
//! `cargo xtask agree --programs 20000` is the long run; its result is in `docs/benchmarks.md`.

use cairn_agree::{Backend, Case, compare, shrink};

use crate::{acceptance, loot};

/// Panics with a shrunk case if `backend` differs from the reference interpreter.
fn assert_agrees(backend: Backend, cases: &[Case]) {
    let mut found = compare(backend, cases).unwrap_or_else(|error| panic!("{error}"));
    let Some(first) = found.pop() else { return };
    let case = cases.iter().find(|case| case.seed == first.seed).expect("a known seed");
    let small = shrink(first, case, &|_| {}).unwrap_or_else(|error| panic!("{error}"));
    panic!("{} more and this one:\n{small}", found.len());
}

fn cases(seeds: std::ops::Range<u64>) -> Vec<Case> {
    seeds.map(|seed| Case::new(seed, 50)).collect()
}

#[test]
fn a_few_programs_agree() {
    let cases = cases(0..16);
    for backend in Backend::ALL.into_iter().filter(|backend| *backend != Backend::Node) {
        assert_agrees(backend, &cases);
    }
    cases.iter().for_each(loot::assert_same_drops);
}

/// One test, because generating the programs takes longer than most of the checks.
#[test]
#[ignore = "long: needs node; the default tier compares fewer programs"]
fn two_hundred_programs_cover_the_language_and_agree() {
    let cases = cases(0..200);
    acceptance::assert_covers_the_language(&cases);
    Backend::ALL.into_iter().for_each(|backend| assert_agrees(backend, &cases));
    // Every combination of the generator's loot features.
    cases[..128].iter().for_each(loot::assert_same_drops);
}

/// Returns cases with 130 rules in one fragment, which span three words of the fired-rule bit set.
fn wide_cases() -> Vec<Case> {
    let wide = (0..60).filter_map(|seed| Case::wide(seed, 50, 130));
    let cases: Vec<Case> = wide.take(8).collect();
    assert_eq!(cases.len(), 8);
    let mut fired = [0; 3];
    for output in cases.iter().flat_map(|case| &case.units).flat_map(|unit| &unit.expected) {
        let words = output.iter().flatten();
        fired.iter_mut().zip(words).for_each(|(all, word)| *all |= word);
    }
    assert_eq!(fired, [-1, -1, 3], "every rule fires at least once");
    cases
}

#[test]
#[ignore = "needs node"]
fn every_word_of_the_bit_set_agrees() {
    let cases = wide_cases();
    Backend::ALL.into_iter().for_each(|backend| assert_agrees(backend, &cases));
}

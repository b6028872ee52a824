//! Random programs: the compiled module and the interpreter write the same bytes.

use cairn_sdk::{Error, Scope};

use crate::support::{Fixture, compare_backends, generate};

#[test]
fn small_programs_agree() {
    check_small_programs(10);
}

#[test]
#[ignore = "long: more programs"]
fn more_small_programs_agree() {
    check_small_programs(60);
}

fn check_small_programs(count: u64) {
    for seed in 0..count {
        let program = generate::program(seed, 1 + seed as usize % 9, 1 + seed as u32 % 5);
        let mut fixture = Fixture::new(program);
        compare_backends(&mut fixture, 40, seed);
    }
}

/// A version opened in a scope and an evaluator relocated to it both read the same parameters as the
/// reference interpreter, which resolves the scope by name.
#[test]
fn programs_agree_in_every_scope() {
    check_scopes(1);
}

#[test]
#[ignore = "long: more programs"]
fn more_programs_agree_in_every_scope() {
    check_scopes(6);
}

fn check_scopes(programs_count: u64) {
    for seed in 0..programs_count {
        let program = generate::program(seed, 9, 3);
        let mut relocated = Fixture::new(program.clone());
        let mut pages = std::collections::BTreeSet::new();
        for zone in generate::ZONES.into_iter().chain([Some("unheard of")]) {
            for shard in generate::SHARDS.into_iter().chain([Some("unheard of")]) {
                let scope = Scope::new(zone, shard).expect("two names");
                let mut fixture = Fixture::at(program.clone(), scope.clone());
                assert_eq!(fixture.version.page().values, fixture.params);
                for (index, value) in (0u16..).zip(&fixture.params) {
                    assert_eq!(fixture.version.param_raw(index), Some(*value), "{scope}");
                }
                pages.insert(fixture.params.clone());
                compare_backends(&mut fixture, 20, seed);
                relocated.params.clone_from(&fixture.params);
                relocated.evaluator.relocate(&scope);
                relocated.interpreted.relocate(&scope);
                compare_backends(&mut relocated, 20, seed);
            }
        }
        assert!(pages.len() > 4, "only {} distinct parameter pages", pages.len());
    }
}

#[test]
fn custom_params_are_validated_and_reset_by_relocate() {
    let program = generate::program(3, 9, 3);
    let mut fixture = Fixture::new(program.clone());
    let slot = program.params[1].slot;
    let mut custom: Vec<i64> = program.params.iter().map(|param| param.slot.min).collect();
    for evaluator in [&mut fixture.evaluator, &mut fixture.interpreted] {
        evaluator.set_params(&custom).expect("values in range");
    }
    let defaults = std::mem::replace(&mut fixture.params, custom.clone());
    compare_backends(&mut fixture, 40, 1);
    custom[1] = slot.max + 1;
    for evaluator in [&mut fixture.evaluator, &mut fixture.interpreted] {
        let outside = evaluator.set_params(&custom);
        assert!(matches!(outside, Err(Error::OutOfRange { value, .. }) if value == slot.max + 1));
        let few = evaluator.set_params(&custom[1..]);
        assert!(matches!(few, Err(Error::Page { actual: 4, expected: 5, .. })));
    }
    // The rejected values had no effect.
    compare_backends(&mut fixture, 40, 2);
    for evaluator in [&mut fixture.evaluator, &mut fixture.interpreted] {
        evaluator.relocate(&Scope::default());
    }
    fixture.params = defaults;
    compare_backends(&mut fixture, 40, 3);
}

/// Covers fragments that span several functions, and the word boundaries of the bit set.
#[test]
fn large_fragments_agree() {
    for rules in [0, 63, 64, 65, 128, 150] {
        let mut fixture = Fixture::new(generate::program(rules as u64, rules, 2));
        compare_backends(&mut fixture, 200, 7);
    }
}

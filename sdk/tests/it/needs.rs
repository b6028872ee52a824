//! The inputs that a scan finds in a fragment's code are those that its program reads.

use std::collections::BTreeSet;

use cairn_bundle::inputs::{Input, InputSet};
use cairn_ruleset::ir::{Expr, RuleDef};
use cairn_sdk::Version;

use crate::support::{build, generate, image_of};

fn reads(expr: &Expr) -> InputSet {
    match expr {
        Expr::Const(_) | Expr::Field(_) | Expr::Param(_) => InputSet::NONE,
        Expr::Rate(counter) => InputSet::NONE.with(Input::Counter(*counter)),
        Expr::Active(_) | Expr::Now => InputSet::NONE.with(Input::Time),
        Expr::Not(inner) | Expr::Neg(inner) | Expr::Abs(inner) => reads(inner),
        Expr::Binary(_, left, right) => reads(left) | reads(right),
        Expr::Select(condition, then, other) => reads(condition) | reads(then) | reads(other),
        Expr::Chance { p: inner, .. } | Expr::Pick { n: inner, .. } => {
            reads(inner).with(Input::Seed)
        }
        Expr::Bucket { n, .. } => reads(n).with(Input::Player),
    }
}

/// Both generated tables have pity, and only the first has `conditions`.
fn rule_reads(rule: &RuleDef, conditions: InputSet) -> InputSet {
    let mut all = reads(&rule.when);
    for outcome in &rule.outcomes {
        outcome.payload.iter().for_each(|payload| all |= reads(&payload.value));
        if let Some(loot) = &outcome.loot {
            all |= reads(&loot.count).with(Input::Pity);
            all |= if loot.table == 0 { conditions } else { InputSet::NONE };
        }
    }
    all
}

#[test]
fn needs_equal_the_reads_of_random_programs() {
    let mut distinct = BTreeSet::new();
    // The larger fragments span several functions, and several words of fired rules.
    let sizes = [0, 1, 5, 9, 63, 64, 65, 150].into_iter().cycle();
    for (seed, rules) in (0..40).zip(sizes) {
        let program = generate::program(seed, rules, seed as u32 % if rules < 10 { 5 } else { 3 });
        let version = Version::open(1, image_of(&build(&program))).unwrap();
        let needs = version.needs();
        for (fragment, at) in program.fragments.iter().zip(0..) {
            let entries = fragment.masks[0].entries.iter();
            let conditions = entries.fold(InputSet::NONE, |all, entry| all | reads(entry));
            let of_roll = needs.of_roll([0, 1].into_iter(), fragment.on);
            assert_eq!(of_roll, conditions.with(Input::Pity), "seed {seed}");
            let mut all = InputSet::NONE;
            for (rule, index) in fragment.rules.iter().zip(0..) {
                let expected = rule_reads(rule, conditions);
                assert_eq!(needs.of_rule((at, index)), expected, "seed {seed}, {}", rule.name);
                distinct.insert(expected.0);
                all |= expected;
            }
            assert_eq!(needs.of_trigger(fragment.on), all, "seed {seed}");
        }
    }
    assert!(distinct.len() > 40, "only {} of the 64 sets occurred", distinct.len());
}

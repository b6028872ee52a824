//! Values by player and time, in reads and on every back end.

use std::path::Path;

use cairn_ruleset::context::{self, MadeFor};
use cairn_ruleset::layout::MADE_FOR_AT;
use cairn_ruleset::schema_hash::shape;
use cairn_sdk::{Cell, Context, Evaluator, Outcome, Scope, Value, Version, player_id};

use crate::support::Fixture;
use crate::support::targeted::{self, NIGHT_MS};

const END_MS: i64 = NIGHT_MS + 7_200_000;

fn zone(name: &str) -> Scope {
    Scope::new(Some(name), None).unwrap()
}

fn on_each_backend(test: impl Fn(&mut Evaluator, &mut Context)) {
    let (program, built) = targeted::build();
    let fixture = Fixture::from_bundle(program, &built, Scope::default());
    for mut evaluator in [fixture.evaluator, fixture.interpreted, fixture.auto_backend] {
        test(&mut evaluator, &mut Context::for_trigger(&fixture.version, "wave").unwrap());
    }
}

/// Asserts that both fragments compute `season * 10 + spawns` as `expected`.
#[track_caller]
fn check(evaluator: &mut Evaluator, context: &Context, expected: i64) {
    let mut outcome = Outcome::new();
    evaluator.eval(context, &mut outcome).unwrap();
    let codes = outcome.emitted(context.version()).map(|one| one.payload().next().unwrap().1);
    assert_eq!(codes.collect::<Vec<_>>(), [expected; 2].map(Value::Int));
}

#[test]
fn the_golden_bundle_with_a_monthly_timer_has_image_format_7_and_its_days() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/monthly-1.cairn");
    let version = Version::shipped(&path, Scope::default()).unwrap();
    assert_eq!(version.image().format(), 7);
    let noon_ms = |day: i64| 1_798_804_800_000 + (day - 1) * 86_400_000;
    let timer = version.image().timers().next().unwrap();
    let clock = cairn_bundle::schedule::Clockwork::new("monthly", &timer).unwrap();
    let days = (1..=31).filter(|day| clock.active_at(timer.duration_ms, noon_ms(*day)));
    assert_eq!(Vec::from_iter(days), [3, 29], "in January 2027");
}

#[test]
fn the_golden_bundle_gives_values_and_variants() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/targeting-1.cairn");
    let version = Version::shipped(&path, zone("eu")).unwrap();
    for (player, now_ms, value, variant) in [
        (0, NIGHT_MS - 1, 2, "zone"),
        (0, NIGHT_MS, 5, "night"),
        (1, END_MS - 1, 5, "night"),
        (1, END_MS, 2, "zone"),
        (player_id("9f1c2d3e-0000-4000-8000-00805f9b34fb"), NIGHT_MS, 4, "testers"),
    ] {
        let found = version.param_for("spawns", player, now_ms).unwrap();
        assert_eq!((found.value, found.variant), (Value::Int(value), variant));
    }
    assert_eq!(
        [NIGHT_MS - 1, NIGHT_MS].map(|at| version.next_change(at).unwrap()),
        [NIGHT_MS, END_MS]
    );
    for (player, arm, text, variant) in [
        (0, None, "old", "default"),
        (7, Some("control"), "old", "default"),
        (1, Some("generous"), "gift", "gift.generous"),
    ] {
        let found = version.param_cell_for("motd", player, 1).unwrap();
        assert_eq!((found.value, found.variant), (Cell::Text(text), variant));
        assert_eq!(version.arm("gift", player).unwrap(), arm);
    }

    // Reads without a time use the clock.
    assert_eq!(version.param_reader_for(&["season"], 0, 1)(0), Some(1));
    assert_eq!(version.param_reader(&["season"])(0), Some(2));
    assert_eq!(version.param("season"), Some(Value::Int(2)));
    assert_eq!(version.param_raw(version.param_index("season").unwrap()), Some(2));
    assert_eq!(version.param_cell("motd"), Some(Cell::Text("new")));

    // The synthetic parameter is hidden.
    assert_eq!((version.image().params().count(), version.image().slot_count()), (2, 3));
    assert_eq!((version.param_index("audience.testers"), version.param_raw(2)), (None, None));
}

#[test]
fn an_evaluation_follows_its_context_and_keeps_nothing_of_the_previous_one() {
    on_each_backend(|evaluator, context| {
        check(evaluator, context, 21);
        check(evaluator, context.active_named("era", false).unwrap(), 11);
        check(evaluator, context.player(17), 14);
        context.clear();
        check(evaluator, context, 24);
        check(evaluator, context.player(0), 21);
        for (now_ms, code) in [(1, 11), (NIGHT_MS - 1, 21), (NIGHT_MS, 25), (END_MS, 21)] {
            check(evaluator, context.now_ms(now_ms).unwrap(), code);
        }
        check(evaluator, context.active_named("night", true).unwrap(), 25);
        for (player, mask) in [(17, 0b11), (18, 0b01)] {
            assert_eq!(
                evaluator.request(context.player(player), "chest", 1).unwrap().masks,
                [(0, mask)]
            );
        }
    });
}

#[test]
fn overrides_follow_relocation_and_replaced_values() {
    on_each_backend(|evaluator, context| {
        // `us` has the same plain page as no zone.
        for (name, player, code) in [("us", 17, 23), ("eu", 17, 24), ("eu", 18, 22)] {
            evaluator.relocate(&zone(name));
            check(evaluator, context.player(player), code);
        }
        evaluator.set_params(&[7, 7]).unwrap();
        check(evaluator, context, 27);
        check(evaluator, context.player(17), 24);
        evaluator.pin_params(&[context.version().param_index("spawns").unwrap()]);
        check(evaluator, context, 27);
        evaluator.relocate(&zone("eu"));
        check(evaluator, context, 24);
        assert!(evaluator.set_params(&[7, 7, 2]).is_err());
    });
}

#[test]
fn raw_and_generated_contexts_are_targeted() {
    let generated = MadeFor { counters: 0, timers: 2, shape: shape("wave", []) }.word();
    on_each_backend(|evaluator, context| {
        for (made_for, player, now_ms, timers, code) in [
            (generated, 17, 0, 0, 24_i64),
            (generated, 0, NIGHT_MS, 0, 25),
            (generated, 0, END_MS, 0, 21),
            (0, 0, END_MS, 1, 25),
        ] {
            let mut bytes = Vec::new();
            context::write(&mut bytes, 0, now_ms, 0, player, &[timers; 2]);
            bytes[MADE_FOR_AT as usize..][..8].copy_from_slice(&made_for.to_le_bytes());
            assert_eq!(
                evaluator.eval_raw(1, &bytes).unwrap().last_chunk(),
                Some(&code.to_le_bytes())
            );
            check(evaluator, context.load(&bytes).unwrap(), code);
            assert!(
                evaluator.eval_raw(9, &bytes).is_err()
                    && evaluator.eval_raw(0, &bytes[..9]).is_err()
            );
        }
    });
}

//! Direct reads against the oracle, and proof that the differential run depends on every kind of condition.

use cairn_agree::{Backend, Case, compare};
use cairn_ruleset::targeting::Condition;

fn cases() -> impl Iterator<Item = Case> {
    (1..80).step_by(2).map(|seed| Case::new(seed, 50))
}

#[test]
fn sdk_reads_return_the_oracles_value_and_variant() {
    const HOUR: i64 = 3_600_000;
    let mut matched = 0;
    for case in cases() {
        let (version, plain) = (case.version().unwrap(), case.subject.page(&case.scope));
        for mut input in case.units[0].inputs.clone() {
            // Cron schedules end in the year 5000.
            input.now_ms %= 3_000 * 365 * 24 * HOUR;
            // Reads follow the schedules: Fridays from 20:00 to 22:00, and 10 s of every 30 s. 1970 began on a Thursday.
            let night = (44..46).contains(&(input.now_ms / HOUR % 168));
            input.slots = vec![night.into(), (input.now_ms % 30_000 < 10_000).into()];
            for (at, param) in case.subject.params.iter().enumerate().take(7) {
                let expected = case.oracle().unwrap().resolve(&param.name, &case.scope, &input);
                matched += usize::from(expected.is_some());
                let expected =
                    expected.unwrap_or((plain.values[at], plain.origins[at].word().into()));
                let read = version.param_raw_for(at as u16, input.player, input.now_ms).unwrap();
                assert_eq!(
                    (read.value, read.variant.into()),
                    expected,
                    "{} {input:?}\n{}",
                    param.name,
                    case.source()
                );
            }
        }
    }
    assert!(matched > 1_000, "{matched}");
}

#[test]
fn seeded_defects_in_conditions_are_detected() {
    let defects: [fn(&mut Condition); 6] = [
        |when| when.audience = None,
        |when| when.arm = when.arm.map(|(experiment, arm)| (experiment, 2 - arm)),
        |when| when.from_ms = when.from_ms.map(|at| at + 1),
        |when| when.until_ms = when.until_ms.map(|at| at + 1),
        |when| when.during = when.during.map(|timer| 1 - timer),
        |when| when.scope = Default::default(),
    ];
    for (number, defect) in defects.into_iter().enumerate() {
        let is_detected = cases().any(|mut case| {
            case.targeting.slots.values_mut().flatten().for_each(|one| defect(&mut one.when));
            !compare(Backend::Wasmtime, &[case]).unwrap().is_empty()
        });
        assert!(is_detected, "defect {number}");
    }
}

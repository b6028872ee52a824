//! Generated code rejects exactly the versions that it would misread.

use std::sync::Arc;

use cairn_bundle::context::{self, MadeFor};
use cairn_bundle::layout::{MADE_FOR_AT, SET_AT};
use cairn_bundle::schema_hash::shape;
use cairn_bundle::{guard, slot_names};
use cairn_ruleset::lang::{self, Source};
use cairn_sdk::{Context, Error, Type, Version};

use crate::support::{build, image_of};

const RULES: &str = r#"ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
enum "mood" { values = ["glad", "sad"] }
enum "zone" { values = ["meadow", "crypt"] }
enum "rarity" { values = ["common", "rare", "legendary"] }
trigger "kill" { fields = { level = int(1, 100), zone = zone } }
trigger "dig" { fields = {} }
param "tier" {
  type    = rarity
  default = "rare"
}
rule "pay" {
  on = kill
  emit "credit" {
    coins = trigger.level * 2
    tier  = param.tier
  }
}
rule "find" {
  on = dig
  emit "found" { depth = 7 }
}
"#;

fn version(text: &str) -> Arc<Version> {
    let checked = lang::check(&[Source { name: "hunt.rules.hcl".into(), text: text.into() }]);
    let program = checked.program.unwrap_or_else(|| panic!("{:#?}", checked.diagnostics));
    Arc::new(Version::open(1, image_of(&build(&program))).unwrap())
}

/// The bytes that the code generated from a version writes for its first trigger, with only the fields set.
pub(crate) fn generated_context(version: &Version) -> Vec<u8> {
    let (image, fragments) = (version.image(), Vec::from_iter(version.fragments()));
    let words = [slot_names::words(image), guard::words(image, &fragments, 0)].concat();
    let (counters, timers) = (image.counter_count(), image.timer_count());
    let slots = image.fields(0).map(|field| field.slot.min).chain(vec![0; counters + timers]);
    let slots = Vec::from_iter(slots.chain(words.iter().map(|word| *word as i64)));
    let mut bytes = Vec::new();
    context::write(&mut bytes, 0, 0, 0, 0, &slots);
    let signature = image.fields(0).map(|field| match field.slot.ty {
        Type::Enum(of) => (field.name, field.slot.ty, image.enum_name(of).unwrap()),
        ty => (field.name, ty, ""),
    });
    let shape = shape(image.trigger(0).unwrap().name, signature);
    let made_for =
        MadeFor { counters: counters as u16, timers: (timers + words.len()) as u16, shape };
    bytes[MADE_FOR_AT as usize..][..8].copy_from_slice(&made_for.word().to_le_bytes());
    bytes
}

fn conflict(built_for: &Version, live: &Arc<Version>) -> Option<String> {
    let mut context = Context::for_trigger(live, "kill").unwrap();
    // Accepting one guard must not admit another.
    let expected = context.load(&generated_context(live)).unwrap().bytes().unwrap().to_vec();
    match context.load(&generated_context(built_for)) {
        Err(Error::Layout { what, .. }) => Some(what),
        loaded => {
            assert_eq!(loaded.unwrap().bytes().unwrap(), expected);
            None
        }
    }
}

#[test]
fn a_context_is_rejected_exactly_if_a_raw_value_changes_its_meaning() {
    let old = version(RULES);
    for (from, to, expected) in [
        ("level * 2", "level * 1.5", Some("the type of `coins` in `credit`")),
        ("param.tier", "trigger.zone", Some("the type of `tier` in `credit`")),
        (r#""common", "#, r#""common", "uncommon", "#, Some("the enum `rarity`")),
        (r#""legendary""#, r#""cursed""#, Some("the enum `rarity`")),
        (r#""meadow", "crypt""#, r#""crypt", "meadow""#, Some("the enum `zone`")),
        ("level * 2", "level * 3", None),
        ("level * 2", "level * 2\n    gems = 1.5", None),
        (r#""legendary""#, r#""legendary", "mythic""#, None),
        (r#"enum "mood" { values = ["glad", "sad"] }"#, "", None),
        (r#""glad", "sad""#, r#""sad", "glad""#, None),
        ("depth = 7", "depth = 7.5", None),
        ("rule \"pay\"", "timer \"day\" { every = \"1d\" }\nrule \"pay\"", None),
    ] {
        assert_eq!(RULES.matches(from).count(), 1, "{from}");
        let new = version(&RULES.replace(from, to));
        assert_eq!(conflict(&old, &new).as_deref(), expected, "{to}");
        assert_eq!(conflict(&new, &old).as_deref(), expected, "a rollback from {to}");
    }
}

#[test]
fn a_parameter_is_read_only_with_its_generated_type() {
    let names = ["tier:enum:common,rare,legendary", "tier:int", "gone:int"];
    let read = |text: &str| [0, 1, 2, 3].map(version(text).param_reader(&names));
    assert_eq!(read(RULES), [Some(1), None, None, None]);
    assert_eq!(read(&RULES.replace(r#""common", "#, r#""common", "uncommon", "#)), [None; 4]);
}

#[test]
fn counters_and_timers_are_bound_by_name() {
    let with = |names: &str| {
        let declare = |name: char| match name.is_uppercase() {
            true => format!("timer \"t_{}\" {{ every = \"1d\" }}\n", name.to_lowercase()),
            false => {
                format!("counter \"c_{name}\" {{\non = kill\nper = player\nwindow = \"1m\"\n}}\n")
            }
        };
        version(&format!("{RULES}{}", String::from_iter(names.chars().map(declare))))
    };
    // Code for `bcQR` sets the counters to 1 and 0, and only the timer `R`.
    let built_for = with("bcQR");
    let fragments: Vec<_> = built_for.fragments().iter().collect();
    let names = slot_names::words(built_for.image());
    let stored =
        [14_209_908_262_325_068_394, 15_290_833_185_299_578_934, 12_897_344_554_285_551_187];
    assert_eq!(names, stored);
    let words = [names, guard::words(built_for.image(), &fragments, 0)].concat();
    let slots = Vec::from_iter(
        [10, 0, 1, 0, 0, 1].into_iter().chain(words.iter().map(|word| *word as i64)),
    );
    let mut bytes = Vec::new();
    context::write(&mut bytes, 0, 5_000, 0, 0, &slots);
    let shape = shape("kill", [("level", Type::Int, ""), ("zone", Type::Enum(0), "zone")]);
    let made_for = MadeFor { counters: 2, timers: 2 + words.len() as u16, shape };
    bytes[MADE_FOR_AT as usize..][..8].copy_from_slice(&made_for.word().to_le_bytes());
    bytes[SET_AT as usize] = 0b10;

    for names in ["bcQR", "bcdQRS", "bQ", "abcPQR", "cbRQ", "cR", "aP", ""] {
        let live = with(names);
        let mut expected = Context::for_trigger(&live, "kill").unwrap();
        expected.set(0, 10).unwrap().set(1, 0).unwrap().now_ms(5_000).unwrap();
        assert_eq!(expected.rate_named("c_b", 1).is_ok(), names.contains('b'));
        assert_eq!(expected.active_named("t_r", true).is_ok(), names.contains('R'));
        let mut context = Context::for_trigger(&live, "kill").unwrap();
        for _ in 0..2 {
            assert_eq!(
                context.load(&bytes).unwrap().bytes().unwrap(),
                expected.bytes().unwrap(),
                "{names}"
            );
        }
    }
}

//! Judges releases of compiled versions by the uses that games report.

use std::collections::BTreeSet;

use cairn_bundle::inputs::calls;
use cairn_bundle::manifest::Provenance;
use cairn_ruleset::emit;
use cairn_ruleset::lang::{self, Source};

use super::*;

const RULES: &str = r#"
ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
trigger "wish" { fields = { level = int(1, 9) } }
trigger "idle" { fields = {} }
param "price" {
  type    = int
  default = 5
  range   = [0, 9]
}
loot_table "chest" {
  id = "game:chest"
  on = wish
  entry "coin" {
    weight = 9
    # condition
  }
  entry "crown" { weight = 1 }
  # pity
}
rule "loot" {
  on = wish
  emit "loot" { table = chest }
}
rule "gift" {
  on = wish
  # gift
  emit "gift" {}
}
# counter
"#;

type Edit = (&'static str, &'static str);

const PLAYER: Edit = ("# gift", "when = bucket(100) < 5");
const PITY: Edit = ("# pity", "pity \"crown\" { after = 3 }");
const CONDITION: Edit = ("# condition", "when = trigger.level > 1");
const COUNTER: Edit =
    ("# counter", "counter \"claims\" {\n  on = wish\n  per = player\n  window = \"1h\"\n}");
const LIMIT: Edit = ("# gift", "when = rate(claims) < 2");
const NO_PRICE: Edit = ("param \"price\"", "param \"cost\"");
const RENAMED: Edit = ("loot_table \"chest\"", "loot_table \"box\"");
const ROLLS_RENAMED: Edit = ("table = chest", "table = box");

const STRICT: Strictness = Strictness { old: true, new: true };

fn compare(old: &[Edit], new: &[Edit]) -> Comparison {
    let [old, new] = [old, new].map(|edits| {
        let text = edits.iter().fold(RULES.to_owned(), |text, (from, to)| text.replace(from, to));
        let checked = lang::check(&[Source { name: "hunt.rules.hcl".to_owned(), text }]);
        let program = checked.program.unwrap_or_else(|| panic!("{:#?}", checked.diagnostics));
        let built = emit::bundle(&program, "1.0.0", Provenance::default()).unwrap();
        Contents::of_bundle(&built.manifest, &built.blobs).unwrap()
    });
    breaking_changes(&old, &new).unwrap()
}

/// Judges one use on the node `n1`, which answers only if it is asked about that subject.
fn judge(change: &Comparison, strict: Strictness, disabled: &[&str], text: &str) -> Assessment {
    let text = text.replace(' ', calls::SEPARATOR);
    let is_asked = change.subjects(strict).contains(calls::subject(&text));
    let nodes = is_asked.then(|| (text, BTreeSet::from(["n1".to_owned()])));
    change.assess(strict, disabled, &Uses { nodes: nodes.into_iter().collect(), ..Uses::default() })
}

#[test]
fn a_release_is_refused_only_if_it_makes_a_working_use_fail() {
    let player = "rule `gift` needs `player`, which games on n1 omit (make them pass it first)";
    let (unknown, context) = ("release the counter without", "`chest` needs the `context`");
    // The old and new edits, and each use with a part of its failure.
    type Case<'a> = (&'a [Edit], &'a [Edit], &'a [(&'a str, &'a str)]);
    let cases: &[Case<'_>] = &[
        (
            &[],
            &[PLAYER],
            &[
                ("trigger.wish pity", player),
                ("rule.gift served", player),
                ("trigger.wish player", ""),
                ("trigger.idle", ""),
                ("rule.loot served", ""),
                ("roll.chest", ""),
            ],
        ),
        // These games fail already.
        (&[PLAYER], &[PLAYER, PITY], &[("trigger.wish", ""), ("trigger.wish player", "`pity`")]),
        (&[], &[COUNTER], &[("trigger.wish", "")]),
        (
            &[],
            &[COUNTER, LIMIT],
            &[("trigger.wish player pity", unknown), ("trigger.wish later", "")],
        ),
        (
            &[COUNTER],
            &[COUNTER, LIMIT],
            &[
                ("trigger.wish later", "the counter `claims`, which games on n1 omit (make"),
                ("trigger.wish counter.claims", ""),
            ],
        ),
        (
            &[],
            &[PITY],
            &[("roll.chest", "loot table `chest` needs `pity`"), ("roll.chest pity", "")],
        ),
        (&[], &[PITY, RENAMED, ROLLS_RENAMED], &[("roll.chest", "`pity`")]),
        (
            &[],
            &[CONDITION],
            &[
                ("roll.chest pity", context),
                ("roll.chest on.idle", context),
                ("roll.chest on.wish", ""),
                ("trigger.wish", ""),
            ],
        ),
        (&[CONDITION], &[CONDITION, PITY], &[("roll.chest on.wish", "`pity`"), ("roll.chest", "")]),
        (&[], &[RENAMED, ROLLS_RENAMED], &[("roll.chest", "")]),
        (&[], &[("game:chest", "game:box"), RENAMED, ROLLS_RENAMED], &[("roll.chest", "roll it")]),
        (&[], &[NO_PRICE], &[("param.price served", "games on n1 read it"), ("param.other", "")]),
    ];
    for (old, new, uses) in cases {
        let change = compare(old, new);
        for (text, expected) in *uses {
            let Assessment { failures, warning } = judge(&change, STRICT, &[], text);
            let found = failures.concat();
            assert!(found.contains(expected), "{new:?}, {text}: {found}");
            assert_eq!((found.is_empty(), warning), (expected.is_empty(), None), "{text}: {found}");
        }
    }
}

#[test]
fn a_tolerated_omission_holds_up_only_a_strict_version() {
    let (same, grown) = (compare(&[PLAYER], &[PLAYER]), compare(&[], &[PLAYER]));
    let fails = |change, (old, new), text| {
        !judge(change, Strictness { old, new }, &[], text).failures.is_empty()
    };
    assert!(fails(&same, (false, true), "trigger.wish served"));
    assert!(!fails(&same, (false, true), "trigger.wish player served"));
    assert!(!fails(&same, (false, true), "trigger.wish"));
    assert!(!fails(&same, (false, false), "trigger.wish served"));
    assert!(fails(&grown, (false, false), "trigger.wish served"));
    let warning = same.first_strict(Strictness { old: false, new: true }).unwrap();
    assert!(warning.contains("rule `gift` needs `player`") && same.first_strict(STRICT).is_none());
    assert!(fails(&grown, (false, false), "trigger.wish"));
    assert!(same.subjects(STRICT).is_empty());
}

#[test]
fn a_kill_switch_excuses_only_what_its_rule_lacks_already() {
    const BOTH: Edit = ("# gift", "when = bucket(100) < 5 && rate(claims) < 2");
    const OTHER: Edit = ("  emit \"loot\"", "  when = rate(claims) < 2\n  emit \"loot\"");
    let fails = |new: &[Edit], old: &[Edit], is_strict, text| {
        let strict = Strictness { old: is_strict, new: true };
        !judge(&compare(old, new), strict, &["gift"], text).failures.is_empty()
    };
    assert!(fails(&[PLAYER], &[], true, "trigger.wish"));
    assert!(fails(&[PLAYER], &[PLAYER], false, "trigger.wish served"));
    assert!(fails(&[COUNTER, BOTH], &[COUNTER, PLAYER], true, "trigger.wish"));
    assert!(!fails(
        &[COUNTER, PLAYER, OTHER],
        &[COUNTER, PLAYER],
        true,
        "trigger.wish counter.claims"
    ));
}

#[test]
fn unstated_and_bulk_calls_give_only_a_warning() {
    let change = compare(&[], &[PLAYER]);
    for text in ["trigger.wish unstated", "trigger.wish served bulk"] {
        let Assessment { failures, warning } = judge(&change, STRICT, &[], text);
        let warning = warning.unwrap();
        assert!(failures.is_empty() && warning.contains("n1") && warning.contains("rule `gift`"));
    }
    assert_eq!(
        judge(&change, STRICT, &[], "trigger.wish player served bulk"),
        Assessment::default()
    );
}

#[test]
fn many_subjects_are_split_into_requests_within_the_limit() {
    let requests = uses::Request::split((0..5_000).map(|index| format!("param.number_{index}")));
    assert!(requests.iter().all(|request| request.bytes() <= uses::SUBJECTS_BYTES_MAX));
    let counts = Vec::from_iter(requests.iter().map(|request| request.subjects.len()));
    assert_eq!((counts.len(), counts.iter().sum()), (6, 5_000));
}

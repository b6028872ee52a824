//! Audiences, experiments, targeted overrides, and the warning about `bucket` splits.

use super::content::{Folder, compile_with_base, diagnostics};
use super::{BASE, check_with_base, source};
use crate::content::chunk;
use crate::image::{self, Image};
use crate::ir::{BinaryOp, Expr};
use crate::lang::ide::Analysis;
use crate::lang::{Code, Options, compile, format};
use crate::manifest::Provenance;
use crate::scope::Scope;
use crate::targeting::Query;

const GROUPS: &str = "audience \"early\" { share = 0.05 }\nexperiment \"gift\" { arms = { control = 1, generous = 3 } }\n";
const FRIDAY: &str = "\"2027-01-08T18:00:00+01:00\"";
const MONDAY: &str = "\"2027-01-11T00:00:00Z\"";

/// The first example of the manual's page.
fn example() -> &'static str {
    let page = include_str!("../../../../docs/live-operations.md");
    page.split_once("```hcl\n").unwrap().1.split_once("```").unwrap().0
}

/// A parameter with one override for each list of conditions.
fn param(overrides: &[&str]) -> String {
    let blocks: Vec<_> =
        overrides.iter().map(|when| format!("override {{\n{when}\nvalue = 2\n}}\n")).collect();
    format!("param \"p\" {{\ntype = int(0, 9)\ndefault = 1\n{}}}\n", blocks.concat())
}

fn rule(name: &str, when: &str) -> String {
    format!("rule \"{name}\" {{\non = kill\nwhen = {when}\nbroadcast \"e\" {{}}\n}}\n")
}

/// Asserts that `text` has only the diagnostic `CODE part of its message or help`, or none for "".
#[track_caller]
fn check(text: &str, expected: &str) {
    let folder = Folder::of(&[("config/a", "param.p")]);
    let mut found =
        compile_with_base(&format!("{GROUPS}{text}\n"), &folder).tested.checked.diagnostics;
    found.retain(|found| found.code != Code::Unused);
    let matches = match (&found[..], expected.split_once(' ')) {
        ([only], Some((code, part))) => {
            only.code.to_string() == code
                && (only.message.contains(part) || only.help.contains(part))
        }
        _ => found.is_empty() && expected.is_empty(),
    };
    assert!(matches, "{text}\nexpected {expected:?}, found {found:#?}");
}

#[test]
fn the_manuals_example_reaches_the_image() {
    assert_eq!(format(example()).unwrap(), example());
    let compiled =
        compile(&[source("a.rules.hcl", example())], &Folder::default(), Options::default());
    assert_eq!(compiled.tested.checked.diagnostics, []);
    let program = compiled.tested.checked.program.unwrap();
    let either = Expr::Binary(BinaryOp::Or, Expr::Param(1).into(), Expr::Param(2).into());
    assert_eq!(program.fragments[0].rules[0].when, either);
    let provenance = Provenance { revision: String::new(), builder: "test".to_owned() };
    let mut built = crate::emit::bundle(&program, "1.0.0", provenance).unwrap();
    chunk::attach(&compiled.content, &mut built.manifest, &mut built.blobs).unwrap();
    let bytes = image::build(&built.manifest, &|digest| built.blobs.get(digest).cloned()).unwrap();
    let image = Image::open(bytes.as_slice()).unwrap();
    let targeting = image.targeting();
    assert_eq!(*targeting, compiled.targeting);
    assert_eq!(targeting.of_cell("greeting")[0].variant, "gift.generous");

    let scope = &Scope::default();
    let page = image.page(scope);
    let read = |slot, player, now_ms| {
        let read = image.param_for(&page, slot, Query { scope, player, now_ms }).unwrap();
        (read.value, read.variant)
    };
    let early = (1..).find(|player| targeting.audiences[1].contains(*player)).unwrap();
    let (friday, hour) = (1_799_427_600_000, 3_600_000);
    assert_eq!(read(0, early, friday - 1), (1_000_000, "default"));
    assert_eq!(read(0, early, friday), (2_000_000, "double"));
    assert_eq!(read(0, early, friday + 26 * hour), (2_000_000, "double"));
    assert_eq!(read(0, 0, friday + 26 * hour), (1_500_000, "night_hunt"));
    assert_eq!(read(0, early, friday + 60 * hour), (1_000_000, "default"));
    let uuid = 0x9f1c_2d3e_0000_4000 ^ 0x8000_0080_5f9b_34fb;
    for player in (0..100).chain([uuid]) {
        let members =
            [player == 17 || player == uuid, targeting.experiments[0].arm(player) == Some(1)];
        let page = image.page_for(Query { scope, player, now_ms: friday });
        assert_eq!(page.values[1..], members.map(i64::from));
    }
}

#[test]
fn invalid_declarations_are_reported_once() {
    for (body, expected) in [
        ("players = []", ""),
        ("players = [-1, \"18446744073709551615\", \"ada\"]", ""),
        ("", "C0306 neither"),
        ("players = [1]\nshare = 0.1", "C0307 second audience"),
        ("players = 1", "C0307 not a list"),
        ("players = [1.5]", "C0307 not a whole number"),
        ("players = [0]", "C0609 no player"),
        ("players = [\"00000000-0000-0000-0000-000000000000\"]", "C0609 no player"),
        ("players = [\"9f1c2d3e-0000-4000-8000-00805f9b34f\"]", "C0307 mistyped"),
        (r#"players = ["Ada 2", "STEAM_0:1:17", "a.b+c@example.org", "12e4", "O'Neil"]"#, ""),
        (r#"players = ["17, 18, 19"]"#, "C0307 its own item"),
        (r#"players = ["ada;bo"]"#, "C0307 its own item"),
        (r#"players = ["17 18"]"#, "C0307 its own item"),
        (r#"players = ["17\tAda"]"#, "C0307 its own item"),
        (r#"players = ["\"17\""]"#, "C0307 quotes"),
        (r#"players = ["7.65612E+16"]"#, "C0307 spreadsheet"),
        (r#"players = ["7.6E+16"]"#, "C0307 # allow C0307"),
        (r#"players = ["1.5", "Ada, the Great"] # allow C0307"#, ""),
        (r#"players = ["7,65612E+16"]"#, "C0307 spreadsheet"),
        ("share = 5", "C0609 0.05 for 5 %"),
    ] {
        check(&format!("audience \"a\" {{\n{body}\n}}\n{}", rule("r", "audience.a")), expected);
    }
    let many: Vec<_> = (0..33).map(|arm| format!("a{arm} = 1")).collect();
    for (arms, expected) in [
        ("{ a = 0, b = 1 }", ""),
        ("{ a = 0 }", "C0703 no arm"),
        ("{ a = -1 }", "C0609 0 to 1000000"),
        ("{ a = 1, a = 2 }", "C0403 a second"),
        ("[\"a\"]", "C0307 weights"),
        (&format!("{{ {} }}", many.join(", ")), "C0312 33 arms"),
        (&format!("{{ a = 1, {} = 1 }}", "b".repeat(116)), "C0402 129 bytes"),
    ] {
        check(
            &format!("experiment \"e\" {{ arms = {arms} }}\n{}", rule("r", "experiment.e.a")),
            expected,
        );
    }
}

#[test]
fn invalid_conditions_and_references_are_reported_once() {
    for (when, expected) in [
        ("audience = erly", "C0405 `early`"),
        ("arm = gift.generos", "C0405 `gift.generous`"),
        ("arm = \"gift.generous\"", "C0405 `gift.generous`"),
        ("arm = experiment.gift.generous", "C0405 `gift.generous`"),
        ("during = tick", "C0607 tick has no duration"),
        ("from = \"2027-01-08 18:00\"", "C0506 offset"),
        (&format!("from = {FRIDAY}\nuntil = \"2027-01-08T17:00:00Z\""), "C0608 is empty"),
        ("during = night\nvariant = \"\"", "C0401 variant"),
        ("zone = \"eu\"\nvariant = \"v\"", "C0304 variant"),
    ] {
        check(
            &(param(&[when, "audience = early"]) + "timer \"tick\" { every = \"1h\" }"),
            expected,
        );
    }
    check(&param(&["audience = early"]).replace("value = 2", "value = 10"), "C0609 0 to 9");
    for (when, expected) in [
        ("early", "C0412 `audience.early`"),
        ("audience.erly", "C0405 `audience.early`"),
        ("experiment.gift", "C0405 `experiment.gift.control`"),
        ("gift.control", "C0405 `experiment.gift.control`"),
        ("audience.early && !audience.early", "C0607 never true"),
    ] {
        check(&rule("r", when), expected);
    }
    for when in ["audience.early", "experiment.gift.control"] {
        check(&rule("r", when).replace("kill", "timer.night"), "C0508 when a timer fires");
    }
}

#[test]
fn a_narrower_override_must_come_first() {
    for (wide, narrow) in [
        ("audience = early", "audience = early\nzone = \"eu\""),
        ("during = night", "during = night\narm = gift.control"),
        ("arm = gift.control", "arm = gift.control\nduring = night"),
        ("during = night", "during = night\naudience = early"),
        (&format!("from = {FRIDAY}"), &format!("from = {MONDAY}")),
        (&format!("until = {MONDAY}"), &format!("until = {FRIDAY}")),
    ] {
        check(&param(&[wide, narrow]), "C1005 never applies");
        check(&param(&["zone = \"eu\"", narrow, wide]), "");
    }
}

#[test]
fn unused_audiences_and_experiments_are_reported() {
    let expected =
        ["C1101 1 nothing uses the audience early", "C1101 2 nothing uses the experiment gift"];
    assert_eq!(diagnostics(GROUPS, &Folder::default()), expected);
    let external = "experiment \"e\" {\narms = { a = 1 }\nexternal = true\n}\n";
    assert_eq!(diagnostics(external, &Folder::default()), [""; 0]);
}

#[test]
fn targeting_is_refused_where_it_would_be_lost() {
    for text in [GROUPS, &param(&["during = night"])] {
        let codes: Vec<_> = check_with_base(text).errors().map(|error| error.code).collect();
        assert_eq!(codes, [Code::ImportMissing]);
    }
    let files = "files \"f\" { from = \"config\" }";
    check(&(param(&["during = night"]) + files), "C0307 changes with time");
    check(&(param(&["during = night\naudience = early"]) + files), "");
}

#[test]
fn new_keywords_remain_valid_names() {
    for word in ["audience", "experiment", "arm", "share", "during", "variant"] {
        let text =
            "enum \"W\" { values = [\"W\", \"b\"] }\ntrigger \"W\" {\nfields = {\nW = W\n}\n}\n\
            param \"W\" {\ntype = W\ndefault = \"W\"\n}\nrule \"W\" {\non = W\n\
            when = trigger.W == param.W\nemit \"W\" {\nW = \"W\"\n}\n}\n"
                .replace('W', word);
        assert_eq!(diagnostics(&text, &Folder::default()), [""; 0]);
        assert!(compile_with_base(&text, &Folder::default()).content.is_empty());
    }
}

#[test]
fn only_disjoint_ranges_of_independent_buckets_are_reported() {
    for (first, second, is_split) in [
        ("bucket(100) < 50", "bucket(100) >= 50", true),
        ("49 < bucket(100)", "trigger.flag && between(bucket(100), 10, 49)", true),
        ("bucket(2) == 0", "bucket(2) != 0", true),
        ("one_of(bucket(4), 0, 1)", "!(bucket(4) <= 1)", true),
        ("bucket(10) < param.factor", "bucket(10) >= param.factor", true),
        ("condition.half", "bucket(100) >= 50", true),
        ("condition.half", "!condition.half", false),
        ("!condition.half", "bucket(100) < 10", false),
        ("bucket(100) < 50 # allow C1108", "bucket(100) >= 50", false),
        ("bucket(100) < 50", "bucket(100) < 10", false),
        ("bucket(10) < 5", "bucket(100) >= 50", false),
        ("bucket(100) < 5 || bucket(100) >= 95", "bucket(100) < 50", false),
    ] {
        let text = rule("a", first)
            + &rule("b", second)
            + "condition \"half\" { when = bucket(100) < 50 }";
        check(&text, if is_split { "C1108 does not split" } else { "" });
    }
}

#[test]
fn editors_describe_complete_and_rename() {
    let text = GROUPS.to_owned()
        + &param(&["arm = gift.generous", "audience = early"])
        + &rule("r", "audience.early || experiment.gift.generous");
    let analyse = |text: &str| {
        Analysis::with_inputs(
            vec![source("a.rules.hcl", BASE), source("b.rules.hcl", text)],
            &Folder::default(),
        )
    };
    let analysis = analyse(&text);
    let after = |before: &str| (text.find(before).unwrap() + before.len()) as u32;
    for (before, hover, completions, redraws) in [
        ("audience = ", "\n5 % of all players", "early", true),
        ("audience.", "\n5 % of all players", "early", true),
        ("experiment.", "`control`: 25 %", "gift", true),
        ("arm = gift.", "`generous`: 75 %", "control generous", false),
        ("experiment.gift.", "`generous`: 75 %", "control generous", false),
    ] {
        let at = after(before);
        assert!(analysis.hover(1, at, 0).unwrap().text.contains(hover), "{before}");
        let labels: Vec<_> = analysis.complete(1, at).into_iter().map(|item| item.label).collect();
        assert_eq!(labels.join(" "), completions, "{before}");
        let edits = analysis.rename(1, at, "other").unwrap();
        assert_eq!((edits.len(), analysis.redraws(1, at, &edits)), (3, redraws), "{before}");
    }
    assert!(
        analysis.hover(1, after("param \""), 0).unwrap().text.ends_with("variant `early`: `2`")
    );
    let renamed = analyse("audience \"other\" {\nshare = 0.05\nid = \"early\"\n}\n");
    assert_eq!(renamed.targeting().audiences[0].members, analysis.targeting().audiences[0].members);
}

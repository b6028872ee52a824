//! Comparisons of data tables, files, and text and list parameters.

use std::collections::BTreeMap;

use super::{AT, BASE, FakeMachine};
use crate::breaking::{CONTENT_RULES, compare_all};
use crate::content::chunk;
use crate::contents::Contents;
use crate::data::{FileSet, Files, Grid, Inputs, Problem};
use crate::emit;
use crate::lang::{self, Options, Source};
use crate::manifest::Provenance;
use crate::plan::{Comparison, Decision, Extent};

const RULES: &str = r#"
ruleset "shop" {
  dialect = 1
  context = "shop@1"
}
enum "rarity" { values = ["common", "rare"] }
files "config" { from = "config" }
param "motd" {
  type    = text
  default = "Hello"
  override {
    zone  = "eu"
    value = "Salut"
  }
}
param "rewards" {
  type    = list(int)
  range   = [0, 100]
  default = [10, 20]
}
data_table "weapons" {
  from = "weapons.csv"
  key  = "id"
  column "id" { type = symbol }
  column "name" { type = text }
  column "damage" { type = int(0, 500) }
  column "rarity" { type = rarity }
}
"#;

const WEAPONS: &str = "id,name,damage,rarity\naxe,Axe,12,common\nclub,Club,3,rare\n";

/// The rule source, the table sources, and the plain files under `config/`.
#[derive(Clone)]
pub(in crate::plan) struct Folder(BTreeMap<&'static str, Vec<u8>>);

impl Inputs for Folder {
    fn table(&self, from: &str, _: Option<&str>) -> Result<std::sync::Arc<Grid>, Problem> {
        let text = std::str::from_utf8(&self.0[from]).unwrap();
        Ok(Grid::from_rows(from, text.lines().map(|line| line.split(','))).into())
    }

    fn files(&self, _: &FileSet) -> Files {
        let mut files = Files::default();
        files.files.extend(self.0.iter().filter_map(|(path, bytes)| {
            Some((path.strip_prefix("config/")?.to_owned(), bytes.clone()))
        }));
        files
    }
}

impl Folder {
    pub(in crate::plan) fn new() -> Folder {
        let empty = Folder(BTreeMap::new());
        empty.with("rules", RULES).with("weapons.csv", WEAPONS).with("config/a.txt", "a\n")
    }

    pub(in crate::plan) fn with(mut self, path: &'static str, bytes: impl Into<Vec<u8>>) -> Folder {
        self.0.insert(path, bytes.into());
        self
    }

    #[track_caller]
    pub(super) fn edit(self, path: &'static str, from: &str, to: &str) -> Folder {
        let text = String::from_utf8(self.0[path].clone()).unwrap();
        assert!(text.contains(from), "{from}");
        self.with(path, text.replace(from, to))
    }

    pub(in crate::plan) fn contents(&self, has_sources: bool) -> Contents {
        let text = String::from_utf8(self.0["rules"].clone()).unwrap();
        let source = Source { name: "shop.rules.hcl".to_owned(), text };
        let compiled = lang::compile(&[source], self, Options::default());
        let checked = compiled.tested.checked;
        let program = checked.program.unwrap_or_else(|| panic!("{:#?}", checked.diagnostics));
        let mut built = emit::bundle(&program, "1.0.0", Provenance::default()).unwrap();
        chunk::attach(&compiled.content, &mut built.manifest, &mut built.blobs).unwrap();
        match has_sources {
            true => Contents::of_sources(program, checked.outline, &built).unwrap(),
            false => Contents::of_bundle(&built.manifest, &built.blobs).unwrap(),
        }
    }
}

pub(super) fn compared<T>(
    old: &Folder,
    new: &Folder,
    has_sources: bool,
    inspect: impl Fn(&Comparison) -> T,
) -> T {
    let (before, after) = (old.contents(has_sources), new.contents(has_sources));
    let (mut a, mut b) = (FakeMachine(old.contents(true)), FakeMachine(new.contents(true)));
    inspect(&Comparison::new((&before, &mut a), (&after, &mut b), AT).unwrap())
}

fn render(old: &Folder, new: &Folder, extent: Extent) -> Vec<String> {
    compared(old, new, false, |comparison| {
        let mut lines = super::lines(comparison.plan());
        for change in comparison.content(extent) {
            lines.push(format!("{:?} {}: {}", change.action, change.name, change.totals));
            lines.extend(change.details().map(|detail| {
                let [old, new] = [detail.old, detail.new].map(|side| side.unwrap_or("-".into()));
                format!("{}: {old} → {new}", detail.what)
            }));
            lines.extend(change.diff());
            lines.extend((change.omitted() > 0).then(|| format!("{} more", change.omitted())));
        }
        lines
    })
}

#[track_caller]
fn check(old: &Folder, new: &Folder, expected: &[&str]) {
    assert_eq!(render(old, new, Extent::Brief), expected);
}

#[test]
fn rows_are_matched_by_key_and_columns_by_name() {
    let old = Folder::new();
    let csv = "rarity,id,name,damage,reach\ncommon,bow,Bow,5,\ncommon,axe,Axe,14,2\n";
    let reach = "column \"reach\" {\ntype = int\noptional = true\n}\ncolumn \"name\"";
    let new = old.clone().with("weapons.csv", csv).edit("rules", "column \"name\"", reach);
    let expected = [
        "Changed weapons: 1 row added, 1 row removed, 1 row changed, 1 cell changed, 1 cell added",
        "column reach: - → int, optional",
        "weapons[axe].damage: 12 → 14",
        r#"weapons[bow]: - → id = "bow", name = "Bow", damage = 5, rarity = common"#,
        r#"weapons[club]: id = "club", name = "Club", damage = 3, rarity = rare → -"#,
        "weapons[axe].reach: - → 2",
    ];
    check(&old, &new, &expected);
    assert!(compared(&old, &old, false, |comparison| comparison.is_empty()));
}

#[test]
fn a_new_encoding_changes_no_cell() {
    let old = Folder::new();
    let new = old.clone().edit("rules", r#""common", "rare""#, r#""rare", "common""#);
    let expected = [
        "enum rarity | order | common, rare → rare, common",
        "Changed weapons: no rows changed",
        "column damage: int(0, 500) → int(-5, 90)",
    ];
    check(&old, &new.edit("rules", "int(0, 500)", "int(-5, 90)"), &expected);
}

#[test]
fn text_and_list_parameters_are_compared_with_their_overrides() {
    let old = Folder::new();
    let new = old.clone().edit("rules", "Salut", "Salut\\n!").edit("rules", "20]", "20, 30]");
    let expected = [
        r#"param motd | in zone eu | "Salut" → "Salut\n!""#,
        "param rewards |  | [10, 20] → [10, 20, 30]",
    ];
    check(&old, &new, &expected);
    let scalar = old.clone().edit("rules", "list(int)", "int").edit("rules", "[10, 20]", "10");
    let expected = [
        "param rewards |  | 10 → [10, 20]",
        "param rewards | type | int(0, 100) → list(int(0, 100))",
    ];
    check(&scalar, &old, &expected);
}

#[test]
fn text_files_have_a_unified_diff_and_others_a_size() {
    let numbers: String = (1..=20).map(|n| format!("{n}\n")).collect();
    let old = Folder::new().with("config/n", &*numbers).with("config/icon", [0, 1]);
    let mut new = old.clone().with("config/icon", [0xff; 3]).with("config/b", "b\n");
    new.0.remove("config/a.txt");
    let new = new.edit("config/n", "\n2\n", "\ntwo\n2b\n").edit("config/n", "20\n", "20");
    #[rustfmt::skip]
    let expected = [
        "Removed config/a.txt: 1 line removed",
        "Added config/b: 1 line added", "@@ -0,0 +1,1 @@", "+b",
        "Changed config/icon: binary, 2 → 3 bytes",
        "Changed config/n: 3 lines added, 2 lines removed",
        "@@ -1,5 +1,6 @@", " 1", "-2", "+two", "+2b", " 3", " 4", " 5",
        "@@ -17,4 +18,4 @@", " 17", " 18", " 19", "-20", "+20", "\\ No newline at end of file",
    ];
    check(&old, &new, &expected);
}

#[test]
fn files_in_other_encodings_have_a_diff() {
    let folder = |bytes: &[u8]| Folder::new().with("config/n", bytes);
    for (old, new, encoding) in [
        (&b"\xe91\n"[..], &b"\xe92\n"[..], "windows-1252 (assumed)"),
        ("\u{feff}é1\n".as_bytes(), "\u{feff}é2\n".as_bytes(), "UTF-8 with BOM"),
        (b"\xff\xfe\xe9\x001\0\n\0", b"\xff\xfe\xe9\x002\0\n\0", "UTF-16LE"),
        (b"\0\xe9\x001\0\n", b"\0\xe9\x002\0\n", "UTF-16BE without BOM"),
    ] {
        let title = "Changed config/n: 1 line added, 1 line removed";
        check(&folder(old), &folder(new), &[title, "@@ -1,1 +1,1 @@", "-é1", "+é2"]);
        let detail = format!("encoding: {encoding} → UTF-8");
        let expected = ["Changed config/n: no lines changed", &detail];
        check(&folder(old), &folder("é1\n".as_bytes()), &expected);
    }
}

#[test]
fn a_windows_euro_sign_is_shown() {
    let [old, new] =
        [b"5 \x80\n", b"6 \x80\n"].map(|bytes| Folder::new().with("config/n", &bytes[..]));
    let title = "Changed config/n: 1 line added, 1 line removed";
    check(&old, &new, &[title, "@@ -1,1 +1,1 @@", "-5 €", "+6 €"]);
}

#[test]
fn a_file_that_belies_its_byte_order_mark_has_a_diff() {
    let [old, new] = [b"\xef\xbb\xbf\n5 \x80\n", b"\xef\xbb\xbf\n6 \x80\n"]
        .map(|bytes| Folder::new().with("config/n", &bytes[..]));
    assert!(render(&old, &new, Extent::Full).ends_with(&["-5 €".into(), "+6 €".into()]));
}

#[test]
fn brief_view_keeps_exact_totals_and_the_differing_part_of_long_lines() {
    let folder = |damage: u32| {
        let rows: String = (0..1_000).map(|n| format!("w{n},W,{damage},rare\n")).collect();
        let long = format!("{0}{damage}{0}\n", "é".repeat(5_000));
        let table = format!("id,name,damage,rarity\n{rows}");
        Folder::new().with("weapons.csv", table).with("config/a.txt", long).with("config/b", rows)
    };
    let brief = render(&folder(1), &folder(2), Extent::Brief);
    assert_eq!(brief[0], "Changed weapons: 1000 rows changed, 1000 cells changed");
    assert_eq!(brief[31], "970 more");
    assert_eq!(brief[35], format!("+…{}2{}…", "é".repeat(40), "é".repeat(119)));
    assert_eq!(brief[36], "Changed config/b: 1000 lines added, 1000 lines removed");
    assert_eq!(brief[77..], ["1961 more"]);
    assert_eq!(render(&folder(1), &folder(2), Extent::Full).len(), brief.len() - 2 + 970 + 1_961);
}

const LEVELS: &str = r#"
trigger "level_up" { fields = { party = int(1, 5), level = int(1, 512) } }
data_table "levels" {
  from = "levels.csv"
  key  = "level"
  column "level" { type = int }
  column "coins" { type = int(0, 100000) }
}
rule "reward" {
  on   = level_up
  when = trigger.party == 3
  emit "reward" { coins = lookup(data.levels.coins, KEY) }
}
"#;

/// Returns a rule set that looks up 512 rows, and a copy with one changed cell.
fn levels(rules: &str) -> (Folder, Folder) {
    let rows: String = (1..=512).map(|n| format!("{n},{}\n", n * 100)).collect();
    let old = Folder::new().with("rules", RULES.to_owned() + rules);
    let old = old.with("levels.csv", format!("level,coins\n{rows}"));
    (old.clone(), old.edit("levels.csv", "437,43700", "437,5"))
}

#[test]
fn unaffected_lookup_leaves_budget_for_the_next_rule() {
    let unaffected = r#"rule "any" {
  on   = level_up
  when = lookup(data.levels.coins, KEY) > 3
  emit "any" {}
}"#;
    let (old, new) = levels(&(LEVELS.to_owned() + unaffected).replace("KEY", "trigger.level"));
    let plan = compared(&old, &new, true, |comparison| comparison.plan().clone());
    assert_eq!((plan.changes.len(), plan.differing()), (2, 1), "{plan:#?}");
}

#[test]
fn a_changed_cell_explains_the_rule_that_looks_it_up() {
    for (key, level) in [("trigger.level", 437), ("513 - trigger.level", 76)] {
        let (old, new) = levels(&LEVELS.replace("KEY", key));
        for has_sources in [true, false] {
            let plan = compared(&old, &new, has_sources, |comparison| comparison.plan().clone());
            let [change] = &plan.changes[..] else { panic!("{plan:#?}") };
            let Some(Decision::Differs(witness)) = &change.decision else { panic!("{change:#?}") };
            assert_eq!(witness.context[1], ("level".to_owned(), level.to_string()));
            assert_eq!(witness.new, "emit reward: coins = 5");
            if has_sources {
                assert_eq!(change.details[0].what, "emit reward: coins, through data.levels.coins");
            }
        }
    }
}

#[test]
fn each_content_rule_of_breaking_has_a_case() {
    let found = |old: &Folder, new: &Folder| {
        let found = compare_all(&old.contents(false), &new.contents(false)).unwrap();
        assert_eq!(compared(old, new, false, |comparison| comparison.breaking()), found.len());
        found.iter().map(|finding| finding.rule).collect::<Vec<_>>()
    };
    let old = Folder::new();
    let rules = |from, to| old.clone().edit("rules", from, to);
    let mut without_file = old.clone().with("config/b", "b");
    without_file.0.remove("config/a.txt");
    let without_name = "id,damage,rarity\naxe,12,common\nclub,3,rare\n";
    // The rule that the edit breaks, and whether undoing the edit breaks it too.
    let cases = [
        ("column-optional", false, rules("{ type = text }", "{\ntype = text\noptional = true\n}")),
        (
            "column-removed",
            false,
            rules("column \"name\" { type = text }", "").with("weapons.csv", without_name),
        ),
        ("column-type-changed", true, rules("int(0, 500)", "decimal")),
        ("data-table-removed", true, rules("data_table \"weapons\"", "data_table \"arms\"")),
        ("file-removed", true, without_file),
        ("key-changed", true, rules("key  = \"id\"", "key = \"name\"")),
        ("row-removed", false, old.clone().edit("weapons.csv", "club,Club,3,rare\n", "")),
        ("param-removed", true, rules("\"motd\"", "\"greeting\"")),
        ("param-type-changed", true, rules("list(int)", "int").edit("rules", "[10, 20]", "10")),
        ("param-type-changed", true, rules("list(int)", "list(decimal)")),
    ];
    for (rule, is_mutual, new) in &cases {
        assert_eq!(found(&old, new), [*rule]);
        assert_eq!(found(new, &old), Vec::from_iter(is_mutual.then_some(*rule)), "{rule} undone");
    }
    assert!(CONTENT_RULES.iter().map(|rule| rule.0).eq(cases[..7].iter().map(|case| case.0)));
    let harmless = rules("int(0, 500)", "int(0, 900)").edit("weapons.csv", "12", "14");
    assert_eq!(found(&old, &harmless.with("config/a.txt", "b\n")), [""; 0]);
}

#[test]
fn composite_and_keyless_rows_are_matched() {
    let keyed = |key| Folder::new().edit("rules", "key  = \"id\"", key);
    let (pair, keyless) = (keyed(r#"key = ["rarity", "id"]"#), keyed("key = []"));
    let edit = |old: &Folder| {
        old.clone().edit("weapons.csv", "axe,", "bow,Bow,5,rare\naxe,").edit(
            "weapons.csv",
            "3",
            "4",
        )
    };
    let bow = r#"id = "bow", name = "Bow", damage = 5, rarity = rare"#;
    let renumbered = ["renumbered rows (2), the first: 1 → 2"];
    for (old, added, changed, numbers) in
        [(&pair, "rare,bow", "rare,club", &[][..]), (&keyless, "1", "3", &renumbered)]
    {
        let totals = "Changed weapons: 1 row added, 1 row changed, 1 cell changed";
        let added = format!("weapons[{added}]: - → {bow}");
        let changed = format!("weapons[{changed}].damage: 3 → 4");
        check(old, &edit(old), &[&[totals], numbers, &[&added, &changed]].concat());
    }
    assert_eq!(
        render(&edit(&keyless), &keyless, Extent::Brief)[2],
        format!("weapons[1]: {bow} → -")
    );
    for (old, new, expected) in [
        (&pair, &keyed(r#"key = ["id", "rarity"]"#), &["key-changed"][..]),
        (&pair, &keyless, &["key-changed"]),
        (&edit(&pair), &pair, &["row-removed"]),
        (&edit(&keyless), &keyless, &[]),
    ] {
        let found = compare_all(&old.contents(false), &new.contents(false)).unwrap();
        assert_eq!(found.iter().map(|finding| finding.rule).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn a_changed_cell_of_a_composite_key_has_a_witness() {
    let rules = LEVELS.replace("KEY", "[trigger.party, trigger.level], 0");
    let key = "key = [\"party\", \"level\"]\ncolumn \"party\" { type = int }";
    let old =
        Folder::new().with("rules", RULES.to_owned() + &rules.replace("key  = \"level\"", key));
    let rows: String = (0..400).map(|n| format!("{},{},{n}\n", 1 + n % 5, 1 + n / 5)).collect();
    let old = old.with("levels.csv", format!("party,level,coins\n{rows}"));
    let new = old.clone().edit("levels.csv", "3,58,287", "3,58,5");
    assert_eq!(compared(&old, &new, true, |comparison| comparison.plan().differing()), 1);
}

#[test]
fn remarks_name_killed_overrides_and_changed_ones_for_unknown_zones() {
    use crate::plan::remarks::{Fleet, remarks};

    let check = |edit: &str, zones: Option<&str>, expected: &[&str]| {
        let zones = zones.map(|zone| [zone.to_owned()].into());
        let fleet = Fleet { killed: ["motd".to_owned()].into(), zones };
        let new = Folder::new().edit("rules", "zone  = \"eu\"", edit).contents(false);
        let found = remarks(&Folder::new().contents(false), &new, &fleet, AT);
        assert_eq!(found.len(), expected.len(), "{found:?}");
        assert!(found.iter().zip(expected).all(|(one, part)| one.contains(part)), "{found:?}");
    };
    check(r#"zone = "eu""#, Some("us"), &[]);
    check(r#"zone = "us""#, Some("us"), &[]);
    check(r#"zone = "ue""#, None, &[]);
    check(r#"zone = "ue""#, Some("eu"), &["did you mean `eu`?"]);
    check(r#"until = "2020-01-01T00:00:00Z""#, None, &[]);
    check(r#"until = "2030-01-01T00:00:00Z""#, None, &["cairn unkill --param motd"]);
}

#[test]
fn a_new_override_says_that_its_running_timer_applies_it_at_once() {
    let folder = |duration: &str, overrides: &str| {
        let rules = format!(
            "{BASE}timer \"z\" {{\ncron = \"0 0 * * MON\"\nzone = \"UTC\"\nduration = \"{duration}\"\n}}\n\
             param \"price\" {{\ntype = int(1, 9)\ndefault = 9\n{overrides}}}\n"
        );
        Folder(BTreeMap::new()).with("rules", rules)
    };
    let first = |duration| {
        let sale = folder(duration, "override {\nduring = z\nvalue = 5\n}\n");
        compared(&folder(duration, ""), &sale, false, |all| {
            all.plan().changes[0].details[0].what.clone()
        })
    };
    assert_eq!(first("3d"), "active now, until Thu 2026-12-03 00:00 +00:00: override #1");
    assert_eq!(first("1h"), "override #1 (default 9)");
}

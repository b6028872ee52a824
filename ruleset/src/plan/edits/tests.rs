use super::Fate::{Kept, Replaced, Reverted};
use super::*;
use crate::plan::tests::content::Folder;
use crate::plan::tests::{AT, BASE, contents};

type Replacements<'a> = &'a [(&'a str, &'a str)];

/// Applies `edit` to the base version, and checks its description and its fates after each of `later`.
#[track_caller]
fn check(
    version: impl Fn(Replacements<'_>) -> Contents,
    (edit, described): (Replacements<'_>, &[&str]),
    later: &[(Replacements<'_>, &[Fate])],
) {
    let (old, new) = (version(&[]), version(edit));
    let edits = Edits::between(&old, &new, AT);
    let fates =
        |version: &Contents| Vec::from_iter(edits.fates(version).into_iter().map(|it| it.1));
    assert_eq!(Vec::from_iter(edits.missing_from(&old).iter().map(ToString::to_string)), described);
    assert_eq!(fates(&old), vec![Reverted; described.len()]);
    assert_eq!(fates(&new), vec![Kept; described.len()]);
    for (more, expected) in later {
        assert_eq!(fates(&version(&[edit, *more].concat())), *expected, "{more:?}");
    }
}

fn replaced(text: &str, all: Replacements<'_>) -> String {
    all.iter().fold(text.to_owned(), |text, (from, to)| {
        assert_eq!(text.matches(from).count(), 1, "{from}");
        text.replace(from, to)
    })
}

fn rules(all: Replacements<'_>) -> Contents {
    contents(&replaced(BASE, all), false)
}

#[test]
fn each_attribute_is_an_edit() {
    let edit = [("default = 1.25", "default = 2.5"), ("window = \"1m\"", "window = \"2m\"")];
    check(
        rules,
        (&edit, &["counter claims window: 1m → 2m", "param drop_bonus: 1.25 → 2.5"]),
        &[
            (&[("weight = 20", "weight = 21")], &[Kept, Kept]),
            (&[("\"2m\"", "\"1m\"")], &[Reverted, Kept]),
            (&[("2.5", "1.5")], &[Kept, Replaced]),
        ],
    );
    let entry = [("  entry \"sword\"", "  entry \"gem\" { weight = 7 }\n  entry \"sword\"")];
    check(
        rules,
        (&entry, &["loot_table crypt_rare gem: added"]),
        &[(&[("weight = 20", "weight = 21")], &[Kept]), (&[("= 7", "= 1")], &[Replaced])],
    );
    assert!(Edits::between(&rules(&[]), &rules(&[("\"times\"", "\"x\"")]), AT).is_empty());
}

#[test]
fn an_edit_of_code_survives_edits_of_other_rules_and_moved_slots() {
    let neighbour = [("bucket(100) < 20", "bucket(100) < 30")];
    let slots = [("counter \"", "param \"a\" {\ntype = int(0, 9)\ndefault = 1\n}\ncounter \"")];
    let cases = [
        ("chance(0.05", "chance(0.07", "chance(0.06", "rule crypt_drop when: changed"),
        ("\"glad\"", "\"sad\"", "\"calm\"", "rule crypt_drop outcomes: changed"),
        (">= 40", ">= 41", ">= 42", "loot_table crypt_rare condition of crown: changed"),
    ];
    for (old, new, fixed, described) in cases {
        check(
            rules,
            (&[(old, new)], &[described]),
            &[(&neighbour, &[Kept]), (&slots, &[Kept]), (&[(new, fixed)], &[Replaced])],
        );
    }
}

#[test]
fn each_cell_is_an_edit() {
    let table = |all: Replacements<'_>| {
        let rows = "id,name,damage,rarity\naxe,Axe,12,common\nclub,Club,3,rare\n";
        Folder::new().with("weapons.csv", replaced(rows, all)).contents(false)
    };
    check(
        table,
        (&[("12", "120")], &["table weapons axe damage: 12 → 120"]),
        &[
            (&[("Axe", "Hatchet"), ("club,", "bow,Bow,5,rare\nclub,")], &[Kept]),
            (&[("120", "13")], &[Replaced]),
            (&[("axe,Axe,120,common\n", "")], &[Replaced]),
        ],
    );
    check(table, (&[("club,Club,3,rare\n", "")], &["table weapons club: removed"]), &[]);
}

#[test]
fn an_edit_of_a_file_survives_edits_of_other_lines() {
    let file = |all: Replacements<'_>| {
        let text = "[sword]\nprice = 49\nstock = 1\n[shield]\nprice = 49";
        Folder::new().with("config/a.txt", replaced(text, all)).contents(false)
    };
    check(
        file,
        (&[("49\nstock", "19\nstock")], &["file config/a.txt: price = 49 → price = 19"]),
        &[
            (&[("stock = 1", "stock = 2")], &[Kept]),
            (&[("[sword]\n", "[bow]\nprice = 5\n[sword]\nlevel = 3\n")], &[Kept]),
            (&[("19", "29")], &[Replaced]),
            (&[("49", "18"), ("19", "49"), ("18", "19")], &[Reverted]),
        ],
    );
    check(
        file,
        (&[("stock = 1\n", "")], &["file config/a.txt: stock = 1 → (nothing)"]),
        &[
            (&[("[shield]", "[helmet]")], &[Kept]),
            (&[("[shield]", "stock = 2\n[shield]")], &[Replaced]),
        ],
    );
    check(
        file,
        (
            &[("]\nprice = 49\nstock", "]\nfree = yes\nprice = 49\nstock")],
            &["file config/a.txt: (nothing) → free = yes"],
        ),
        &[(&[("stock = 1", "stock = 2")], &[Kept]), (&[("yes", "no")], &[Replaced])],
    );
}

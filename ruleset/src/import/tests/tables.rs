//! Real-world loot tables, and constructs that cannot be imported.

use std::collections::BTreeMap;

use serde_json::Value;

use super::odds::{Document, Yield, by_table_id, by_trigger, first_difference};
use super::*;

/// A chest: two pools, ranges, an empty entry.
const CRYPT: &str = r#"{
  "type": "minecraft:chest",
  "pools": [
    {
      "rolls": {"type": "minecraft:uniform", "min": 2.0, "max": 5.0},
      "bonus_rolls": 0.0,
      "entries": [
        {"type": "minecraft:item", "name": "minecraft:gold_nugget", "weight": 20,
         "functions": [{"function": "minecraft:set_count", "count": {"type": "minecraft:uniform", "min": 1.0, "max": 8.0}}]},
        {"type": "minecraft:item", "name": "minecraft:iron_sword", "weight": 5},
        {"type": "minecraft:empty", "weight": 15}
      ]
    },
    {
      "rolls": {"type": "minecraft:binomial", "n": 3, "p": 0.125},
      "entries": [{"type": "minecraft:item", "name": "minecraft:diamond"}, {"type": "minecraft:item", "name": "mod:ruby", "weight": 3}]
    }
  ],
  "random_sequence": "minecraft:chests/crypt"
}"#;

/// A creature: a count that may be zero, a rare drop with conditions and a looting level.
const GHOUL: &str = r#"{
  "type": "minecraft:entity",
  "pools": [
    {"rolls": 1, "entries": [{"type": "minecraft:item", "name": "minecraft:bone", "functions": [
      {"function": "minecraft:set_count", "count": {"min": 0, "max": 2}, "add": false},
      {"function": "minecraft:looting_enchant", "count": {"min": 0, "max": 1}}]}]},
    {"rolls": 1,
     "conditions": [{"condition": "minecraft:killed_by_player"},
                    {"condition": "minecraft:random_chance_with_looting", "chance": 0.025, "looting_multiplier": 0.01}],
     "entries": [{"type": "minecraft:item", "name": "minecraft:ingot"}, {"type": "minecraft:item", "name": "minecraft:carrot", "weight": 2}]}
  ]
}"#;

/// Fishing: nested tables, a location condition and a chance with seven decimals.
const FISHING: &str = r#"{
  "type": "minecraft:fishing",
  "pools": [{"rolls": 1, "bonus_rolls": 0, "entries": [
    {"type": "minecraft:loot_table", "weight": 10, "quality": -2, "value": "minecraft:gameplay/fishing/junk"},
    {"type": "minecraft:loot_table", "weight": 5, "quality": 2, "value": "minecraft:gameplay/fishing/treasure",
     "conditions": [{"condition": "minecraft:entity_properties", "entity": "this", "predicate": {"in_open_water": true}}]},
    {"type": "minecraft:item", "weight": 85, "name": "minecraft:cod"}]}]
}"#;
const JUNK: &str = r#"{"pools": [{"rolls": {"min": 1, "max": 2}, "entries": [{"type": "alternatives", "children": [
    {"type": "item", "name": "lily", "conditions": [{"condition": "location_check", "predicate": {"biome": "swamp"}}]},
    {"type": "item", "name": "boot"}]},
  {"type": "item", "name": "string", "weight": 4}]}]}"#;
const TREASURE: &str = r#"{"pools": [
  {"rolls": 1, "entries": [{"type": "item", "name": "bow", "weight": 2}, {"type": "item", "name": "saddle"}]},
  {"rolls": 1, "conditions": [{"condition": "random_chance", "chance": 0.0666667}], "entries": [{"type": "item", "name": "shell"}]}]}"#;

fn import_realistic() -> Imported {
    import(&[
        ("minecraft:chests/crypt", CRYPT),
        ("minecraft:entities/ghoul", GHOUL),
        ("minecraft:gameplay/fishing", FISHING),
        ("minecraft:gameplay/fishing/junk", JUNK),
        ("minecraft:gameplay/fishing/treasure", TREASURE),
    ])
}

#[test]
fn realistic_tables_keep_their_odds() {
    let imported = import_realistic();
    let program = program(&imported);
    let parsed = |text| serde_json::from_str::<Value>(text).unwrap();
    let tables = BTreeMap::from([
        ("chests/crypt".to_owned(), parsed(CRYPT)),
        ("entities/ghoul".to_owned(), parsed(GHOUL)),
        ("gameplay/fishing".to_owned(), parsed(FISHING)),
        ("gameplay/fishing/junk".to_owned(), parsed(JUNK)),
        ("gameplay/fishing/treasure".to_owned(), parsed(TREASURE)),
    ]);
    let predicates = ["killed_by_player", "entity_properties", "location_check"];
    for bits in 0..8 {
        let answers = predicates.into_iter().enumerate();
        let world: BTreeMap<String, bool> =
            answers.map(|(at, name)| (name.to_owned(), bits >> at & 1 == 1)).collect();
        for looting in [0, 3, 255] {
            let document = Document { tables: &tables, world: &world, looting: looting as f64 };
            for id in tables.keys() {
                let trigger = id.replace('/', "_");
                let expected = document.table(id);
                let actual = by_trigger(&program, &trigger, &world, looting);
                assert_eq!(
                    first_difference(&actual, &expected),
                    None,
                    "{id}, {world:?}, looting {looting}"
                );
                // Direct rolls distinguish levels only up to 3.
                if looting <= 3 {
                    let actual = by_table_id(
                        &program,
                        &format!("minecraft:{id}"),
                        &trigger,
                        &world,
                        looting,
                    );
                    assert_eq!(
                        first_difference(&actual, &expected),
                        None,
                        "{id} by id, {world:?}, {looting}"
                    );
                }
            }
        }
    }
    // By hand: 2 to 5 rolls, half of them nuggets, 4.5 each; 3 tries of 1/8, 1 in 4 a diamond.
    let crypt = by_trigger(&program, "chests_crypt", &BTreeMap::new(), 0);
    let near = |a: f64, b: f64| (a - b).abs() < 1e-12;
    assert!(near(crypt["gold_nugget"].mean, 3.5 * 0.5 * 4.5), "{crypt:?}");
    assert!(near(crypt["diamond"].none, (1.0 - 0.125 * 0.25_f64).powi(3)), "{crypt:?}");
    let Yield { mean, none } = by_trigger(&program, "entities_ghoul", &BTreeMap::new(), 0)["bone"];
    assert!(near(mean, 1.0) && near(none, 1.0 / 3.0), "{mean} {none}");
}

#[test]
fn omissions_have_position_and_effect() {
    let imported = import_realistic();
    let omitted: Vec<String> = (imported.report.with(Fate::LeftOut))
        .map(|i| {
            format!("{}:{}:{} {} {}", i.path, i.line, i.column, i.pointer, i.effect.unwrap().word())
        })
        .collect();
    assert_eq!(
        omitted,
        [
            "fishing.json:4:63 /pools/0/entries/0/quality bonus",
            "fishing.json:5:62 /pools/0/entries/1/quality bonus",
            "ghoul.json:6:7 /pools/0/entries/0/functions/1 bonus",
            "crypt.json:19:22 /random_sequence nothing",
        ]
    );
}

#[test]
fn only_omissions_that_apply_to_every_player_change_the_odds() {
    for (pool, entry, changes_odds) in [
        (r#""name": "main", "__comment": ["a"], "bonus_rolls": 1"#, r#""quality": 2"#, false),
        (r#""bonus_rolls": 0"#, r#""weight": 0"#, false),
        (r#""bonus_rolls": 0"#, r#""functions": [{"function": "explosion_decay"}]"#, false),
        (r#""later": 1"#, r#""weight": 1"#, true),
        (r#""bonus_rolls": 0"#, r#""weight": 1.5"#, true),
        (r#""bonus_rolls": 0"#, r#""functions": [{"function": "reference", "name": "a"}]"#, true),
        (r#""bonus_rolls": 0"#, r#""functions": [{"function": "set_item", "item": "y"}]"#, true),
    ] {
        let entries = format!(r#"[{{"type": "item", "name": "x", {entry}}}, {{"type": "empty"}}]"#);
        let text = format!(r#"{{"pools": [{{"rolls": 1, {pool}, "entries": {entries}}}]}}"#);
        let imported = single(&text);
        assert!(!omitted(&imported).is_empty(), "{text}");
        assert_eq!(imported.report.changes_odds(), changes_odds, "{text}");
    }
}

fn single(text: &str) -> Imported {
    import(&[("minecraft:a", text)])
}

/// Returns the JSON pointers of the omitted values.
fn omitted(imported: &Imported) -> Vec<&str> {
    imported.report.with(Fate::LeftOut).map(|item| item.pointer.as_str()).collect()
}

#[test]
fn nothing_is_dropped_silently() {
    let pool = |rest: &str| format!(r#"{{"pools": [{{"rolls": 1, {rest}}}]}}"#);
    let entry = |rest: &str| {
        pool(&format!(
            r#""entries": [{{"type": "item", "name": "x", {rest}}}, {{"type": "empty"}}]"#
        ))
    };
    for (text, expected) in [
        ("[]".to_owned(), ""),
        (r#"{"recipe": 1}"#.to_owned(), ""),
        (r#"{"pools": [], "functions": [{"function": "x"}]}"#.to_owned(), "/functions/0"),
        (r#"{"pools": [{"rolls": {"type": "score", "score": "x"}, "entries": [{"type": "empty"}]}]}"#.to_owned(), "/pools/0"),
        (r#"{"pools": [{"entries": []}]}"#.to_owned(), "/pools/0"),
        (r#"{"pools": [{"rolls": 101, "entries": [{"type": "empty"}]}]}"#.to_owned(), "/pools/0"),
        (pool(r#""bonus_rolls": 1, "entries": [{"type": "empty"}]"#), "/pools/0/bonus_rolls"),
        (pool(r#""later": 1, "entries": [{"type": "empty"}]"#), "/pools/0/later"),
        (pool(r#""entries": [{"type": "empty"}, {"type": "slots"}]"#), "/pools/0/entries/1"),
        (pool(r#""entries": [{"type": "loot_table", "name": "elsewhere"}]"#), "/pools/0/entries/0/name"),
        (pool(r#""entries": [{"type": "tag", "name": "x", "expand": true}]"#), "/pools/0/entries/0/expand"),
        (entry(r#""quality": 2"#), "/pools/0/entries/0/quality"),
        (entry(r#""weight": 0"#), "/pools/0/entries/0/weight"),
        (entry(r#""weight": 1.5"#), "/pools/0/entries/0"),
        (entry(r#""weight": 2147483648"#), "/pools/0"),
        (entry(r#""weight": 9223372036854775808"#), "/pools/0/entries/0"),
        (entry(r#""functions": [{"function": "furnace_smelt"}]"#), "/pools/0/entries/0/functions/0"),
        (entry(r#""functions": [{"function": "set_count", "count": 1000001}]"#), "/pools/0/entries/0/functions/0"),
        (entry(r#""functions": [{"function": "set_count", "count": 1000000}, {"function": "set_count", "count": 1, "add": true}]"#), "/pools/0"),
        (entry(r#""functions": [{"function": "set_count", "count": 2, "conditions": [{"condition": "random_chance", "chance": 0.5}]}]"#), "/pools/0/entries/0/functions/0"),
        (entry(r#""modifier": "mine:double""#), "/pools/0/entries/0/modifier"),
        (pool(r#""entries": [{"type": "item", "name": "${ITEM}"}, {"type": "empty"}]"#), "/pools/0/entries/0"),
        (entry(r#""functions": [{"function": "set_count", "count": {"min": 1, "max": 2}}, {"function": "limit_count", "limit": 1}]"#), "/pools/0/entries/0/functions/1"),
        (entry(r#""conditions": [{"condition": "random_chance_with_looting", "chance": 0.5, "looting_multiplier": 0.1}]"#), "/pools/0/entries/0"),
        (entry(r#""conditions": [{"chance": 0.5}]"#), "/pools/0/entries/0/conditions/0"),
        (entry(r#""weight": 1, "weight": 2"#), "/pools/0/entries/0/weight"),
    ] {
        let imported = single(&text);
        program(&imported);
        assert!(omitted(&imported).contains(&expected), "{text}: {:#?}", imported.report.items);
    }
}

#[test]
fn report_mentions_the_level_limit() {
    let imported = single(GHOUL);
    let mut reasons = imported.report.items.iter().filter_map(|item| item.reason.as_deref());
    assert!(reasons.any(|reason| reason.contains("levels above 3 as 3")));
}

#[test]
fn count_functions_compose_as_in_the_game() {
    let with = |functions: &str| {
        let text = format!(
            r#"{{"functions": [{{"function": "set_count", "count": 1, "add": true}}],
            "pools": [{{"rolls": 1, "entries": [{{"type": "item", "name": "x", "functions": [{functions}]}}]}}]}}"#
        );
        let imported = single(&text);
        assert_eq!(omitted(&imported), [""; 0], "{text}");
        let yields = by_trigger(&program(&imported), "a", &BTreeMap::new(), 0);
        yields.get("x").copied().unwrap_or(Yield { mean: 0.0, none: 1.0 })
    };
    for (functions, mean, none) in [
        ("", 2.0, 0.0),
        (r#"{"function": "set_count", "count": {"min": 1.4, "max": 2.5}}"#, 3.0, 0.0),
        (r#"{"function": "limit_count", "limit": {"min": 4}}"#, 5.0, 0.0),
        (r#"{"function": "set_count", "count": -3}"#, 0.0, 1.0),
        (r#"{"function": "set_count", "count": {"min": -2, "max": 1}}"#, 3.0 / 4.0, 0.5),
    ] {
        assert_eq!(with(functions), Yield { mean, none }, "{functions}");
    }
}

#[test]
fn similar_item_ids_get_distinct_labels() {
    let text = r#"{"pools": [{"rolls": 1, "entries": [
        {"type": "item", "name": "mod:gold_pile"}, {"type": "item", "name": "mod_gold:pile"},
        {"type": "item", "name": "modgold_pile"}, {"type": "item", "name": "Nothing"},
        {"type": "tag", "name": "gold", "expand": false},
        {"type": "item", "name": "mod:gold_pile", "weight": 2}]}]}"#;
    let imported = single(text);
    let program = program(&imported);
    let entries: Vec<(&str, String, u32)> = (program.tables[0].entries.iter())
        .map(|entry| (entry.name.as_str(), format!("{:?}", entry.loot), entry.weight))
        .collect();
    let item = |name: &str| format!("Item({name:?})");
    assert_eq!(
        entries,
        [
            ("mod_gold_pile", item("mod:gold_pile"), 3),
            ("mod_gold_pile_2", item("mod_gold:pile"), 1),
            ("modgold_pile_3", item("minecraft:modgold_pile"), 1),
            ("nothing", item("minecraft:Nothing"), 1),
            ("tag_gold", item("#minecraft:gold"), 1),
        ]
    );
}

#[test]
fn reference_cycles_are_broken_and_reported() {
    let on = |name: &str| {
        format!(
            r#"{{"pools": [{{"rolls": 1, "entries": [{{"type": "item", "name": "x"}}, {{"type": "loot_table", "value": "{name}"}}]}}]}}"#
        )
    };
    let imported = import(&[
        ("minecraft:a", &on("b")),
        ("minecraft:b", &on("c")),
        ("minecraft:c", &on("a")),
        ("minecraft:d", &on("d")),
    ]);
    program(&imported);
    let omitted: Vec<String> = imported
        .report
        .with(Fate::LeftOut)
        .map(|item| format!("{}{}", item.path, item.pointer))
        .collect();
    assert_eq!(omitted, ["c.json/pools/0/entries/1/value", "d.json/pools/0/entries/1/value"]);
}

#[test]
fn rejected_table_is_omitted_with_the_compiler_error() {
    // Seventeen nested tables exceed the limit of 16.
    let chain = |length: usize| {
        let texts: Vec<(String, String)> = (0..length)
            .map(|at| (format!("minecraft:t{at}x"), format!(r#"{{"pools": [{{"rolls": 1, "entries": [{{"type": "loot_table", "value": "t{}x"}}, {{"type": "item", "name": "x"}}]}}]}}"#, at + 1)))
            .chain([("minecraft:last".to_owned(), r#"{"pools": [{"rolls": 1, "entries": [{"type": "item", "name": "y"}]}]}"#.to_owned())])
            .collect();
        let files: Vec<(&str, String)> = (texts.iter())
            .map(|(id, text)| (id.as_str(), text.replace(&format!("t{length}x"), "last")))
            .collect();
        let files: Vec<(&str, &str)> =
            files.iter().map(|(id, text)| (*id, text.as_str())).collect();
        import(&files)
    };
    assert_eq!(omitted(&chain(15)), [""; 0]);
    let imported = chain(16);
    program(&imported);
    let reason = imported.report.with(Fate::LeftOut).next().unwrap().reason.clone().unwrap();
    assert!(reason.contains("nested deeper than 16"), "{reason}");
}

#[test]
fn many_entries_and_conditions_are_bounded() {
    let entries = |count: usize, rest: &str| {
        let all: Vec<String> = (0..count)
            .map(|at| {
                format!(
                    r#"{{"type": "item", "name": "i{at}x", "weight": {}{}}}"#,
                    at + 1,
                    rest.replace("N", &at.to_string())
                )
            })
            .collect();
        single(&format!(r#"{{"pools": [{{"rolls": 1, "entries": [{}]}}]}}"#, all.join(",")))
    };
    // Entries beyond the limit move to nested tables, with the same odds.
    for count in [64, 65, 200] {
        let imported = entries(count, "");
        assert_eq!(omitted(&imported), [""; 0]);
        let yields = by_trigger(&program(&imported), "a", &BTreeMap::new(), 0);
        let sum = (count * (count + 1) / 2) as f64;
        assert_eq!(yields.len(), count);
        assert!((yields["i9x"].mean - 10.0 / sum).abs() < 1e-12);
    }
    let random = r#", "conditions": [{"condition": "random_chance", "chance": 0.5}]"#;
    assert_eq!(omitted(&entries(ATOM_COUNT_MAX, random)), [""; 0]);
    assert_eq!(omitted(&entries(ATOM_COUNT_MAX + 1, random)), ["/pools/0"]);
    let external = r#", "conditions": [{"condition": "askN"}]"#;
    assert_eq!(omitted(&entries(CASE_COUNT_MAX, external)), [""; 0]);
    assert_eq!(omitted(&entries(CASE_COUNT_MAX + 1, external)), ["/pools/0"]);
}

#[test]
fn unreadable_documents_are_all_reported() {
    let input = |id: &str, text: &str| Input {
        path: format!("{id}.json"),
        id: format!("minecraft:{id}"),
        text: text.to_owned(),
    };
    let error = loot_tables(
        &[input("a", "{\n  \"pools\": [\n}"), input("b", "nope"), input("c", "{}")],
        &target(),
        &[],
    );
    assert_eq!(
        error.unwrap_err().to_string(),
        "a.json:3:1: expected a value, found `}`\nb.json:1:1: `nope` is not a JSON value"
    );
    let padded = |length: usize| {
        loot_tables(&[input("a", &format!("{{}}{}", " ".repeat(length - 2)))], &target(), &[])
    };
    assert!(padded(DOCUMENT_BYTES_MAX).is_ok());
    assert!(padded(DOCUMENT_BYTES_MAX + 1).unwrap_err().to_string().contains("limit 1048576"));
    let many = |count: usize| {
        let all: Vec<Input> = (0..count).map(|at| input(&at.to_string(), "{}")).collect();
        loot_tables(&all, &target(), &[])
    };
    assert!(many(DOCUMENT_COUNT_MAX).is_ok());
    assert_eq!(
        many(DOCUMENT_COUNT_MAX + 1),
        Err(ImportError::TooMany { actual: DOCUMENT_COUNT_MAX + 1 })
    );
    let big: Vec<Input> = (0..65).map(|at| input(&at.to_string(), &" ".repeat(1 << 20))).collect();
    assert!(matches!(loot_tables(&big, &target(), &[]), Err(ImportError::TooLarge { .. })));
    let twice = loot_tables(&[input("a", "{}"), input("a", "{}")], &target(), &[]);
    assert!(matches!(twice, Err(ImportError::Twice { .. })));
    for (ruleset, context) in [("Bad", "a@1"), ("a", "a"), ("a", "a@x"), ("a", "A@1"), ("", "a@1")]
    {
        let target = Target { ruleset: ruleset.to_owned(), context: context.to_owned() };
        assert!(
            matches!(loot_tables(&[], &target, &[]), Err(ImportError::Name { .. })),
            "{ruleset} {context}"
        );
    }
}

#[test]
fn the_same_documents_give_the_same_files_in_any_order() {
    let one = import_realistic();
    let mut inputs: Vec<(&str, &str)> = vec![
        ("minecraft:gameplay/fishing/treasure", TREASURE),
        ("minecraft:gameplay/fishing/junk", JUNK),
        ("minecraft:gameplay/fishing", FISHING),
        ("minecraft:entities/ghoul", GHOUL),
        ("minecraft:chests/crypt", CRYPT),
    ];
    assert_eq!(import(&inputs), one);
    inputs.rotate_left(2);
    assert_eq!(import(&inputs), one);
}

#[test]
fn references_resolve_by_unique_suffix() {
    let on = |name: &str| {
        format!(
            r#"{{"pools": [{{"rolls": 1, "entries": [{{"type": "loot_table", "value": "{name}"}}]}}]}}"#
        )
    };
    let fate = |name: &str, ids: &[&str]| {
        let from = on(name);
        let table_json = r#"{"pools": [{"rolls": 1, "entries": [{"type": "item", "name": "x"}]}]}"#;
        let mut files: Vec<(&str, &str)> = ids.iter().map(|id| (*id, table_json)).collect();
        files.push(("minecraft:from", &from));
        let imported = import(&files);
        program(&imported);
        let mut items = imported.report.items.into_iter();
        items
            .find(|item| item.path == "from.json" && item.pointer.ends_with("/value"))
            .unwrap()
            .fate
    };
    assert_eq!(fate("junk", &["minecraft:junk"]), Fate::Carried);
    assert_eq!(fate("minecraft:junk", &["minecraft:junk", "hunt:junk"]), Fate::Carried);
    assert_eq!(fate("minecraft:fishing/junk", &["minecraft:junk"]), Fate::Adapted);
    assert_eq!(fate("hunt:junk", &["minecraft:fishing/junk"]), Fate::Adapted);
    assert_eq!(fate("junk", &["minecraft:a/junk", "minecraft:b/junk"]), Fate::LeftOut);
    assert_eq!(fate("junk", &["minecraft:bigjunk"]), Fate::LeftOut);
}

#[test]
fn count_functions_apply_to_nested_tables() {
    let inner = r#"{"pools": [
        {"rolls": 2, "entries": [{"type": "item", "name": "pearl", "functions": [{"function": "set_count", "count": 9}]}]},
        {"rolls": 1, "entries": [{"type": "loot_table", "value": "deep"}]}]}"#;
    let deep = r#"{"pools": [{"rolls": 1, "entries": [{"type": "item", "name": "coral"}, {"type": "empty"}]}]}"#;
    let count = r#""functions": [{"function": "set_count", "count": {"min": 4, "max": 6}}]"#;
    let entries = r#""entries": [
        {"type": "loot_table", "value": "inner"}, {"type": "tag", "name": "shells", "expand": false},
        {"type": "loot_table", "value": {"pools": [{"rolls": 1, "entries": [{"type": "item", "name": "kelp"}]}]}}]"#;
    for text in [
        format!(r#"{{"pools": [{{"rolls": 1, {count}, {entries}}}]}}"#),
        format!(r#"{{{count}, "pools": [{{"rolls": 1, {entries}}}]}}"#),
    ] {
        let imported = import(&[
            ("minecraft:reef", &text),
            ("minecraft:inner", inner),
            ("minecraft:deep", deep),
        ]);
        assert_eq!(omitted(&imported), [""; 0], "{text}");
        let program = program(&imported);
        let items = |trigger: &str, item: &str| {
            by_trigger(&program, trigger, &BTreeMap::new(), 0)
                .get(item)
                .map_or(0.0, |stats| stats.mean)
        };
        for (item, expected) in [
            ("pearl", 10.0 / 3.0),
            ("coral", 2.5 / 3.0),
            ("#minecraft:shells", 5.0 / 3.0),
            ("kelp", 5.0 / 3.0),
        ] {
            let found = items("reef", item);
            assert!((found - expected).abs() < 1e-9, "{item}: {found} instead of {expected}");
        }
        // The referenced table itself is unchanged.
        assert!((items("inner", "pearl") - 18.0).abs() < 1e-9);
    }
}

#[test]
fn imports_bonus_trials_and_conditional_counts() {
    let bonus = r#"{"function": "apply_bonus", "enchantment": "fortune", "formula": "binomial_with_bonus_count",
        "parameters": {"extra": 3, "probability": 0.5}}"#;
    let grown = |age: u8, count: u8| {
        format!(
            r#"{{"function": "set_count", "count": {count}, "conditions": [{{"condition": "block_state_property", "age": {age}}}]}}"#
        )
    };
    let text = format!(
        r#"{{"pools": [
        {{"rolls": 1, "entries": [{{"type": "item", "name": "seed", "functions": [{bonus}]}}]}},
        {{"rolls": 1, "entries": [{{"type": "item", "name": "berry", "functions": [{}, {}]}}]}}]}}"#,
        grown(2, 2),
        grown(3, 5)
    );
    let imported = single(&text);
    assert_eq!(omitted(&imported), ["/pools/0/entries/0/functions/0/enchantment"]);
    let program = program(&imported);
    for (one, other, berries) in
        [(false, false, 1.0), (true, false, 2.0), (false, true, 5.0), (true, true, 5.0)]
    {
        let world = BTreeMap::from([
            ("block_state_property".to_owned(), one),
            ("block_state_property_2".to_owned(), other),
        ]);
        let yields = by_trigger(&program, "a", &world, 0);
        assert_eq!(yields["seed"], Yield { mean: 2.5, none: 0.0 });
        assert_eq!(yields["berry"].mean, berries, "{one} {other}");
        assert_eq!(
            first_difference(&by_table_id(&program, "minecraft:a", "a", &world, 0), &yields),
            None
        );
    }
}

#[test]
fn large_imports_generate_ids_without_rules() {
    let plain = |at: usize| {
        format!(
            r#"{{"type": "block", "pools": [{{"rolls": 1, "entries": [{{"type": "item", "name": "stone_{at}"}}]}}]}}"#
        )
    };
    let conditional = r#"{"pools": [{"rolls": 1, "conditions": [{"condition": "killed_by_player"}], "entries": [{"type": "item", "name": "beef"}]}]}"#;
    let mut texts: Vec<(String, String)> = (0..TRIGGERED_COUNT_MAX)
        .map(|at| (format!("isles:blocks/{}/stone_{at}", at / 100), plain(at)))
        .collect();
    texts.push(("isles:entities/cow".to_owned(), conditional.to_owned()));
    texts.push(("isles:entities/pig".to_owned(), conditional.to_owned()));
    texts.push(("isles:empty".to_owned(), r#"{"type": "empty"}"#.to_owned()));
    let files: Vec<(&str, &str)> =
        texts.iter().map(|(id, text)| (id.as_str(), text.as_str())).collect();
    let imported = import(&files);
    let program = program(&imported);
    let ids: std::collections::BTreeSet<&str> =
        program.tables.iter().filter_map(|table| table.id.as_deref()).collect();
    assert_eq!(ids, files.iter().map(|(id, _)| *id).collect());
    let triggers: Vec<&str> =
        program.triggers.iter().map(|trigger| trigger.name.as_str()).collect();
    assert_eq!((triggers, program.fragments.len()), (vec!["killed_by_player"], 1));
    assert!(imported.files.len() < 50, "{}", imported.files.len());
    let world = BTreeMap::from([("killed_by_player".to_owned(), true)]);
    let yields = by_table_id(&program, "isles:entities/pig", "killed_by_player", &world, 0);
    assert_eq!(yields["beef"], Yield { mean: 1.0, none: 0.0 });
}

#[test]
fn existing_rule_set_keeps_its_names_and_header() {
    let source = |name: &str, text: &str| Source { name: name.to_owned(), text: text.to_owned() };
    let head = "ruleset \"hunt\" {\n  dialect = 1\n  context = \"hunt@1\"\n}\n\n";
    let existing = format!("{head}loot_table \"a\" {{\n  entry \"x\" {{ weight = 1 }}\n}}\n");
    let found = [source("a.rules.hcl", &existing)];
    let table_json = r#"{"pools": [{"rolls": 1, "entries": [{"type": "item", "name": "x"}]}]}"#;
    let input = Input { path: "a.json".into(), id: "minecraft:a".into(), text: table_json.into() };
    let hunt = Target { ruleset: "hunt".to_owned(), context: "hunt@1".to_owned() };
    let run = |found: &[Source], target: &Target| {
        loot_tables(std::slice::from_ref(&input), target, found)
    };
    let first = run(&found, &hunt).unwrap();
    let names: Vec<&str> = first.files.iter().map(|file| file.name.as_str()).collect();
    assert_eq!(names, ["a_2.rules.hcl"]);
    let all: Vec<Source> = found.iter().chain(&first.files).cloned().collect();
    assert!(check(&all).program.is_some(), "{:#?}", check(&all).diagnostics);
    // A second import replaces the output of the first.
    assert_eq!(run(&all, &hunt).unwrap(), first);
    assert!(matches!(run(&found, &target()), Err(ImportError::OtherRuleset { .. })));
    let broken = [source("a.rules.hcl", &format!("{existing}rule \"r\" {{ on = gone }}\n"))];
    let error = run(&broken, &hunt).unwrap_err();
    assert!(matches!(&error, ImportError::Beside { file, .. } if file == "a.rules.hcl"), "{error}");
}

#[test]
fn fully_omitted_document_is_reported_first() {
    let lost = r#"{"pools": [{"rolls": 1, "entries": [{"type": "zenith:portal"}]}]}"#;
    let cosmetic = r#"{"pools": [{"rolls": 1, "entries": [{"type": "item", "name": "sword", "functions": [{"function": "enchant_randomly"}]}]}]}"#;
    let imported = import(&[("minecraft:attic", cosmetic), ("minecraft:vault", lost)]);
    program(&imported);
    assert_eq!(imported.report.missing, ["vault.json"]);
    let order: Vec<&str> =
        imported.report.with(Fate::LeftOut).map(|item| item.path.as_str()).collect();
    assert_eq!(order, ["vault.json", "attic.json"]);
}

//! Imports typical drop lists and settings using the suggested mapping.

use super::*;

fn file(path: &str, text: &str) -> Input {
    Input { path: path.to_owned(), id: String::new(), text: text.to_owned() }
}

fn import_mapped(path: &str, text: &str, mapping: &str) -> Result<Imported, ImportError> {
    values(&file(path, text), &file("map.yaml", mapping), &target(), &[])
}

#[track_caller]
fn check_suggested(path: &str, text: &str, expected: &str, omitted: &[&str]) -> Imported {
    let mapping = suggest(&file(path, text)).unwrap();
    let imported =
        import_mapped(path, text, &mapping).unwrap_or_else(|error| panic!("{error}\n{mapping}"));
    assert_eq!(means(&program(&imported)), expected, "{mapping}");
    assert_eq!(omissions(&imported), omitted, "{mapping}");
    imported
}

#[test]
fn every_format_gives_the_same_table_with_or_without_its_extension() {
    for (extension, text) in [
        (
            "json",
            r#"[{"item": "tin", "weight": 9, "min": 0, "max": 4}, {"item": "opal", "weight": 1}]"#,
        ),
        (
            "json",
            r#"{"Drops": [{"Item": {"Id": "tin", "Qty": [0, 4]}, "Weight": 9}, {"Item": {"Id": "opal"}, "Weight": 1}]}"#,
        ),
        ("yaml", "drops:\n- {name: tin, chance: 90, amount: 0-4}\n- {name: opal, chance: 10}"),
        ("yaml", "loot:\n  tin: {weight: 4.5, count: {min: 0, max: 4}}\n  opal: {weight: 0.5}"),
        (
            "toml",
            "[[drops]]\nitem = 'tin'\nweight = 9\ncount = 2\n[[drops]]\nitem = 'opal'\nweight = 1",
        ),
        (
            "xml",
            "<loot><drop item='tin' weight='9' minCount='1' maxCount='3'/><drop item='opal' weight='1'/></loot>",
        ),
        (
            "xml",
            "<?xml version='1.0'?>\n<loot><item weight='9' count='2'>tin</item><item weight='1'>opal</item></loot>",
        ),
    ] {
        for extension in [extension, "conf"] {
            check_suggested(&format!("chest.{extension}"), text, "chest: opal 0.1, tin 1.8", &[]);
        }
    }
}

#[test]
fn each_monster_gets_its_own_table() {
    for text in [
        "Волк: [{item: a, chance: 1/128}, {item: b, chance: always}]\n龙: [{item: a, chance: 50%}]",
        "Волк: {drops: {a: 1 in 128, b: 1/1}}\n龙: {drops: {a: 1/2}}",
        "- {mob: Волк, item: a, rate: 0.0078125}\n- {mob: 龙, item: a, rate: 0.5}\n- {mob: Волк, item: b, rate: 1}",
        "<npcs><npc name='Волк'><drop id='a' rarity='1/128'/><drop id='b' rarity='Always'/></npc>\
         <npc name='龙'><drop id='a' rarity='1/2'/></npc></npcs>",
    ] {
        check_suggested("game.yaml", text, "Волк: a 0.0078125, b 1; 龙: a 0.5", &[]);
    }
}

#[test]
fn rathena_database_needs_no_edits() {
    let text = "
Header: {Type: MOB_DB, Version: 3}
Body:
  - {Id: 1, AegisName: BLOB, Ai: 02, Drops: [{Item: a, Rate: 9000}, {Item: b, Rate: 1, StealProtected: true}]}
  - {Id: 2, AegisName: STONE, Modes: {Aggressive: true}}
  - Id: 3
    AegisName: BLOB_
    Ai: 19
    Drops: [{Item: a, Rate: 10000, RandomOptionGroup: X}]
    MvpDrops: [{Item: c, Rate: 6000}, {Item: d, Rate: 5000}, {Item: e, Rate: 1}]
Footer: {Imports: [{Path: more.yml}]}
";
    // Real databases exceed the limit of other documents.
    let text = "# comment\n".repeat(DOCUMENT_BYTES_MAX / 10) + text;
    let imported = check_suggested(
        "mob_db.yml",
        &text,
        "BLOB: a 0.9, b 0.0001; BLOB_: a 1; BLOB_:MvpDrops: c 0.6, d 0.2, e 0.00002",
        &[
            "odds /Footer",
            "item /Body/2/Drops/0/RandomOptionGroup",
            "nothing /Header",
            "nothing /Body/0/Drops/1/StealProtected",
        ],
    );
    let data = imported.files.iter().find(|file| file.name == "mob_db.data.yaml").unwrap();
    assert_eq!(
        data.text.lines().nth(1),
        Some(r#"- {"Id": 2, "AegisName": "STONE", "Modes.Aggressive": true}"#)
    );
}

#[test]
fn an_unknown_unit_must_be_stated() {
    let text = "drops: [{item: a, rate: 70}, {item: b, rate: 5}]";
    let mapping = suggest(&file("bat.yaml", text)).unwrap();
    assert!(
        import_mapped("bat.yaml", text, &mapping).unwrap_err().to_string().contains("set `per`")
    );
    let with = |per| import_mapped("bat.yaml", text, &mapping.replace("\"?\"", per)).unwrap();
    assert_eq!(means(&program(&with("10000"))), "bat: a 0.007, b 0.0005");
    assert_eq!(omissions(&with("10")), ["odds /drops/0"]);
}

#[test]
fn fields_that_affect_odds_are_applied_or_reported() {
    let list = "drops: [{item: a, weight: 3}, {item: b, weight: 1}]";
    for (text, expected, omitted) in [
        (format!("rolls: 1-3\n{list}"), "x: a 1.5, b 0.5", &[][..]),
        (format!("rolls: 2\nunique: true\n{list}"), "x: a 1, b 1", &[]),
        (format!("chance: 0.5\n{list}"), "x: a 0.75, b 0.25", &["odds /chance"]),
        (list.replace("item: b", "item: null"), "x: a 0.75", &[]),
        (list.replace("item: b", "table: b"), "x: a 0.75", &["odds /drops/1"]),
        (
            list.replace("item: b", "item: b, night: true"),
            "x: a 0.75, b 0.25",
            &["odds /drops/1/night"],
        ),
        (
            "drops: [{item: a, chance: 0.3333333333333333}]".to_owned(),
            "x: a 0.333333333",
            &["nothing /drops/0/chance"],
        ),
        (
            "drops: [{item: a, chance: 0.0000000014}]".to_owned(),
            "x: a 0.000000001",
            &["odds /drops/0/chance"],
        ),
        (
            format!("[{{id: m, {list}}}, {{id: m, {list}}}]"),
            "m: a 0.75, b 0.25; m_2: a 0.75, b 0.25",
            &["odds /1/id"],
        ),
    ] {
        check_suggested("x.yaml", &text, expected, omitted);
    }
    let ignored =
        import_mapped("x.yaml", list, "map: [{path: drops.*.item, ignore: names}]").unwrap();
    assert!(omissions(&ignored).contains(&"odds /drops/0/item".to_owned()));
}

#[test]
fn non_loot_values_become_parameters_and_data() {
    let text = r#"
loot:
  crypt: {time_crystal: 3, dragon_scale: 1}
  event: {goldMultiplier: 2, despawn_seconds: 300}
drop_multipliers: {weekend: 2, vip: 1.5}
drop_rates: {common: 2, rare: 1}
xp_table: [10, 20]
drop_cooldown: 5m
motd: "Hi \"${player}\"\n"
items: [{name: sword, weight: 3.5}, {name: sword, weight: 4}]
"#;
    let imported =
        check_suggested("game.yaml", text, "crypt: dragon_scale 0.25, time_crystal 0.75", &[]);
    assert_eq!(imported.report.param_count, 9);
    let rules: String = imported.files.iter().map(|file| file.text.as_str()).collect();
    for part in ["= duration", "= list(int)", r#""Hi \"$${player}\"\n""#, "data_table \"items\""] {
        assert!(rules.contains(part), "{part}: {rules}");
    }
}

#[test]
fn other_formats_are_not_read_as_yaml() {
    for text in [
        "// Note: percent\nexp_rate: 150 // doubled\n",
        "; rates\n[exp]\nrate = 150 # checked\n",
        "<exp rate='150'/>",
    ] {
        let program = program(&check_suggested("server.conf", text, "", &[]));
        let params: Vec<_> =
            program.params.iter().map(|param| (param.name.as_str(), param.value)).collect();
        assert_eq!(params, [("exp_rate", 150)], "{text}");
    }
    for text in
        ["server {\n  listen 80;\n}\n", "exp: {\n  rate = 150\n}\n", "Item,Weight\na,1\n", "{}"]
    {
        let error = suggest(&file("server.conf", text)).unwrap_err();
        assert!(error.reason.contains("cairn init --files"), "{error}");
    }
}

#[test]
fn a_second_import_replaces_its_tables_or_fails() {
    let text = "[{item: a, weight: 1}]";
    let first = check_suggested("db/x.yaml", text, "x: a 1", &[]);
    let mapping = file("map.yaml", "map: [{path: /, drops: x, item: item, weight: weight}]");
    let again = |path: &str| values(&file(path, text), &mapping, &target(), &first.files);
    for path in ["./db/x.yaml", "db\\x.yaml"] {
        assert_eq!(again(path).unwrap().files[0].name, "loot.rules.hcl");
    }
    assert!(
        again("/srv/db/x.yaml").unwrap_err().to_string().contains("already has a loot table `x`")
    );
}

#[test]
fn an_omission_changes_the_odds_only_where_it_is_part_of_the_loot() {
    let mapping = "map:
  - {path: loot.*.old, ignore: retired}
  - {path: loot.*.*, weight: '{1}.{2}'}
  - {path: records.*.weight, weight: 'records.{1}'}
  - {path: boss.drops, drops: boss, item: item, weight: weight}
  - {path: set.*, param: '{1}', type: int, range: [0, 9]}
";
    for (text, expected) in [
        ("loot: {a: {gold: 9_900, crown: 100}}", "odds /loot/a/gold"),
        ("loot: {a: {gold: {n: 9900}}, b: {crown: 1}}", "odds /loot/a/gold/n"),
        ("loot: {a: {old: 5, crown: 1}}", "odds /loot/a/old"),
        ("loot: {a: {gold: 5}, a: {crown: 1}}", "odds /loot/a"),
        ("loot: {a: {gold: 0, crown: 1}}", "nothing /loot/a/gold"),
        ("loot: {a: {gold: 1}}\nport: 80", "nothing /port"),
        ("records: {a: {weight: 1}, b: {count: 2}}", "odds /records/b/count"),
        ("records: {a: {weight: 1, note: rare}}", "nothing /records/a/note"),
        ("boss: {rolls: 2, drops: [{item: a, weight: 1}]}", "odds /boss/rolls"),
        ("boss: {hp: 2, drops: [{item: a, weight: 1}]}", "nothing /boss/hp"),
        ("boss: {drops: [{item: a, weight: 1, night: true}]}", "odds /boss/drops/0/night"),
        ("set: {slots: 1_000}", "nothing /set/slots"),
        ("set: {drop_rate: 1_000}", "odds /set/drop_rate"),
    ] {
        let mut found = omissions(&import_mapped("x.yaml", text, mapping).unwrap());
        found.retain(|line| !line.contains(" /map/"));
        assert_eq!(found, [expected], "{text}");
    }
}

#[test]
fn a_data_column_that_would_be_misread_stays_text() {
    let text = "shop: [{id: a, off: 5}, {id: b, off: 25%}, {id: c, off: 30}]";
    let imported = import_mapped("x.yaml", text, "map: [{path: shop, data: shop}]").unwrap();
    assert!(imported.files.iter().any(|file| file.text.contains("\"off\" { type = text }")));
}

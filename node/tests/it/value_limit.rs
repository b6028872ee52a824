//! `cairn plan --max-value-change`, through the real binary.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use cairn_harness::files::{copy, folder};
use cairn_ruleset::value::{decimal_text, duration_text, parse_decimal, parse_duration};
use serde_json::Value;

use crate::{EXAMPLE, cairn};

const LIMIT: &str = "plan old new --max-value-change 3x";

/// Multiplies a literal by some tenths. A whole number is rounded down.
fn scaled(literal: &str, tenths: i64) -> String {
    match literal.strip_prefix('"') {
        Some(text) => format!(
            "\"{}\"",
            duration_text(parse_duration(text.trim_end_matches('"')).unwrap() * tenths / 10)
        ),
        None if literal.contains('.') => {
            decimal_text(parse_decimal(literal).unwrap() * tenths / 10)
        }
        None => (literal.parse::<i64>().unwrap() * tenths / 10).to_string(),
    }
}

/// Copies the example with ten times its ranges, and scales every default and 100 prices. Returns what has changed.
fn example(to: &Path, tenths: i64) -> BTreeSet<String> {
    copy(EXAMPLE, to);
    let mut changed = BTreeSet::new();
    let folders =
        ["", "zones", "loot"].into_iter().flat_map(|name| fs::read_dir(to.join(name)).unwrap());
    for path in folders
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.to_string_lossy().ends_with(".rules.hcl"))
    {
        let (mut text, mut param) = (String::new(), "");
        for line in fs::read_to_string(&path).unwrap().lines() {
            param =
                line.strip_prefix("param \"").map_or(param, |rest| rest.split('"').next().unwrap());
            let (key, value) = line.split_once(" = ").unwrap_or_default();
            text += &match key.trim() {
                "default" => {
                    changed.extend(
                        (scaled(value, tenths) != scaled(value, 10))
                            .then(|| format!("param {param}")),
                    );
                    format!("{key} = {}\n", scaled(value, tenths))
                }
                "range" => {
                    let (low, high) = value.trim_end_matches(']').split_once(", ").unwrap();
                    let low = scaled(&low[1..], if low.contains('-') { 100 } else { 10 });
                    format!("{key} = [{low}, {}]\n", scaled(high, 100))
                }
                // A wider range must not make a probability exceed 1.
                _ => match line.split_once(" chance(") {
                    Some((start, rest)) => {
                        format!("{start} chance(clamp({}\n", rest.replacen(')', ", 0.0, 1.0))", 1))
                    }
                    None => format!("{line}\n"),
                },
            };
        }
        fs::write(path, text).unwrap();
    }
    let items = fs::read_to_string(to.join("items.csv")).unwrap();
    let mut rows = Vec::from_iter(items.lines().map(str::to_owned));
    let mut priced = Vec::from_iter(rows.iter_mut().skip(1).filter(|row| !row.ends_with(',')));
    priced.sort_by_key(|row| cairn_ruleset::rng::name_hash(row));
    for row in &mut priced[..100] {
        let (rest, price) = row.rsplit_once(',').unwrap();
        changed.insert(format!("items[{}].price", rest.split(',').next().unwrap()));
        **row = format!("{rest},{}", scaled(price, tenths));
    }
    fs::write(to.join("items.csv"), rows.join("\n")).unwrap();
    changed
}

#[test]
fn every_tenfold_typo_in_the_example_is_named_and_a_rise_by_a_tenth_passes() {
    let home = tempfile::tempdir().unwrap();
    let cli = cairn().dir(home.path());
    example(&home.path().join("old"), 10);
    let typos = example(&home.path().join("new"), 100);
    let plan: Value = serde_json::from_str(&cli.exits(3, &format!("{LIMIT} -o json"))).unwrap();
    let named = plan["values_over_limit"]
        .as_array()
        .unwrap_or_else(|| panic!("{plan}"))
        .iter()
        .map(|one| one["what"].as_str().unwrap());
    let named = Vec::from_iter(named.map(|what| what.replace('"', "") + " "));
    let missed =
        typos.iter().filter(|typo| !named.iter().any(|what| what.starts_with(&format!("{typo} "))));
    assert_eq!((Vec::from_iter(missed), typos.len() > 180), (Vec::new(), true));

    example(&home.path().join("raised"), 11);
    cli.ok("plan old raised --max-value-change 3x");
}

#[test]
fn only_paired_numbers_have_a_factor_and_an_intended_change_can_be_allowed() {
    let rules = |list: &str, start: &str| {
        format!(
            r#"ruleset "hunt" {{
                 dialect = 1
                 context = "hunt@1"
               }}
               param "ladder" {{
                 type    = list(int)
                 default = [{list}]
               }}
               param "start" {{
                 type    = instant
                 default = "{start}-01-01T00:00:00Z"
               }}
               data_table "items" {{
                 from = "items.csv"
                 key  = "id"
                 column "id" {{ type = int }}
                 column "next" {{
                   type       = int
                   references = data.items
                 }}
                 column "price" {{
                   type     = int
                   optional = true
                 }}
               }}
            "#
        )
    };
    let home = folder(&[
        ("old/a.rules.hcl", &rules("10, 100, 1000", "1971")),
        ("old/items.csv", "id,next,price\n1,1,\n2,1,5\n90,1,5\n"),
        ("new/a.rules.hcl", &rules("1, 10, 100, 1000", "2050")),
        ("new/items.csv", "id,next,price\n1,90,900\n3,1,5000\n90,1,15\n"),
    ]);
    let cli = cairn().dir(home.path());
    let plan: Value = serde_json::from_str(&cli.ok(&format!("{LIMIT} -o json"))).unwrap();
    let gaps = plan["not_examined"].to_string();
    assert!(
        ["param ladder", "param start", "data_table items"].iter().all(|name| gaps.contains(name)),
        "{gaps}"
    );

    fs::write(home.path().join("new/a.rules.hcl"), rules("10, -100, 1000", "1971")).unwrap();
    fs::write(home.path().join("new/items.csv"), "id,next,price\n1,1,\n2,1,0\n90,1,5\n").unwrap();
    let said = cli.run(LIMIT).exits(3).stderr;
    let flags = "--allow-value-change items.price --allow-value-change ladder";
    assert!(said.contains("param ladder, item 2: 100 → -100") && said.contains(flags), "{said}");
    cli.exits(3, &format!("{LIMIT} --allow-value-change ladder"));
    cli.ok(&format!("{LIMIT} {flags}"));
    cli.exits(2, &format!("plan old new {flags}"));
}

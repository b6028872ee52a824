//! Checks plans against the reads of a game: whatever differs between two random versions is in the plan.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::AT;
use super::content::{Folder, compared};
use crate::image::Image;
use crate::plan::{Comparison, Extent};
use crate::scope::Scope;
use crate::targeting::Query;

/// Each `<a|b>` is a choice, `;` is a line break, and `WHEN` is [`CONDITIONS`].
const SOURCES: &str = r#"
ruleset "shop" {;dialect = 1;context = "shop@1";}
enum "mode" { values = <["easy", "hard"]|["hard", "easy"]> }
audience "early" { <share = 0.3|share = 0.7|players = [1, 2]|players = [2, 3]> }
experiment "gift" {;share = <0.5|1.0>;arms = { <a = 1, b = 1|a = 3, b = 1|b = 1, a = 1> };}
timer "night" {
  <every = "12h"|cron = "0 20 * * *";zone = "UTC"|cron = "0 20 * * *";zone = "Asia/Tokyo"|cron = "0 20 * * WED";zone = "UTC">
  duration = "<2h|8h>"
  <|jitter = "3h">
  <|except = ["2026-12-02"]|until = "2026-12-03 00:00">
}
param "gold" {;type = int;range = [0, 999];default = <120|900>;override {;WHEN;value = <1|2>;};override {;zone = "us";value = <3|4>;};}
param "rate" {;type = decimal;range = [0.0, 9.0];default = <1.0|1.000001>;override {;WHEN;value = <2.0|3.0>;};}
param "level" {;type = mode;default = "<easy|hard>";override {;WHEN;value = "<easy|hard>";};}
param "motd" {;type = text;default = "<Hi|Hi |hi>";override {;WHEN;value = "<a|b>";};}
param "<gifts|prizes>" {;type = list(int);default = [<1, 2|2, 1|>];override {;WHEN;value = [<3|3, 3>];};}
loot_table "chest" {
  entry "coin" { weight = <1|2|1000000|1000001> }
  entry "<gem|crown>" {;weight = <1|2>;count = <1|[1, 3]>;<|item = "ruby">;}
  <|entry "key" { weight = 2 }|entry "key" { chance = 1 / 3 }|entry "key" { guaranteed = true }>
}
data_table "weapons" {
  from = "weapons.csv";key = "id"
  column "id" { type = symbol };column "damage" { type = int };column "price" {;type = int;optional = true;}
  column "mode" { type = mode }
}
---id,<damage,price|price,damage>,mode
axe,<12|14>,<40|400>,<easy|hard>
<bow|club>,<9|30>,<9|30>,easy"#;

const CONDITIONS: &str = r#"<zone = "eu"|shard = "one"|zone = "eu";shard = "one"|audience = early|arm = gift.a|during = night|from = "2026-12-02T00:00:00Z"|from = "2026-12-02T00:00:01Z"|until = "2026-12-02T00:00:00Z">"#;

/// More than [`SOURCES`] has.
const CHOICES_COUNT: usize = 40;

fn version(choices: &[u8]) -> Folder {
    let template = SOURCES.replace("WHEN", CONDITIONS).replace(';', "\n");
    let parts = template.split(['<', '>']).enumerate().map(|(index, part)| {
        let options: Vec<&str> = part.split('|').collect();
        options[usize::from(choices[index / 2]) % options.len()]
    });
    let text: String = parts.collect();
    let (rules, table) = text.split_once("---").unwrap();
    Folder::new().with("rules", rules).with("weapons.csv", table)
}

/// Returns what games read, by the name that a plan gives it.
fn reads(folder: &Folder) -> BTreeMap<String, Vec<String>> {
    let image = Image::open(folder.contents(false).image).unwrap();
    let mut all = BTreeMap::<String, Vec<String>>::new();
    let mut read = |name: &str, value: String| all.entry(name.to_owned()).or_default().push(value);
    let times = || (0..24).map(|step| AT + step * 3 * 3_600_000);
    for (zone, shard) in
        [(None, None), (Some("eu"), None), (Some("eu"), Some("one")), (Some("us"), Some("one"))]
    {
        let scope = &Scope::new(zone, shard).unwrap();
        for (now_ms, player) in times().zip(0..) {
            let query = Query { scope, player, now_ms };
            for (param, raw) in image.params().zip(image.page_for(query).values) {
                let named =
                    image.enum_values(0).nth(raw as usize).filter(|_| param.name == "level");
                read(param.name, named.map_or(raw.to_string(), str::to_owned));
            }
            for param in image.content().params() {
                read(&param.def().name, param.resolve(query).value.to_string());
            }
        }
    }
    let night = image.timers().next().unwrap();
    times()
        .for_each(|now| read("night", crate::schedule::active_at("shop", &night, now).to_string()));
    for row in image.content().table("weapons").unwrap().rows() {
        let key = row.get("id").unwrap().text().unwrap();
        for (column, cell) in row.cells() {
            read(&format!("weapons[{key}].{}", column.name), cell.to_string());
        }
    }
    let is_drawn =
        |entry: &crate::image::EntryView<'_>| !entry.guaranteed && entry.chance().is_none();
    let total: f64 = image.entries(0).filter(is_drawn).map(|one| f64::from(one.entry.weight)).sum();
    for one in image.entries(0) {
        let share = is_drawn(&one).then(|| f64::from(one.entry.weight) / total);
        let reward = crate::loot::Entry { weight: 0, ..one.entry };
        read(&format!("chest.{}", one.name), format!("{share:?} {:?} {reward:?}", one.chance()));
    }
    all
}

/// Returns the names for which a plan shows a visible difference.
fn shown(comparison: &Comparison) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for change in &comparison.plan().changes {
        let name = change.title().1;
        // The players who join or leave an audience are details without values.
        let details =
            change.details.iter().filter(|one| one.old != one.new || change.is_audience());
        for detail in details {
            let entry = detail.what.split(' ').next().unwrap();
            names.insert(if name == "chest" { format!("chest.{entry}") } else { name.to_owned() });
        }
    }
    for table in comparison.content(Extent::Full) {
        names.extend(table.details().filter(|one| one.old != one.new).map(|one| one.what));
    }
    names
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn every_difference_that_a_game_reads_is_in_the_plan(
        choices in prop::collection::vec(any::<u8>(), CHOICES_COUNT),
        edits in prop::collection::vec((0..CHOICES_COUNT, any::<u8>()), 1..12),
        has_sources: bool,
    ) {
        let mut edited = choices.clone();
        edits.into_iter().for_each(|(index, choice)| edited[index] = choice);
        let (old, new) = (version(&choices), version(&edited));
        let (before, after) = (reads(&old), reads(&new));
        let shown = compared(&old, &new, has_sources, shown);
        let overrides = new.contents(false).targeted_overrides();
        for name in before.keys().chain(after.keys()).filter(|name| before.get(*name) != after.get(*name)) {
            // A whole row stands for its cells, and an audience, experiment or timer for the overrides that name it.
            let row = name.split_once('.').map(|(row, _)| row);
            let causes = overrides.iter().filter(|one| one.param == *name).flat_map(|one| {
                [one.when.audience.and(Some("early")), one.when.arm.and(Some("gift")), one.when.during.and(Some("night"))]
            });
            let mut names = causes.chain([row, Some(name.as_str())]).flatten();
            prop_assert!(names.any(|name| shown.contains(name)), "{name} is not in {shown:?}");
        }
    }
}

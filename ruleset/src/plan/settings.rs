//! A version as separate settings, so that each can be traced through a channel's versions. Not part of the
//! public API.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use cairn_merkle::Digest;
use wasmparser::{Operator, Parser, Payload};

use super::params::cell_type;
use crate::content::Cell;
use crate::contents::{Code, Contents, short_instant};
use crate::image::Image;
use crate::ir::{Loot, Missed, Schedule, TimerDef};
use crate::layout::PARAMS_OFFSET;
use crate::schedule::date_text;
use crate::scope::Scope;
use crate::targeting::{Members, Override};
use crate::value::{Value, decimal_text, duration_text, parse_instant};

/// The only attribute of a setting that exists because others do: a parameter's type, or the order of two
/// overrides. It differs only between versions that both have it.
const ASPECT: &str = "is";
/// Maximum number of a parameter's overrides whose order is compared.
const ORDERED_MAX: usize = 32;

/// Identifies a setting in every version.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// The keyword of the declaration, or `rules` for a fragment.
    pub kind: &'static str,
    /// The name of the declaration.
    pub name: String,
    /// An entry's name, a row's key or an override's conditions. Empty for the declaration itself.
    pub part: String,
}

/// The attributes of a setting, by their names in the source. Text has no quotes, and a list one item per line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Setting(pub Vec<(&'static str, String)>);

impl Setting {
    /// Returns an attribute, or empty text.
    #[must_use]
    pub fn get(&self, name: &str) -> &str {
        self.0.iter().find(|(known, _)| *known == name).map_or("", |(_, value)| value)
    }

    /// Returns the names of the attributes in which two settings differ.
    #[must_use]
    pub fn differing(&self, other: &Setting) -> Vec<&'static str> {
        let names: BTreeSet<_> = self.0.iter().chain(&other.0).map(|(name, _)| *name).collect();
        names.into_iter().filter(|name| self.get(name) != other.get(name)).collect()
    }

    /// Returns the values that can be edited separately: a row's cells by column, or else the attributes.
    pub(super) fn fields(&self) -> BTreeMap<&str, &str> {
        match &self.0[..] {
            [("cells", _), pairs @ ..] => pairs
                .as_chunks()
                .0
                .iter()
                .map(|[(_, name), (_, value)]| (&**name, &**value))
                .collect(),
            all => all.iter().map(|(name, value)| (*name, &**value)).collect(),
        }
    }

    fn and(mut self, name: &'static str, value: Option<impl ToString>) -> Setting {
        self.0.extend(value.map(|value| (name, value.to_string())));
        self
    }
}

/// An override shows only its value, because its key has the conditions.
impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match &self.0[..] {
            [("default" | "value" | "cells" | ASPECT, value), ..] => value.clone(),
            all => {
                let attributes = all.iter().map(|(name, value)| format!("{name} {value}"));
                attributes.collect::<Vec<_>>().join(", ")
            }
        };
        f.write_str(&text.replace('\n', ", "))
    }
}

/// A setting that two versions do not share. `None` means that it is absent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The setting.
    pub key: Key,
    /// Its value in the old version.
    pub old: Option<Setting>,
    /// Its value in the new version.
    pub new: Option<Setting>,
    /// Whether it is an override that, in the old version, takes precedence over one that the new version has.
    pub was_first: bool,
}

/// The settings of one version. Overrides that have ended are left out.
#[derive(Clone, Debug, Default)]
pub struct Settings(pub(super) BTreeMap<Key, Setting>);

/// Returns the settings in which two versions differ at `at_ms`.
#[must_use]
pub fn differences(old: &Contents, new: &Contents, at_ms: i64) -> Vec<Difference> {
    let [old, new] =
        [old, new].map(|contents| Image::open(&contents.image[..]).ok().zip(Some(contents)));
    let (Some(old), Some(new)) = (old, new) else { return Vec::new() };
    let rows = |image: &Image<&[u8]>, name: &str| {
        image.content().table(name).map(|one| Digest::of(one.bytes()))
    };
    let has_changed = |name: &str| rows(&old.0, name) != rows(&new.0, name);
    // A fingerprint has the names of the slots that the code reads: parameters, audiences and arms.
    let [old_slots, new_slots] =
        [&old, &new].map(|(image, _)| (0..=u16::MAX).map_while(|at| Some(image.slot(at)?.name)));
    let has_same_slots = old_slots.eq(new_slots);
    let is_edited = |code: &Code| {
        let has =
            |version: &Contents| version.fragments.iter().any(|one| one.digest == code.digest);
        !(has_same_slots && has(old.1) && has(new.1))
    };
    let [old, new] = [&old, &new].map(|(image, contents)| {
        Settings::read(contents, image, at_ms, &has_changed, None, &is_edited)
    });
    let keys: BTreeSet<&Key> = old.0.keys().chain(new.0.keys()).collect();
    let changed = keys.into_iter().filter(|key| match (old.get(key), new.get(key)) {
        (Some(only), None) | (None, Some(only)) => only.get(ASPECT).is_empty(),
        (old, new) => old != new,
    });
    let was_first = |key: &Key| {
        let others =
            new.0.range(Key { part: String::new(), ..key.clone() }..).map(|(other, _)| other);
        key.kind == "param"
            && others.take_while(|other| other.name == key.name).any(|other| {
                let (part, first) = order(&key.part, &other.part);
                old.get(&Key { part, ..key.clone() }) == Some(&first)
            })
    };
    changed
        .map(|key| Difference {
            key: key.clone(),
            old: old.get(key).cloned(),
            new: new.get(key).cloned(),
            was_first: was_first(key),
        })
        .collect()
}

impl Settings {
    /// Returns a version's values of the settings in `wanted`.
    #[must_use]
    pub fn of(contents: &Contents, at_ms: i64, wanted: &[Difference]) -> Settings {
        let Ok(image) = Image::open(&contents.image[..]) else { return Settings::default() };
        let has_rows = |name: &str| wanted.iter().any(|one| one.key.name == name);
        let rows = wanted.iter().map(|one| &*one.key.part).collect();
        let has_code = |code: &Code| {
            wanted.iter().any(|one| one.key.kind == "rules" && one.key.name == code.meta.name)
        };
        let mut all = Settings::read(contents, &image, at_ms, &has_rows, Some(&rows), &has_code).0;
        Settings(wanted.iter().filter_map(|one| all.remove_entry(&one.key)).collect())
    }

    /// Returns a setting, if the version has it.
    #[must_use]
    pub fn get(&self, key: &Key) -> Option<&Setting> {
        self.0.get(key)
    }

    /// `has_rows` selects the data tables to read, and `rows` their rows by key. `has_code` selects the fragments to
    /// fingerprint, which is slow.
    fn read(
        contents: &Contents,
        image: &Image<&[u8]>,
        at_ms: i64,
        has_rows: &dyn Fn(&str) -> bool,
        rows: Option<&BTreeSet<&str>>,
        has_code: &dyn Fn(&Code) -> bool,
    ) -> Settings {
        let mut all = Settings::default();
        all.add_params(contents, image, at_ms);
        all.add_loot(contents);
        all.add_players(image);
        for timer in &contents.timers {
            all.add("timer", &timer.name, "", of_timer(timer));
        }
        for code in &contents.fragments {
            if has_code(code) {
                all.add(
                    "rules",
                    &code.meta.name,
                    "",
                    one("code", fingerprint(code, image).short()),
                );
            }
            for rule in &code.meta.rules {
                all.add("rule", &rule.name, "", one("on", contents.on_name(code.meta.on)));
            }
        }
        for file in image.content().files() {
            all.add("file", file.path, "", one("content", Digest::of(file.bytes).short()));
        }
        for table in image.content().tables().filter(|table| has_rows(&table.def().name)) {
            let name = &table.def().name;
            for row in table.rows() {
                let key = row.key().to_string();
                if rows.is_none_or(|rows| rows.contains(&*key)) {
                    let cells =
                        row.cells().map(|(column, cell)| (column.name.clone(), cell.to_string()));
                    all.add("table", name, &key, of_row(cells.collect()));
                }
            }
        }
        all
    }

    /// Of two overrides with the same conditions, only the first has an effect.
    fn add(&mut self, kind: &'static str, name: &str, part: &str, setting: Setting) {
        self.0.entry(Key { kind, name: name.to_owned(), part: part.to_owned() }).or_insert(setting);
    }

    /// Adds a parameter's targeted overrides, and the order of those whose periods overlap.
    fn add_targeted(&mut self, name: &str, all: Vec<(String, Setting)>) {
        let ends_before = |a: &Setting, b: &Setting| {
            let [until, from] =
                [a.get("until"), b.get("from")].map(|text| parse_instant(text).ok());
            until.zip(from).is_some_and(|(until, from)| until <= from)
        };
        for (at, (later, b)) in all.iter().enumerate().take(ORDERED_MAX) {
            for (first, _) in
                all[..at].iter().filter(|(_, a)| !ends_before(a, b) && !ends_before(b, a))
            {
                let (part, setting) = order(first, later);
                self.add("param", name, &part, setting);
            }
        }
        all.into_iter().for_each(|(part, setting)| self.add("param", name, &part, setting));
    }

    fn add_params(&mut self, contents: &Contents, image: &Image<&[u8]>, at_ms: i64) {
        let targeting = image.targeting();
        let scoped = |scope: &Scope, value: String| {
            one("value", value).and("zone", scope.zone.as_ref()).and("shard", scope.shard.as_ref())
        };
        let targeted = |Override { when, variant, .. }: &Override, value: String| {
            let audience =
                when.audience.map(|at| targeting.audiences[usize::from(at)].name.clone());
            let arm = when.arm.map(|(of, arm)| {
                let of = &targeting.experiments[usize::from(of)];
                format!("{}.{}", of.name, of.arms[usize::from(arm)].0)
            });
            let during = when.during.and_then(|at| image.timer_name(at));
            let implied = arm.as_deref().or(audience.as_deref()).or(during).unwrap_or("scheduled");
            let setting = scoped(&when.scope, value)
                .and("variant", Some(variant).filter(|variant| *variant != implied))
                .and("audience", audience)
                .and("arm", arm)
                .and("from", when.from_ms.map(short_instant))
                .and("until", when.until_ms.map(short_instant))
                .and("during", during);
            let has_ended = when.until_ms.is_some_and(|until| until <= at_ms);
            (!has_ended).then(|| (contents.phrase(targeting, when), setting))
        };
        let raw = |ty, raw| value_text(&Value::from_raw(ty, raw, contents));
        for param in image.params() {
            let (name, ty) = (param.name, param.slot.ty);
            self.add("param", name, "", one("default", raw(ty, param.default)));
            let overrides = targeting.of_slot(param.index).iter();
            self.add("param", name, "type", one(ASPECT, contents.slot_text(&param.slot)));
            self.add_targeted(
                name,
                overrides.filter_map(|one| targeted(one, raw(ty, one.raw()?))).collect(),
            );
        }
        for entry in image.overrides() {
            let Some(param) = image.param(entry.param) else { continue };
            let scope = Scope {
                zone: entry.zone.map(str::to_owned),
                shard: entry.shard.map(str::to_owned),
            };
            self.add(
                "param",
                param.name,
                &format!("in {scope}"),
                scoped(&scope, raw(param.slot.ty, entry.value)),
            );
        }
        for param in image.content().params() {
            let name = &param.def().name;
            self.add("param", name, "", one("default", cell_text(param.default())));
            for (scope, cell) in param.overrides() {
                self.add("param", name, &format!("in {scope}"), scoped(scope, cell_text(cell)));
            }
            self.add("param", name, "type", one(ASPECT, cell_type(&param.def().ty)));
            let overrides =
                param.targeted().filter_map(|(one, cell)| targeted(one, cell_text(cell)));
            self.add_targeted(name, overrides.collect());
        }
    }

    fn add_loot(&mut self, contents: &Contents) {
        for table in &contents.tables {
            let draws = table.draws();
            let own =
                one("rolls", range(draws.range())).and("unique", draws.is_unique().then_some(true));
            self.add("loot_table", &table.name, "", own);
            for (entry, index) in table.entries.iter().zip(0..) {
                let (item, inner) = match &entry.loot {
                    Loot::Item(item) => (Some(item).filter(|item| **item != entry.name), None),
                    Loot::Table(at) => (None, contents.tables.get(usize::from(*at))),
                };
                let pity = table.pities.iter().find(|pity| pity.entry == index);
                let setting = Setting::default()
                    .and("weight", (!entry.guaranteed).then_some(entry.weight))
                    .and("chance", entry.chance())
                    .and(
                        "guaranteed",
                        (entry.guaranteed && entry.chance().is_none()).then_some(true),
                    )
                    .and("item", item)
                    .and("table", inner.map(|inner| &inner.name))
                    .and("count", (entry.count != (1, 1)).then(|| range(entry.count)))
                    .and("conditional", entry.conditional.then_some(true))
                    .and("pity after", pity.map(|pity| pity.after));
                self.add("loot_table", &table.name, &entry.name, setting);
            }
        }
    }

    fn add_players(&mut self, image: &Image<&[u8]>) {
        let percent =
            |share: u32| decimal_text(i64::from(share) * 100).trim_end_matches(".0").to_owned();
        for audience in &image.targeting().audiences {
            let setting = match &audience.members {
                Members::Share { share, .. } => one("share", percent(*share)),
                Members::Players(ids) => {
                    let bytes: Vec<u8> = ids.iter().flat_map(|id| id.to_le_bytes()).collect();
                    one(
                        "listed players:",
                        format!("{} (list {})", ids.len(), Digest::of(&bytes).short()),
                    )
                }
            };
            self.add("audience", &audience.name, "", setting);
        }
        for experiment in &image.targeting().experiments {
            let arms = experiment.arms.iter().map(|(name, weight)| format!("{name} = {weight}"));
            let arms = arms.collect::<Vec<_>>().join("\n");
            let setting = one("share", percent(experiment.share)).and("arms", Some(arms));
            self.add("experiment", &experiment.name, "", setting);
        }
    }
}

/// Returns the part and the setting which say that one override precedes another.
fn order(first: &str, later: &str) -> (String, Setting) {
    let part = format!("order of “{}” and “{}”", first.min(later), first.max(later));
    (part, one(ASPECT, format!("“{first}” first")))
}

/// Hashes a fragment's instructions and outcomes. Parameters count by name, because adding one moves their slots.
fn fingerprint(code: &Code, image: &Image<&[u8]>) -> Digest {
    let outcomes = code.meta.rules.iter().flat_map(|rule| &rule.outcomes);
    let mut text: String = outcomes.map(|outcome| format!("{outcome:?}")).collect();
    for payload in Parser::new(0).parse_all(&code.wasm) {
        let Ok(Payload::CodeSectionEntry(body)) = payload else { continue };
        let operators = body.get_operators_reader().into_iter().flatten().map_while(Result::ok);
        text.extend(operators.map(|operator| {
            let offset =
                if let Operator::I64Load { memarg } = operator { memarg.offset } else { 0 };
            let slot =
                offset.checked_sub(PARAMS_OFFSET.into()).and_then(|at| u16::try_from(at / 8).ok());
            slot.and_then(|slot| image.slot(slot))
                .map_or_else(|| format!("{operator:?}"), |param| param.name.to_owned())
        }));
    }
    Digest::of(text.as_bytes())
}

fn of_timer(timer: &TimerDef) -> Setting {
    let duration = |ms: u64| (ms > 0).then(|| duration_text(i64::try_from(ms).unwrap_or(i64::MAX)));
    let schedule = match &timer.schedule {
        Schedule::Cron { expression, zone } => one("cron", expression).and("zone", Some(zone)),
        Schedule::Every { period_ms } => Setting::default().and("every", duration(*period_ms)),
    };
    let days = timer.except.days.iter();
    let days = days.map(|days| format!("{}..{}", date_text(days.first), date_text(days.last)));
    schedule
        .and("duration", duration(timer.duration_ms))
        .and("jitter", duration(timer.jitter_ms))
        .and("missed", (timer.missed != Missed::default()).then(|| super::timers::missed(timer)))
        .and("except", days.reduce(|all, days| format!("{all}\n{days}")))
        .and("until", timer.except.until_ms.map(short_instant))
}

/// A row has its text, and then the name and the value of each cell.
pub(super) fn of_row(cells: Vec<(String, String)>) -> Setting {
    let values: Vec<&str> = cells.iter().map(|(_, value)| &**value).collect();
    let mut row = one("cells", values.join(", "));
    row.0.extend(cells.into_iter().flat_map(|(name, value)| [("column", name), ("cell", value)]));
    row
}

pub(super) fn one(name: &'static str, value: impl ToString) -> Setting {
    Setting(vec![(name, value.to_string())])
}

fn range((min, max): (u32, u32)) -> String {
    if min == max { min.to_string() } else { format!("{min} to {max}") }
}

fn value_text(value: &Value) -> String {
    if let Value::Instant(ms) = value { short_instant(*ms) } else { value.to_string() }
}

fn cell_text(cell: Cell<'_>) -> String {
    match cell {
        Cell::List(items) => items.map(cell_text).collect::<Vec<_>>().join("\n"),
        _ => cell.to_value().as_ref().map(value_text).unwrap_or_default(),
    }
}

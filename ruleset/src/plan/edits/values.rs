//! Reads a version's settings as text that is comparable between any two versions.
//!
//! [`Settings`] supplies the values. This adds what it only summarizes or omits: the text of files, the code of
//! each rule, and the declarations of types.

use std::collections::{BTreeMap, BTreeSet};

use cairn_merkle::Digest;

use crate::contents::{Code, Contents};
use crate::image::Image;
use crate::plan::params::cell_type;
use crate::plan::settings::{Difference, Key, Settings, differences};
use crate::plan::symbolic::{self, Expressions, Place};
use crate::value::duration_text;

/// The prefix of a value that stands for code or for a binary file.
pub(super) const DIGEST: &str = "digest ";

pub(super) type Values = BTreeMap<Key, Fields>;

/// The attributes or cells of a setting. Each value ends with a line break.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Fields(BTreeMap<String, String>);

impl Fields {
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Returns a value, which has no lines if it is not set.
    pub(super) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    fn set(&mut self, name: &str, value: impl ToString) -> &mut Fields {
        let mut text = value.to_string();
        if !text.ends_with('\n') {
            text.push('\n');
        }
        self.0.insert(name.to_owned(), text);
        self
    }
}

fn entry<'a>(values: &'a mut Values, kind: &'static str, name: &str, part: &str) -> &'a mut Fields {
    values.entry(Key { kind, name: name.to_owned(), part: part.to_owned() }).or_default()
}

/// The settings that may differ between two versions. Reading all others would be slow.
pub(super) struct Scope {
    at_ms: i64,
    settings: Vec<Difference>,
    files: BTreeSet<String>,
    /// The rules, and the loot tables with conditions, whose code may differ.
    code: BTreeSet<String>,
}

impl Scope {
    pub(super) fn of_changes(old: &Contents, new: &Contents, at_ms: i64) -> Scope {
        let (files, mut settings): (Vec<_>, Vec<_>) =
            differences(old, new, at_ms).into_iter().partition(|one| one.key.kind == "file");
        settings.retain(|one| !["rule", "rules"].contains(&one.key.kind));
        let mut code = BTreeSet::new();
        for (own, other) in [(old, new), (new, old)] {
            let is_shared = |a: &Code| {
                let mut twins = other.fragments.iter().filter(|b| b.digest == a.digest);
                twins.any(|b| symbolic::is_identical((own, a), (other, b)))
            };
            for Code { meta, .. } in own.fragments.iter().filter(|one| !is_shared(one)) {
                let tables = meta.masks.iter().filter_map(|at| own.tables.get(usize::from(*at)));
                code.extend(tables.map(|table| table.name.clone()));
                code.extend(meta.rules.iter().map(|rule| rule.name.clone()));
            }
        }
        Scope { at_ms, settings, files: files.into_iter().map(|one| one.key.name).collect(), code }
    }

    pub(super) fn read(&self, contents: &Contents) -> Values {
        let mut values = Values::new();
        for (key, setting) in Settings::of(contents, self.at_ms, &self.settings).0 {
            let fields = values.entry(key).or_default();
            for (name, value) in setting.fields() {
                fields.set(name, value);
            }
        }
        self.read_content(contents, &mut values);
        self.read_code(contents, &mut values);
        read_schema(contents, &mut values);
        values
    }

    fn read_content(&self, contents: &Contents, values: &mut Values) {
        let Ok(image) = Image::open(&contents.image[..]) else { return };
        for file in image.content().files() {
            let fields = entry(values, "file", file.path, "").set("template", file.is_template);
            if self.files.contains(file.path) {
                let digest = |_| format!("{DIGEST}{}", Digest::of(file.bytes));
                fields
                    .set("content", str::from_utf8(file.bytes).map_or_else(digest, str::to_owned));
            }
        }
        for table in image.content().tables() {
            let fields = entry(values, "data_table", &table.def().name, "");
            for column in table.def().declared_columns() {
                fields.set(&column.name, cell_type(&column.ty));
            }
        }
    }

    fn read_code(&self, contents: &Contents, values: &mut Values) {
        let (mut expressions, mut known) = (Expressions::new(contents, contents), Vec::new());
        for (fragment, code) in contents.fragments.iter().enumerate() {
            // The digests of a condition, and of the outcomes that follow it.
            let mut digests = |place| {
                let ids = expressions.of(0, fragment, place);
                let parts = ids.as_deref().and_then(|ids| ids.split_at_checked(1));
                let digests = parts.map_or([code.digest; 2], |(when, outcomes)| {
                    [when, outcomes].map(|ids| expressions.digest(ids, &mut known))
                });
                digests.map(|digest| format!("{DIGEST}{digest}"))
            };
            let rules = code.meta.rules.iter().enumerate();
            for (at, rule) in rules.filter(|(_, rule)| self.code.contains(&rule.name)) {
                let [when, outcomes] = digests(Place::Rule(at));
                entry(values, "rule", &rule.name, "")
                    .set("on", contents.on_name(code.meta.on))
                    .set("on_fault", format!("{:?}", rule.on_fault).to_lowercase())
                    .set("when", when)
                    .set("outcomes", outcomes);
            }
            for (mask, table) in code.meta.masks.iter().enumerate() {
                let table = contents.tables.get(usize::from(*table));
                let Some(table) = table.filter(|one| self.code.contains(&one.name)) else {
                    continue;
                };
                for (at, def) in table.entries.iter().enumerate().filter(|(_, one)| one.conditional)
                {
                    let [when, _] = digests(Place::Entry { mask, entry: at });
                    let part = format!("condition of {}", def.name);
                    entry(values, "loot_table", &table.name, &part).set("value", when);
                }
            }
        }
    }
}

fn read_schema(contents: &Contents, values: &mut Values) {
    let schema = &contents.schema;
    entry(values, "ruleset", &schema.ruleset, "").set("context", &schema.context);
    for def in &schema.enums {
        entry(values, "enum", &def.name, "").set("values", def.values.join("\n"));
    }
    for def in &schema.triggers {
        let fields = entry(values, "trigger", &def.name, "");
        for field in &def.fields {
            fields.set(&field.name, contents.slot_text(&field.slot));
        }
    }
    for def in &schema.counters {
        let on = schema.triggers.get(usize::from(def.trigger));
        entry(values, "counter", &def.name, "")
            .set("on", on.map_or("", |trigger| &trigger.name))
            .set("window", duration_text(i64::try_from(def.window_ms).unwrap_or(i64::MAX)))
            .set("limit", def.max);
    }
}

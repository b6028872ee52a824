//! The Player page's form for a trigger, which is made from its fields.

use std::collections::BTreeMap;

use cairn_ruleset::contents::Contents;
use cairn_ruleset::ir::{CounterDef, FieldDef, Slot, TriggerDef, Type};
use cairn_ruleset::value::{self, Value, duration_text};
use cairn_types::evaluate::PityMap;
use cairn_types::failure::Failure;
use cairn_types::{bits, suggest};
use maud::{Html, html};

use super::value::instant_ms;
use crate::arguments::Fields;

/// What a game reports, checked against the trigger's declaration.
pub struct Event {
    pub trigger: String,
    pub fields: Vec<(String, Value)>,
    pub counters: BTreeMap<String, u64>,
    pub seed: u64,
    pub pity: PityMap,
}

/// The inputs are named `trigger`, `trigger.FIELD`, `seed`, `rate.COUNTER` and `pity.TABLE.ENTRY`.
pub struct Form<'a> {
    contents: &'a Contents,
    sent: &'a Fields,
}

impl<'a> Form<'a> {
    pub fn new(contents: &'a Contents, sent: &'a Fields) -> Form<'a> {
        Form { contents, sent }
    }

    fn typed(&self, name: &str) -> &'a str {
        self.sent.get(name).map_or("", |text| text.trim())
    }

    fn trigger(&self) -> Option<&'a TriggerDef> {
        self.contents.schema.triggers.iter().find(|def| def.name == self.typed("trigger"))
    }

    /// Whether the request came from a form that already had the trigger's fields.
    pub fn is_submitted(&self) -> bool {
        let mut fields = self.trigger().into_iter().flat_map(|def| &def.fields);
        fields.all(|def| self.sent.contains_key(&field_name(def)))
    }

    /// Returns a field's text. An empty one is the value nearest to zero, except that an instant stays empty.
    fn text(&self, def: &FieldDef) -> String {
        match self.typed(&field_name(def)) {
            "" if def.slot.ty != Type::Instant => self.nearest(def.slot, 0).to_string(),
            text => text.to_owned(),
        }
    }

    fn nearest(&self, slot: Slot, raw: i64) -> Value {
        Value::from_raw(slot.ty, raw.max(slot.min).min(slot.max), self.contents)
    }

    /// Returns the event that was entered, or `None` if no trigger is chosen.
    ///
    /// # Errors
    /// Exit code 2 for an unknown trigger or an invalid value.
    pub fn event(&self, now_ms: i64) -> Result<Option<Event>, Failure> {
        let (schema, name) = (&self.contents.schema, self.typed("trigger"));
        if name.is_empty() {
            return Ok(None);
        }
        let trigger = self.trigger().ok_or_else(|| {
            Failure::usage(format!("these rules have no trigger `{name:.128}`"))
                .hint(suggest::hint(name, schema.triggers.iter().map(|def| def.name.as_str())))
        })?;
        let field = |def: &FieldDef| {
            let value = self.value(def, now_ms).map_err(|reason| {
                Failure::usage(format!("{}: {reason}", def.name)).hint(self.help(def.slot))
            });
            Ok((def.name.clone(), value?))
        };
        let count = |input: &str, label: &str| match self.typed(input) {
            "" => Ok(0),
            text => text.parse::<u64>().map_err(|_| {
                Failure::usage(format!("{label}: `{text:.128}` is not a count"))
                    .hint("enter a whole number from 0")
            }),
        };
        let counter =
            |def: &CounterDef| Ok((def.name.clone(), count(&counter_name(def), &def.name)?));
        let mut pity = PityMap::new();
        for (name, table, entry) in self.pities().filter(|(name, ..)| !self.typed(name).is_empty())
        {
            pity.entry(table.to_owned())
                .or_default()
                .insert(entry.to_owned(), count(&name, entry)?);
        }
        let seed = match self.typed("seed") {
            "" => 0,
            text => bits::seed(text)
                .map_err(|reason| Failure::usage(format!("Seed `{text:.128}`: {reason}")))?,
        };
        Ok(Some(Event {
            trigger: trigger.name.clone(),
            fields: trigger.fields.iter().map(field).collect::<Result<_, Failure>>()?,
            counters: schema.counters.iter().map(counter).collect::<Result<_, Failure>>()?,
            seed,
            pity,
        }))
    }

    /// Returns the input's name, the table and the entry of each pity.
    fn pities(&self) -> impl Iterator<Item = (String, &'a str, &'a str)> {
        self.contents.tables.iter().flat_map(|table| {
            let entries =
                table.pities.iter().filter_map(|pity| table.entries.get(usize::from(pity.entry)));
            entries.map(|entry| {
                (
                    format!("pity.{}.{}", table.name, entry.name),
                    table.name.as_str(),
                    entry.name.as_str(),
                )
            })
        })
    }

    fn value(&self, def: &FieldDef, now_ms: i64) -> Result<Value, String> {
        let (slot, text) = (def.slot, self.text(def));
        let raw = match slot.ty {
            Type::Instant if text.is_empty() => return Ok(self.nearest(slot, now_ms)),
            Type::Instant => instant_ms(&text, self.typed("time_zone"))?,
            ty => value::parse(ty, &text, self.contents).map_err(|error| error.to_string())?,
        };
        value::check(&slot, raw, self.contents).map_err(|error| error.to_string())?;
        Ok(Value::from_raw(slot.ty, raw, self.contents))
    }

    fn help(&self, slot: Slot) -> String {
        let [min, max] = [slot.min, slot.max].map(|raw| self.nearest(slot, raw));
        match slot.ty {
            Type::Int => format!("A whole number from {min} to {max}."),
            Type::Decimal => format!("A number from {min} to {max}."),
            Type::Duration => format!("A duration such as 1m30s, from {min} to {max}."),
            Type::Instant => "Such as 2027-01-08 18:00. Empty means the time above.".to_owned(),
            Type::Bool | Type::Enum(_) | Type::Symbol => "Choose a value from the list.".to_owned(),
        }
    }

    /// Renders the choice of a trigger, and the inputs of the chosen one.
    pub fn markup(&self) -> Html {
        let schema = &self.contents.schema;
        let has_counts =
            schema.counters.iter().any(|def| !self.typed(&counter_name(def)).is_empty());
        let seed = "It decides chances and loot. Take it from the game's log. Empty means 0.";
        html! { @if !schema.triggers.is_empty() {
            div class="pair" {
                p {
                    label for="trigger" { "Trigger" }
                    select id="trigger" name="trigger" aria-describedby="trigger-help" {
                        option value="" { "(only values)" }
                        @for def in &schema.triggers { option selected[def.name == self.typed("trigger")] { (def.name) } }
                    }
                    small id="trigger-help" { "What the player did. Choose Show to get its fields." }
                }
                @if self.trigger().is_some() { (input("seed", "Seed", self.typed("seed"), seed, None)) }
            }
            @if let Some(trigger) = self.trigger() {
                @if !trigger.fields.is_empty() { fieldset {
                    legend { "Fields of " (trigger.name) }
                    div class="pair narrow" { @for def in &trigger.fields { (self.field(def)) } }
                } }
                @if !schema.counters.is_empty() { details open[has_counts] {
                    summary { "Counters, which are 0 unless you enter them" }
                    div class="pair narrow" { @for def in &schema.counters { (self.counter(def)) } }
                } }
                @if self.pities().next().is_some() { details open[self.pities().any(|(name, ..)| !self.typed(&name).is_empty())] {
                    summary { "The player's pity counts, which are 0 unless you enter them" }
                    div class="pair narrow" { @for (name, table, entry) in self.pities() {
                        (input(&name, entry, self.typed(&name), &format!("Misses so far in {table}."), None))
                    } }
                } }
            }
        } }
    }

    fn field(&self, def: &FieldDef) -> Html {
        let (name, text, slot) = (field_name(def), self.text(def), def.slot);
        // The page has inputs of its own with these names.
        let label = if ["zone", "shard", "player", "time"].contains(&def.name.as_str()) {
            &name
        } else {
            &def.name
        };
        if !matches!(slot.ty, Type::Bool | Type::Enum(_)) {
            let picker = (slot.ty == Type::Instant).then_some("datetime-local");
            return input(&name, label, &text, &self.help(slot), picker);
        }
        html! { p {
            label for=(name) { (label) }
            select id=(name) name=(name) { @for raw in slot.min..=slot.max {
                @let option = self.nearest(slot, raw).to_string();
                option value=(option) selected[option == text] { (option) }
            } }
        } }
    }

    fn counter(&self, def: &CounterDef) -> Html {
        let (name, triggers) = (counter_name(def), &self.contents.schema.triggers);
        let counted = triggers.get(usize::from(def.trigger)).map_or("?", |def| &def.name);
        let window = duration_text(i64::try_from(def.window_ms).unwrap_or(i64::MAX));
        let help = format!("How often {counted} occurred in the last {window}.");
        input(&name, &def.name, self.typed(&name), &help, None)
    }
}

fn field_name(def: &FieldDef) -> String {
    format!("trigger.{}", def.name)
}

fn counter_name(def: &CounterDef) -> String {
    format!("rate.{}", def.name)
}

fn input(name: &str, label: &str, text: &str, help: &str, picker: Option<&str>) -> Html {
    let help_id = format!("{name}-help");
    html! { p {
        label for=(name) { (label) }
        input id=(name) name=(name) value=(text) aria-describedby=(help_id) data-picker=[picker];
        small id=(help_id) { (help) }
    } }
}

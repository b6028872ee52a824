//! Markdown descriptions of symbols, with their resolved values.

use std::fmt::Write as _;

use chrono::DateTime;

use super::Analysis;
use crate::ir::{EnumDef, Missed, Schedule, Slot, TimerDef, Type};
use crate::lang::check::index::Symbol;
use crate::lang::check::interval::Interval;
use crate::lang::declare::scope::{Entry, Table, Trigger};
use crate::lang::syntax::literal;
use crate::schedule::{Clockwork, Zone};

/// Maximum number of enum values or trigger fields listed. The rest are only counted.
pub(super) const LISTED_MAX: usize = 32;
/// Number of upcoming firing times listed for a timer.
const INSTANT_COUNT: usize = 3;

impl Analysis {
    /// Describes a symbol. A timer's firing times are listed from `now_ms` onward.
    pub(super) fn describe(&self, symbol: Symbol, now_ms: i64) -> Option<String> {
        let scope = &self.scope;
        Some(match symbol {
            Symbol::Enum(at) => enumeration(scope.enums.get(at)?),
            Symbol::Value(at, value) => {
                let def = scope.enums.get(at)?;
                let name = def.values.get(value)?;
                format!("`\"{name}\"`, value {value} of the enum `{}`", def.name)
            }
            Symbol::Trigger(at) => self.trigger(scope.triggers.get(at)?),
            Symbol::Field(at, field) => {
                let trigger = scope.triggers.get(at)?;
                let (name, slot) = trigger.fields.get(field)?;
                let slot = slot.map_or("of unknown type".to_owned(), |slot| self.slot_text(slot));
                format!(
                    "```hcl\ntrigger.{name}: {slot}\n```\nfield of the trigger `{}`",
                    trigger.name
                )
            }
            Symbol::Param(at) => match scope.content_param(at) {
                Some(param) => self.content_param(param) + &self.variants(at),
                None => self.param(at)? + &self.variants(at),
            },
            Symbol::Audience(at) => self.audience(at)?,
            Symbol::Experiment(at) | Symbol::Arm(at, _) => self.experiment(at)?,
            Symbol::DataTable(at) => self.data_table(scope.content.tables.get(at)?),
            Symbol::Column(at, column) => self.column(scope.content.tables.get(at)?, column)?,
            Symbol::Counter(at) => {
                let counter = scope.counters.get(at)?;
                let on = scope.triggers.get(usize::from(counter.trigger));
                let window = literal::duration_text(counter.window_ms.into());
                format!(
                    "```hcl\ncounter \"{}\"\n```\ncounts `{}` per player within {window}; `rate({})` is 0 to {}",
                    counter.name,
                    on.map_or("?", |trigger| &trigger.name),
                    counter.name,
                    counter.max
                )
            }
            Symbol::Condition(at) => self.condition(at)?,
            Symbol::Timer(at) => timer(&scope.ruleset, scope.timers.get(at)?, now_ms),
            Symbol::Table(at) => self.table(scope.tables.get(at)?),
            Symbol::Entry(at, entry) => {
                let table = scope.tables.get(at)?;
                let entry = table.entries.get(entry)?;
                let odds = odds(table, entry);
                let is_first = table.draws.is_unique() && entry.is_weighted();
                let unit = if is_first { "first draws" } else { "rolls" };
                format!(
                    "`{}`: {odds} of the {unit} on `{}`{}",
                    entry.name,
                    table.name,
                    self.drop_text(entry)
                )
            }
            Symbol::Rule(at) => format!("```hcl\nrule \"{}\"\n```", scope.rules.get(at)?.name),
        })
    }

    /// Formats a type with its range: `int, 1 to 100`.
    pub(super) fn slot_text(&self, slot: Slot) -> String {
        self.type_with_range(slot.ty, Interval::new(slot.min, slot.max))
    }

    /// Formats the type and value range of an expression.
    pub(super) fn type_with_range(&self, ty: Type, range: Interval) -> String {
        let name = self.scope.type_keyword(ty).to_owned();
        let value = |value: i64| self.value_text(ty, value);
        if let Some(single) = range.single().filter(|_| ty != Type::Symbol) {
            return format!("{name}, always {}", value(single));
        }
        match ty {
            Type::Bool | Type::Enum(_) | Type::Symbol | Type::Instant => name,
            _ => format!("{name}, {} to {}", value(range.min), value(range.max)),
        }
    }

    fn value_text(&self, ty: Type, value: i64) -> String {
        let instant =
            (ty == Type::Instant).then(|| DateTime::from_timestamp_millis(value)).flatten();
        match instant {
            Some(instant) => instant.to_rfc3339_opts(chrono::SecondsFormat::AutoSi, true),
            None => self.scope.value_text(ty, value.into()),
        }
    }

    fn trigger(&self, trigger: &Trigger) -> String {
        let mut text = format!("```hcl\ntrigger \"{}\"\n```\n", trigger.name);
        for (name, slot) in trigger.fields.iter().take(LISTED_MAX) {
            let slot = slot.map_or("of unknown type".to_owned(), |slot| self.slot_text(slot));
            let _ = writeln!(text, "- `{name}`: {slot}");
        }
        append_omitted(&mut text, trigger.fields.len());
        text
    }

    fn param(&self, at: usize) -> Option<String> {
        let param = self.scope.params.get(at)?;
        let unit = param.unit.as_deref().map_or(String::new(), |unit| format!(" {unit}"));
        let slot = match param.slot.ty {
            // Placeholder for a parameter with an invalid type.
            Type::Symbol => "of unknown type".to_owned(),
            Type::Instant => {
                let [low, high] = [param.slot.min, param.slot.max];
                let text = |value| self.value_text(Type::Instant, value);
                format!("instant, {} to {}", text(low), text(high))
            }
            _ => self.slot_text(param.slot),
        };
        let value = self.value_text(param.slot.ty, param.value);
        let mut text =
            format!("```hcl\nparam.{}: {slot}\n```\ndefault **{value}{unit}**", param.name);
        for (index, known) in param.overrides.iter().take(LISTED_MAX).enumerate() {
            text.push_str(if index == 0 { "\n\n" } else { "\n" });
            let value = self.value_text(param.slot.ty, known.value);
            let _ = write!(text, "- in {}: **{value}{unit}**", sanitize(&known.scope.to_string()));
        }
        if param.overrides.len() > LISTED_MAX {
            let _ = write!(text, "\n- and {} more", param.overrides.len() - LISTED_MAX);
        }
        if !param.doc.is_empty() {
            let _ = write!(text, "\n\n{}", sanitize(&param.doc));
        }
        Some(text)
    }

    fn condition(&self, at: usize) -> Option<String> {
        let condition = self.scope.conditions.get(at)?;
        let when = condition.when.map_or("", |at| self.node_text(at));
        let uses = self.index.uses().filter(|(_, symbol)| *symbol == Symbol::Condition(at)).count();
        let used = match uses {
            0 => "not used".to_owned(),
            1 => "used once".to_owned(),
            uses => format!("used {uses} times"),
        };
        Some(format!("```hcl\ncondition \"{}\" {{ when = {when} }}\n```\n{used}", condition.name))
    }

    fn table(&self, table: &Table) -> String {
        let mut text = format!("```hcl\nloot_table \"{}\"\n```\n", table.name);
        let conditional = table.entries.iter().any(|entry| entry.when.is_some());
        text.push_str("| entry | odds |");
        text.push_str(if conditional { " when | \n|---|---:|---|\n" } else { "\n|---|---:|\n" });
        for entry in &table.entries {
            let drops = self.drop_text(entry);
            let _ = write!(text, "| `{}`{drops} | {} |", entry.name, odds(table, entry));
            if conditional {
                let when = entry.when.map_or(String::new(), |at| {
                    format!("`{}`", sanitize(self.node_text(at)).replace('|', "\\|"))
                });
                let _ = write!(text, " {when} |");
            }
            text.push('\n');
        }
        if conditional {
            text.push_str("\nodds while every entry is eligible\n");
        }
        match table.draws.range() {
            (1, 1) => {}
            (min, max) if min == max => {
                let _ = write!(text, "\n{max} draws for each roll\n");
            }
            (min, max) => {
                let _ = write!(text, "\n{min} to {max} draws for each roll\n");
            }
        }
        if table.draws.is_unique() {
            text.push_str("\nwithout replacement; weights are shown for the first draw\n");
        }
        for pity in &table.pities {
            if let Some(entry) = table.entries.get(usize::from(pity.entry)) {
                let _ = write!(text, "\n`{}` after {} misses\n", entry.name, pity.after);
            }
        }
        text.truncate(text.trim_end().len());
        text
    }

    fn drop_text(&self, entry: &Entry) -> String {
        let (min, max) = entry.count;
        let count = match (min, max) {
            (1, 1) => String::new(),
            (min, max) if min == max => format!(" × {min}"),
            (min, max) => format!(" × {min} to {max}"),
        };
        match (entry.table.and_then(|at| self.scope.tables.get(at)), &entry.item) {
            (Some(table), _) => format!(" rolls `{}`{count}", table.name),
            (None, Some(item)) if *item != entry.name => format!(" gives `{item}`{count}"),
            _ => count,
        }
    }

    fn node_text(&self, at: crate::lang::session::At) -> &str {
        let Some(tree) = self.trees.get(at.file as usize) else { return "" };
        let (start, end) = tree.byte_range(at.node);
        self.slice(crate::lang::Span { file: at.file, start, end })
    }
}

fn enumeration(def: &EnumDef) -> String {
    let listed: Vec<String> =
        def.values.iter().take(LISTED_MAX).map(|value| format!("`\"{value}\"`")).collect();
    let mut text = format!("```hcl\nenum \"{}\"\n```\n{}", def.name, listed.join(", "));
    append_omitted(&mut text, def.values.len());
    text
}

pub(super) fn append_omitted(text: &mut String, count: usize) {
    if count > LISTED_MAX {
        let _ = write!(text, " and {} more", count - LISTED_MAX);
    }
}

fn timer(ruleset: &str, timer: &TimerDef, now_ms: i64) -> String {
    let (schedule, zone) = match &timer.schedule {
        Schedule::Cron { expression, zone } => (format!("`{expression}` in {zone}"), zone.as_str()),
        Schedule::Every { period_ms } => {
            (format!("every {}", literal::duration_text((*period_ms).into())), "UTC")
        }
    };
    let mut text = format!("```hcl\ntimer \"{}\"\n```\n{schedule}", timer.name);
    if timer.duration_ms > 0 {
        let _ = write!(text, ", active for {}", literal::duration_text(timer.duration_ms.into()));
    }
    if timer.jitter_ms > 0 {
        let _ =
            write!(text, ", moved by less than {}", literal::duration_text(timer.jitter_ms.into()));
    }
    text.push_str(match timer.missed {
        Missed::Fire => ", missed instants are fired late\n",
        Missed::Skip => ", missed instants are skipped\n",
        Missed::Latest => ", the latest missed instant is fired late\n",
    });
    let Ok(clock) = Clockwork::new(ruleset, timer) else { return text };
    let zone = Zone::named(zone).unwrap_or(Zone::UTC);
    let mut at = now_ms;
    for _ in 0..INSTANT_COUNT {
        let Some(next) = clock.next_after(at) else { break };
        at = next;
        if let Some(local) = zone.local(next) {
            let (local, name) = (local.format("%a %Y-%m-%d %H:%M:%S"), zone.abbreviation(next));
            let _ = write!(text, "\n- {local} {name}");
        }
    }
    text
}

/// Formats an entry's probability as a percentage, assuming that all entries are eligible.
fn odds(table: &Table, entry: &Entry) -> String {
    if let Some(chance) = entry.chance {
        let (numerator, denominator) = chance.fraction();
        return format!("{} (chance {chance})", percent(numerator.into(), denominator.into()));
    }
    if entry.guaranteed {
        return "always".to_owned();
    }
    let sum: u64 = table.entries.iter().map(|entry| u64::from(entry.weight)).sum();
    percent(u64::from(entry.weight), sum)
}

pub(super) fn percent(part: u64, whole: u64) -> String {
    if whole == 0 {
        return "?".to_owned();
    }
    // Integer millionths of a percent are precise enough, and avoid floating-point rounding.
    let millionths = (u128::from(part) * 100_000_000 + u128::from(whole) / 2) / u128::from(whole);
    // Keep four significant digits, and at least two decimal places.
    let digits = millionths.to_string().len();
    let dropped_digits = digits.saturating_sub(4).min(4) as u32;
    let unit = 10_u128.pow(dropped_digits);
    let rounded = (millionths + unit / 2) / unit * unit;
    let decimals = format!("{:06}", rounded % 1_000_000);
    let decimals = decimals.trim_end_matches('0');
    let whole = rounded / 1_000_000;
    if decimals.is_empty() { format!("{whole} %") } else { format!("{whole}.{decimals} %") }
}

/// Collapses `text` to one line without backticks, so that it cannot break a code fence or table.
pub(super) fn sanitize(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ").replace('`', "'")
}

#[cfg(test)]
mod tests {
    use super::percent;

    #[test]
    fn odds_are_percent_to_four_digits() {
        for (part, whole, expected) in [
            (1, 4, "25 %"),
            (1, 3, "33.33 %"),
            (5, 1_000, "0.5 %"),
            (1, 1_000_000, "0.0001 %"),
            (12_345, 1_000_000, "1.235 %"),
            (1, 1, "100 %"),
            (1, 0, "?"),
        ] {
            assert_eq!(percent(part, whole), expected);
        }
    }
}

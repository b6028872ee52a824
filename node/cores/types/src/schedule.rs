//! A version's scheduled changes: its timers, and its values by time.

use std::time::Duration;

use cairn_bundle::content::Param;
use cairn_bundle::image::Image;
use cairn_bundle::ir::{self, On, TimerDef};
use cairn_bundle::schedule::Clockwork;
use cairn_bundle::targeting::Condition;
use cairn_bundle::value::Value;

use crate::duration::format_exact;

/// Maximum number of characters in the text of a value.
const VALUE_CHARS_MAX: usize = 40;

/// The timers and scheduled values of one version.
#[derive(Clone, Debug, Default)]
pub struct Schedule {
    pub items: Vec<Item>,
}

/// A timer, or an override that depends on the time.
#[derive(Clone, Debug)]
pub struct Item {
    pub subject: Subject,
    /// The timer itself, or the one during which the override applies.
    pub timer: Option<Timer>,
    /// The inclusive start and the exclusive end of an override.
    pub bounds: (i64, i64),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// `rules` are those that the timer runs.
    Timer {
        name: String,
        rules: Vec<String>,
    },
    Value {
        param: String,
        value: String,
    },
}

#[derive(Clone, Debug)]
pub struct Timer {
    definition: TimerDef,
    clockwork: Clockwork,
}

impl Timer {
    /// Returns `None` for an invalid schedule, which never fires.
    pub fn new(ruleset: &str, definition: TimerDef) -> Option<Timer> {
        Some(Timer { clockwork: Clockwork::new(ruleset, &definition).ok()?, definition })
    }

    pub fn name(&self) -> &str {
        &self.definition.name
    }

    /// Returns the schedule as its source gives it, such as `every 5m for 1m`.
    pub fn text(&self) -> String {
        let exact = |ms| format_exact(Duration::from_millis(ms));
        let schedule = match &self.definition.schedule {
            ir::Schedule::Every { period_ms } => format!("every {}", exact(*period_ms)),
            ir::Schedule::Cron { expression, zone } => format!("at `{expression}` {zone}"),
        };
        match self.definition.duration_ms {
            0 => schedule,
            ms => format!("{schedule} for {}", exact(ms)),
        }
    }
}

impl Schedule {
    pub fn of<B: AsRef<[u8]>>(image: &Image<B>) -> Schedule {
        let timers = Vec::from_iter(image.timers().map(|one| Timer::new(image.ruleset(), one)));
        let fragments = Vec::from_iter(image.fragments().filter_map(|one| one.meta().ok()));
        let mut items = Vec::new();
        for (index, timer) in (0..).zip(&timers).filter_map(|(at, one)| Some((at, one.clone()?))) {
            let run = fragments.iter().filter(|one| one.on == On::Timer(index));
            let rules = run.flat_map(|one| &one.rules).map(|rule| rule.name.clone()).collect();
            let subject = Subject::Timer { name: timer.name().to_owned(), rules };
            items.push(Item { subject, timer: Some(timer), bounds: (i64::MIN, i64::MAX) });
        }
        let mut add = |param: &str, when: &Condition, value: String| {
            let value = value.chars().take(VALUE_CHARS_MAX).collect();
            items.extend(when.has_time().then(|| Item {
                subject: Subject::Value { param: param.to_owned(), value },
                timer: when.during.and_then(|at| timers.get(usize::from(at))?.clone()),
                bounds: (when.from_ms.unwrap_or(i64::MIN), when.until_ms.unwrap_or(i64::MAX)),
            }));
        };
        for (slot, overrides) in &image.targeting().slots {
            let Some(param) = image.param(*slot) else { continue };
            for one in overrides {
                let value = Value::from_raw(param.slot.ty, one.raw().unwrap_or(0), image);
                add(param.name, &one.when, value.to_string());
            }
        }
        for name in image.targeting().cells.keys() {
            for (one, cell) in image.content().param(name).into_iter().flat_map(Param::targeted) {
                add(name, &one.when, cell.to_string());
            }
        }
        Schedule { items }
    }
}

impl Item {
    /// Returns the periods in which it applies that overlap `from_ms..=until_ms`, the latest first. A timer without
    /// a duration has periods of no length.
    pub fn periods(&self, from_ms: i64, until_ms: i64) -> impl Iterator<Item = (i64, i64)> {
        let (first_ms, last_ms) = self.bounds;
        let until_ms = until_ms.min(last_ms.saturating_sub(1));
        let firings = self.timer.iter().flat_map(move |Timer { definition, clockwork }| {
            let before = |at: &i64| clockwork.previous_at_or_before(at.checked_sub(1)?);
            let starts = std::iter::successors(clockwork.previous_at_or_before(until_ms), before);
            starts.map(|start| (start, clockwork.end_of(start, definition.duration_ms)))
        });
        let all = firings.chain(self.timer.is_none().then_some(self.bounds));
        all.map(move |(start, end)| (start.max(first_ms), end.min(last_ms))).take_while(
            move |(start, end)| {
                let has_length = start < end || matches!(self.subject, Subject::Timer { .. });
                has_length && *start <= until_ms && (*end > from_ms || *start >= from_ms)
            },
        )
    }

    /// Returns `timer NAME`, or `PARAM = VALUE`.
    pub fn name(&self) -> String {
        match &self.subject {
            Subject::Timer { name, .. } => format!("timer {name}"),
            Subject::Value { param, value } => format!("{param} = {value}"),
        }
    }
}

/// Items for the tests of other crates.
#[doc(hidden)]
impl Item {
    /// Returns a timer that fires at each multiple of `period_ms`.
    pub fn every(name: &str, period_ms: u64, duration_ms: u64) -> Item {
        let definition = TimerDef {
            name: name.to_owned(),
            schedule: ir::Schedule::Every { period_ms },
            duration_ms,
            missed: ir::Missed::Skip,
            jitter_ms: 0,
            except: Default::default(),
        };
        let subject = Subject::Timer { name: name.to_owned(), rules: Vec::new() };
        Item { subject, timer: Timer::new("hunt", definition), bounds: (i64::MIN, i64::MAX) }
    }

    pub fn value(param: &str, bounds: (i64, i64), during: Option<&Item>) -> Item {
        let subject = Subject::Value { param: param.to_owned(), value: "2".to_owned() };
        Item { subject, timer: during.and_then(|one| one.timer.clone()), bounds }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn periods_follow_the_timer_within_the_bounds() {
        let periods = |item: &Item, from, until| Vec::from_iter(item.periods(from, until));
        let timer = Item::every("t", 10_000, 4_000);
        assert_eq!(
            periods(&timer, 13_000, 30_000),
            [(30_000, 34_000), (20_000, 24_000), (10_000, 14_000)]
        );
        assert_eq!(periods(&timer, 14_000, 19_999), []);
        assert_eq!(periods(&Item::every("t", 10_000, 0), 10_000, 19_000), [(10_000, 10_000)]);
        let during = Item::value("p", (12_000, 22_000), Some(&timer));
        assert_eq!(periods(&during, 0, 99_000), [(20_000, 22_000), (12_000, 14_000)]);
        let plain = Item::value("p", (12_000, i64::MAX), None);
        assert_eq!(periods(&plain, 50_000, 60_000), [(12_000, i64::MAX)]);
        assert_eq!(periods(&plain, 0, 11_999), []);
        assert_eq!(periods(&Item::value("p", (0, 9), None), 9, 20), []);
    }
}

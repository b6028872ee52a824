//! Counts a live version's traffic: the reports of games, and the evaluations that the agent performs itself.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Instant;

use cairn_bundle::inputs::{InputSet, Requirements};
use cairn_bundle::ir::On;
use cairn_bundle::loot::{Draws, Drop, Gives, Tables as _};
use cairn_bundle::value::is_id;
use cairn_sdk::meter::{Meter, Since};
use cairn_sdk::report::{Batch, Count, Read, Report, TEXT_CHARS_MAX};
use cairn_sdk::{Evaluator, Scope};
use cairn_types::traffic::{Counts, OTHER, Tally, Usage, VersionTraffic, add};

use super::gate_metrics::SignalSource;
use super::missing_flags::names_missing_param;
use super::usage::{ChannelUsage, sanitize_prefix};
use super::{EvalError, Live};

/// The traffic of one generation.
pub(super) struct Traffic {
    pub(super) usage: Arc<ChannelUsage>,
    /// For the agent's own evaluations. Most games evaluate in their own process.
    meter: OnceLock<Meter>,
    /// For the timers that the agent fires, which are no use of a trigger by a game.
    timer_meter: OnceLock<Meter>,
    /// For [`Caller::Bulk`].
    bulk_meter: OnceLock<Meter>,
    counts: Mutex<Counts>,
    pub(super) requirements: OnceLock<Requirements>,
}

/// The origin of an evaluation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller {
    Game,
    /// A game's request for all flags. An input that it omits gives a warning at a release, and no refusal.
    Bulk,
    /// One of Cairn's own programs. It is counted like a game, but is no evidence of what games need.
    Unguarded,
    Timer,
}

impl Traffic {
    pub(super) fn new(usage: Arc<ChannelUsage>) -> Traffic {
        Traffic {
            usage,
            meter: OnceLock::new(),
            timer_meter: OnceLock::new(),
            bulk_meter: OnceLock::new(),
            counts: Mutex::default(),
            requirements: OnceLock::new(),
        }
    }
}

fn counts_of(batch: &Batch) -> Counts {
    let mut counts = Counts::default();
    for Count { kind, name, count } in batch.counts.iter().filter(|one| one.count > 0) {
        let count = u64::from(*count);
        match *kind {
            Count::EVALUATIONS => add(&mut counts.evaluations, label(name), count),
            Count::ERRORS => add(&mut counts.errors, label(name), count),
            Count::FIRES => add(&mut counts.fires, label(name), count),
            Count::DROPS => {
                let (table, item) = name.split_once('/').unwrap_or_default();
                counts.add_drops(label(table), label(item), count);
            }
            _ => {}
        }
    }
    counts
}

/// Counts the reads of a batch, keyed by read kind instead of trigger.
fn reads_of(batch: &Batch) -> Counts {
    let mut reads = Counts::default();
    for Count { kind, name, count } in batch.counts.iter().filter(|one| one.count > 0) {
        let tally = match *kind {
            Count::READS => &mut reads.evaluations,
            Count::READ_ERRORS => &mut reads.errors,
            _ => continue,
        };
        if Read::ALL.iter().any(|read| read.name() == name) {
            add(tally, name, u64::from(*count));
        }
    }
    reads
}

/// Returns a game-supplied name if it is a valid identifier, and the catch-all label otherwise.
fn label(name: &str) -> &str {
    if is_id(name.strip_prefix("timer.").unwrap_or(name)) { name } else { OTHER }
}

impl Live {
    fn meter(&self) -> Option<&Meter> {
        self.meter_of(Caller::Game)
    }

    fn meter_of(&self, caller: Caller) -> Option<&Meter> {
        let Traffic { usage, meter, timer_meter, bulk_meter, .. } = self.traffic.as_deref()?;
        let meter = match caller {
            Caller::Game | Caller::Unguarded => meter,
            Caller::Bulk => bulk_meter,
            Caller::Timer => timer_meter,
        };
        Some(meter.get_or_init(|| self.loaded.version().new_meter(usage.is_sampling)))
    }

    /// Runs `work` on a sandbox whose evaluations are counted and sampled.
    pub(super) fn with_metering<T>(
        &self,
        scope: &Scope,
        caller: Caller,
        work: impl FnOnce(&mut Evaluator) -> T,
    ) -> cairn_sdk::Result<T> {
        self.loaded.with_sandbox(scope, self.kills(), |evaluator| {
            let recorder = self.meter_of(caller).map(|meter| meter.recorder(scope));
            let is_game = matches!(caller, Caller::Game | Caller::Bulk);
            evaluator.set_recorder(recorder.map(|one| one.noting_calls(is_game)));
            let result = work(evaluator);
            evaluator.set_recorder(None);
            result
        })
    }

    #[inline]
    pub(super) fn count_drop(&self, drop: &Drop<'_>) {
        self.meter().inspect(|meter| meter.dropped(drop));
    }

    /// Notes the inputs that a successful roll without a trigger has omitted.
    pub(super) fn note_roll(&self, caller: Caller, table: u16, omitted: InputSet) {
        self.meter()
            .filter(|_| caller == Caller::Game)
            .inspect(|meter| meter.rolled(table, &omitted));
    }

    /// Notes that a game reads a parameter or a data table through the API.
    pub fn note_read(&self, kind: Read, name: &str) {
        self.meter().inspect(|meter| meter.mark_named(kind, name));
    }

    /// Counts one of the agent's own errors by its trigger.
    pub(super) fn count_error(&self, on: Option<On>, error: &EvalError) {
        self.meter().inspect(|meter| meter.failed(on, error));
    }

    /// Counts a client's lookup of `name` through the API, and returns its result.
    pub fn count_read<T>(&self, kind: Read, name: &str, found: Option<T>) -> Option<T> {
        self.meter().inspect(|meter| match &found {
            Some(_) => meter.read(kind),
            None if kind == Read::Param => {
                let name = sanitize_prefix(name, TEXT_CHARS_MAX);
                self.metrics.add_missing(
                    Some(&name),
                    1,
                    Some(format!("this version has no `{name}`")),
                );
            }
            None => meter.read_failed(kind, &format_args!("this version has no `{name}`")),
        });
        found
    }

    /// Records the successful and failed reads of a client that caches this version's content, by [`Read`].
    pub fn record_reads(&self, reads: [[u32; 2]; Read::ALL.len()], message: &str) {
        let counts =
            Read::ALL.into_iter().zip(reads).flat_map(|(read, [succeeded, failed])| {
                [(Count::READS, succeeded), (Count::READ_ERRORS, failed)]
                    .map(|(kind, count)| Count { kind, name: read.name().to_owned(), count })
            });
        let (counts, error) = (counts.collect(), (!message.is_empty()).then(|| message.to_owned()));
        self.record_batch(
            Batch { digest: self.digest(), counts, error, inputs: Vec::new() },
            Caller::Game,
        );
    }

    /// Records the report of a game that evaluates in its own process.
    pub fn record_report(&self, report: Report) {
        self.record_requests(&report.game.program, &report.requests());
        let Report { game, alarm, batch } = report;
        let alarm = alarm.filter(|(digest, _)| *digest == self.digest()).map(|(_, reason)| {
            let reason = if reason.trim().is_empty() { "no reason given" } else { &reason };
            sanitize_prefix(reason, TEXT_CHARS_MAX)
        });
        self.metrics.signal(SignalSource::Reader(game.reader), alarm);
        self.record_batch(batch, Caller::Game);
    }

    /// Records the errors of a client that could not encode its requests for this version.
    pub fn record_errors(&self, trigger: &str, count: u32, message: &str) {
        let counts = vec![Count { kind: Count::ERRORS, name: trigger.to_owned(), count }];
        let error = Some(message.to_owned());
        self.record_batch(
            Batch { digest: self.digest(), counts, error, inputs: Vec::new() },
            Caller::Game,
        );
    }

    fn record_batch(&self, batch: Batch, caller: Caller) {
        let Some(traffic) = &self.traffic else { return };
        let (counts, now, is_live) =
            (counts_of(&batch), Instant::now(), batch.digest == self.digest());
        if is_live {
            traffic.counts.lock().unwrap_or_else(PoisonError::into_inner).merge(&counts);
            let message =
                batch.error.as_deref().map(|error| sanitize_prefix(error, TEXT_CHARS_MAX));
            let mut reads = reads_of(&batch);
            let is_missing =
                message.as_ref().is_some_and(|text| names_missing_param(text, &self.served));
            let missing = is_missing.then(|| reads.errors.remove(Read::Param.name())).flatten();
            self.metrics.add_reads(&reads, message.clone());
            missing.into_iter().for_each(|count| self.metrics.add_missing(None, count, None));
            self.metrics.add(&counts, message);
        }
        let mut state = traffic.usage.state();
        state.totals.merge(&counts);
        if is_live && caller != Caller::Timer {
            counts.evaluations.keys().for_each(|trigger| state.mark_used(trigger, now));
        }
        if traffic.usage.is_sampling {
            state.sample.add(batch.inputs, now);
        }
    }

    /// The channel's usage, brought up to date with the agent's own evaluations.
    pub fn channel_usage(&self) -> Option<&Arc<ChannelUsage>> {
        let traffic = self.traffic.as_deref()?;
        for (meter, caller) in [
            (&traffic.meter, Caller::Game),
            (&traffic.bulk_meter, Caller::Bulk),
            (&traffic.timer_meter, Caller::Timer),
        ] {
            let batches = meter.get().map(Meter::collect).unwrap_or_default();
            for batch in batches {
                traffic.usage.state().uses.add_served(&batch, caller, Instant::now());
                self.record_batch(batch, caller);
            }
        }
        for batch in
            traffic.meter.get().into_iter().flat_map(|one| one.collect_names(Since::Cleared))
        {
            traffic.usage.state().uses.add_served(&batch, Caller::Game, Instant::now());
        }
        Some(&traffic.usage)
    }

    /// The channel's games, if it has any.
    pub fn usage(&self) -> Option<Usage> {
        self.channel_usage()?.state().usage(self.channel(), self.digest(), Instant::now())
    }

    /// Drops the usage data that does not apply to this version, which replaces `before`.
    pub(super) fn prune_usage(&self, before: &Live) {
        let Some(usage) = before.channel_usage().filter(|_| before.digest() != self.digest())
        else {
            return;
        };
        let fields = |live: &Live, name: &str| {
            let On::Trigger(index) = live.find_trigger(name)? else { return Some(Vec::new()) };
            Some(live.image().fields(index).map(|field| field.name.to_owned()).collect())
        };
        let mut state = usage.state();
        // Expire the usage of changed triggers, so that games failing on them cannot block the fix.
        state.used_triggers.retain(|name, _| fields(self, name) == fields(before, name));
        let rules = std::cell::LazyCell::new(|| self.kill_targets().collect::<BTreeSet<&str>>());
        let Counts { evaluations, errors, fires, drops } = &mut state.totals;
        for tally in [evaluations, errors] {
            tally.retain(|name, _| name == OTHER || self.find_trigger(name).is_some());
        }
        fires.retain(|name, _| name == OTHER || rules.contains(name.as_str()));
        drops.retain(|name, items| {
            let Some(table) = self.image().table_named(name) else { return name == OTHER };
            let has = |item: &str| {
                self.image().entries(table.index).any(|one| one.entry.gives == Gives::Item(item))
            };
            items.retain(|item, _| item == OTHER || has(item));
            true
        });
    }

    /// This node's traffic since the live generation began.
    pub fn traffic(&self) -> VersionTraffic {
        let traffic = self.channel_usage().and(self.traffic.as_ref());
        let counts =
            traffic.map(|one| one.counts.lock().unwrap_or_else(PoisonError::into_inner).clone());
        let counts = counts.unwrap_or_default();
        let weights = counts
            .drops
            .keys()
            .filter_map(|table| Some((table.clone(), self.weights(table)?)))
            .collect();
        VersionTraffic {
            version: self.version().to_owned(),
            digest: self.digest(),
            nodes: 1,
            counts,
            weights,
        }
    }

    /// Returns the weights of the items that a table draws only by weight or, if it has no weighted draws,
    /// their probabilities in billionths. Omits conditional entries, counts that start at 0 and `unique`
    /// tables, whose drops are not proportional to the weights.
    fn weights(&self, table: &str) -> Option<Tally> {
        let image = self.image();
        let table = image.table_named(table)?.index;
        if Draws::unpack(image.head(table)?.rolls).is_unique() {
            return None;
        }
        let has_draws = image.entries(table).any(|one| !one.guaranteed);
        let (mut weights, mut excluded) = (Tally::new(), Vec::new());
        for one in image.entries(table) {
            let Gives::Item(item) = one.entry.gives else { continue };
            let weight = match one.chance() {
                _ if one.conditional || one.entry.count.0 == 0 => None,
                Some(chance) => (!has_draws).then(|| (chance.probability() * 1e9).round() as u64),
                None => (!one.guaranteed).then_some(one.entry.weight.into()),
            };
            match weight {
                Some(weight) => add(&mut weights, item, weight),
                None => excluded.push(item),
            }
        }
        weights.retain(|item, _| !excluded.contains(&item.as_str()));
        Some(weights)
    }
}

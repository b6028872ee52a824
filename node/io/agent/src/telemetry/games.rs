//! The metrics of games: evaluations, errors, rules and drops. [`Counts`] bounds their cardinality.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use cairn_runtime::live::LiveTable;
use cairn_types::requests::{Durations, RequestLog, RequestRecord, Requests};
use cairn_types::traffic::{Counts, Games, Tally};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;

use super::state::encode_gauges;

/// Reads the live table at each scrape.
#[derive(Clone, Debug, Default)]
pub(super) struct GameMetrics(Arc<Mutex<Weak<LiveTable>>>);

impl GameMetrics {
    pub(super) fn watch(&self, table: &Arc<LiveTable>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Arc::downgrade(table);
    }
}

struct Channel {
    name: String,
    counts: Counts,
    requests: Requests,
    /// The live version, and each program's requests on it.
    version: String,
    programs: BTreeMap<String, RequestRecord>,
    games: Vec<Games>,
}

impl Collector for GameMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let table = self.0.lock().unwrap_or_else(PoisonError::into_inner).upgrade();
        let channels = table.iter().flat_map(|table| table.all()).filter_map(|live| {
            let games = live.usage().unwrap_or_default().games;
            Some(Channel {
                name: live.channel().to_owned(),
                counts: live.channel_usage()?.totals(),
                requests: live.channel_usage()?.read_requests(RequestLog::total),
                version: live.version().to_owned(),
                programs: live.channel_usage()?.read_requests(|log| log.programs(live.digest())),
                games,
            })
        });
        let channels: Vec<Channel> = channels.collect();
        let by = |label, tally: fn(&Counts) -> &Tally| {
            channels.iter().flat_map(move |one| {
                let counts = tally(&one.counts).iter();
                counts
                    .map(move |(name, count)| ([("channel", &*one.name), (label, &**name)], *count))
            })
        };
        let encoder = &mut encoder;
        let descriptor = ("evaluations", "Successful evaluations, by games and by this agent.");
        encode_counters(encoder, descriptor, by("trigger", |counts| &counts.evaluations))?;
        let descriptor =
            ("evaluation_errors", "Evaluations that failed, in games and in this agent.");
        encode_counters(encoder, descriptor, by("trigger", |counts| &counts.errors))?;
        let descriptor = ("rule_fires", "Evaluations in which the rule fired.");
        encode_counters(encoder, descriptor, by("rule", |counts| &counts.fires))?;
        let drops = channels.iter().flat_map(|one| {
            one.counts.drops.iter().flat_map(move |(table, items)| {
                items.iter().map(move |(item, count)| {
                    ([("channel", &*one.name), ("table", &**table), ("item", &**item)], *count)
                })
            })
        });
        encode_counters(encoder, ("drops", "Drops of the item, whatever their quantity."), drops)?;
        let services = channels.iter().filter(|one| one.requests != Requests::default());
        let requests = services.flat_map(|one| {
            let Requests { begun, finished, failed } = one.requests;
            [("begun", begun), ("finished", finished), ("failed", failed)]
                .map(|(state, count)| ([("channel", &*one.name), ("state", state)], count))
        });
        encode_counters(encoder, ("game_requests", "Requests in the scope of an SDK."), requests)?;
        encode_durations(encoder, &channels)?;
        for (descriptor, only_stuck) in [
            (("games", "Game processes that are connected through an SDK."), false),
            (("games_stuck", "Game processes that do not follow the live version."), true),
        ] {
            let samples = channels.iter().map(|one| {
                let games =
                    one.games.iter().filter(|games| !only_stuck || games.stuck_on.is_some());
                ([("channel", &*one.name)], games.map(|games| u64::from(games.count)).sum())
            });
            encode_gauges(encoder, descriptor, samples)?;
        }
        Ok(())
    }
}

/// Encodes the durations of each program's requests on the live version, in buckets that double.
fn encode_durations(encoder: &mut DescriptorEncoder, channels: &[Channel]) -> fmt::Result {
    let help = "Durations of the requests in the scope of an SDK, without long-lived ones.";
    let mut metric = encoder.encode_descriptor(
        "game_request_duration_seconds",
        help,
        None,
        MetricType::Histogram,
    )?;
    for Channel { name, version, programs, .. } in channels {
        for (program, RequestRecord { durations, .. }) in
            programs.iter().filter(|(_, record)| record.durations.count() > 0)
        {
            let end = |bucket: usize| Durations::end_ms(bucket as f64) / 1_000.0;
            let (mut buckets, mut pending, mut sum) = (Vec::new(), 0_u64, 0.0);
            for (bucket, count) in durations.buckets().into_iter().enumerate() {
                // SDKs report no sum, so each request counts with the middle of its bucket.
                sum += count as f64 * Durations::end_ms(bucket as f64 - 0.5) / 1_000.0;
                pending = pending.saturating_add(count);
                if bucket.is_multiple_of(2) {
                    buckets.push((end(bucket), std::mem::take(&mut pending)));
                }
            }
            buckets.push((f64::INFINITY, pending));
            let labels = [("channel", &**name), ("program", &**program), ("version", &**version)];
            metric.encode_family(&labels)?.encode_histogram::<NoLabelSet>(
                sum,
                durations.count(),
                &buckets,
                None,
            )?;
        }
    }
    Ok(())
}

fn encode_counters<'a, const N: usize>(
    encoder: &mut DescriptorEncoder,
    (name, help): (&str, &str),
    samples: impl Iterator<Item = ([(&'a str, &'a str); N], u64)>,
) -> fmt::Result {
    let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
    for (labels, value) in samples {
        ConstCounter::new(value).encode(metric.encode_family(&labels)?)?;
    }
    Ok(())
}

//! The requests of one web service, as its SDK counts them.

use std::collections::VecDeque;
use std::time::Duration;

use cairn_gossip::Time;
use cairn_types::requests::{BUCKETS, Durations, RequestRecord};

use super::super::game::FRAME;
use super::case::{Harm, Incident};
use super::seat::Frame;
use crate::sim::rng::Rng;

const REQUESTS_PER_SECOND: u128 = 8;
const OVERDUE_AFTER: Duration = Duration::from_secs(10);
const CLIENT_TIMEOUT: Duration = Duration::from_secs(15);
const WORKERS: usize = 8;
/// The range of the usual durations, in milliseconds.
const USUAL_MS: (u64, u64) = (8, 40);
/// The time for which a new version's cache is cold.
const COLD: Duration = Duration::from_secs(8);
/// A wave lasts for one second in so many.
const WAVE_PERIOD_S: u64 = 8;

/// The circumstances of one process, apart from its host's.
#[derive(Clone, Copy)]
pub(super) struct Role {
    /// Whether it is the shop, a second program beside the others.
    pub(super) is_shop: bool,
    /// The version's effect on it now.
    pub(super) harm: Harm,
}

enum Outcome {
    Finishes,
    Fails,
    /// Its client leaves before any response.
    Abandoned,
    Hangs,
}

pub(super) struct Service {
    /// The start of each request that hangs, and whether it is overdue.
    hung: VecDeque<(Time, bool)>,
    /// The number of requests that have begun.
    pub(super) requests_count: u64,
    /// Draws the durations, so that they change no other result.
    durations: Rng,
}

impl Service {
    pub(super) fn new(durations: Rng) -> Service {
        Service { hung: VecDeque::new(), requests_count: 0, durations }
    }

    /// Returns the requests of one frame, and whether the service stalls: some hang, and none ends in time.
    pub(super) fn run_frame(
        &mut self,
        role: Role,
        frame: Frame,
        rng: &mut Rng,
    ) -> (RequestRecord, bool) {
        let Frame { now, incident, .. } = frame;
        let (mut record, mut buckets) = (RequestRecord::default(), [0; BUCKETS]);
        let arrivals = (0..FRAME.as_millis())
            .filter(|_| (rng.below(1_000) as u128) < REQUESTS_PER_SECOND)
            .count();
        let is_full = role.harm == Harm::FullPool && self.hung.len() >= WORKERS;
        let percent = traffic_percent(role, frame);
        for _ in (0..arrivals).filter(|_| frame.has_players && !is_full) {
            if percent < 100 && !rng.percent(percent) {
                continue;
            }
            record.counts.begun += 1;
            self.requests_count += 1;
            let (outcome, ms) = (outcome(role, frame, rng), self.duration_ms(role, frame));
            match outcome {
                Outcome::Hangs => {
                    self.hung.push_back((now, false));
                    continue;
                }
                _ if u128::from(ms) >= OVERDUE_AFTER.as_millis() => record.counts.failed += 1,
                Outcome::Fails => record.counts.failed += 1,
                Outcome::Finishes => record.counts.finished += 1,
                Outcome::Abandoned => {
                    record.counts.finished += 1;
                    record.abandoned += 1;
                }
            }
            // A long poll that is declared only counts, when it ends.
            if incident != Incident::LongPolls {
                record.watched += 1;
                buckets[Durations::bucket_of(ms as f64)] += 1;
            }
        }
        let has_ended = record.counts.ended() > 0;
        for (began, is_overdue) in &mut self.hung {
            if now.since(*began) >= OVERDUE_AFTER && !std::mem::replace(is_overdue, true) {
                record.counts.failed += 1;
                buckets[Durations::bucket_of(OVERDUE_AFTER.as_millis() as f64)] += 1;
            }
        }
        let is_for_good = matches!(role.harm, Harm::HangSome | Harm::FullPool);
        self.hung.retain(|(began, _)| is_for_good || now.since(*began) < CLIENT_TIMEOUT);
        record.durations = Durations::of_buckets(buckets);
        (record, !self.hung.is_empty() && !has_ended)
    }

    fn duration_ms(&mut self, role: Role, frame: Frame) -> u64 {
        let rng = &mut self.durations;
        let usual = rng.between(USUAL_MS.0, USUAL_MS.1);
        let ms = match frame.incident {
            Incident::SlowEndpoints if rng.percent(1) => 12_000,
            Incident::SlowEndpoints if rng.percent(20) => 4_000,
            Incident::SlowRegion if frame.is_first_canary => usual * 10,
            Incident::ColdCache if is_cold(frame) => usual * 20,
            _ => usual,
        };
        match role.harm {
            Harm::Slower => ms * 50,
            Harm::OutlastClient => 4_000,
            _ => ms,
        }
    }
}

fn is_cold(frame: Frame) -> bool {
    frame.exposure.is_some_and(|exposure| exposure < COLD)
}

/// Returns the share of the usual traffic that a process gets.
fn traffic_percent(role: Role, frame: Frame) -> u64 {
    match frame.incident {
        _ if role.harm == Harm::Unready => 0,
        // The workers then outlast the first attempt and the rerun.
        Incident::QuietBaseline if !frame.has_label => 3,
        Incident::BusyCanary if !frame.has_label => 8,
        Incident::QuietCanary if frame.has_label => 5,
        Incident::SmallShop if role.is_shop => 3,
        Incident::LongPolls | Incident::RareRequests => 1,
        _ => 100,
    }
}

fn outcome(role: Role, frame: Frame, rng: &mut Rng) -> Outcome {
    let is_in_wave = (frame.now.as_millis() / 1_000).is_multiple_of(WAVE_PERIOD_S);
    let fails_if = |fails| if fails { Outcome::Fails } else { Outcome::Finishes };
    match role.harm {
        Harm::HangSome if rng.percent(20) => return Outcome::Finishes,
        Harm::HangSome | Harm::HangTimeout | Harm::FullPool => return Outcome::Hangs,
        Harm::AllFail => return Outcome::Fails,
        Harm::ThirdFail => return fails_if(rng.percent(33)),
        Harm::FifthFail if rng.percent(20) => return Outcome::Fails,
        Harm::ShopFails if role.is_shop => return Outcome::Fails,
        Harm::Waves if is_in_wave => return Outcome::Fails,
        Harm::FailsLast if frame.is_last_step => return Outcome::Fails,
        Harm::OutlastClient => return Outcome::Abandoned,
        _ => {}
    }
    match frame.incident {
        Incident::ShortHang | Incident::LongHang if frame.is_failing => Outcome::Hangs,
        Incident::FailingHost => fails_if(frame.is_failing && rng.percent(30)),
        _ if frame.is_failing => Outcome::Fails,
        Incident::RareFailures => fails_if(rng.percent(1)),
        Incident::UsualErrors if rng.percent(5) => Outcome::Abandoned,
        Incident::UsualErrors | Incident::BusyCanary | Incident::QuietCanary => {
            fails_if(rng.percent(3))
        }
        Incident::FailingShop => fails_if(role.is_shop && rng.percent(15)),
        Incident::BrokenShop => fails_if(role.is_shop),
        Incident::UsualWaves => fails_if(is_in_wave),
        Incident::ColdCache => fails_if(is_cold(frame) && rng.percent(5)),
        _ => Outcome::Finishes,
    }
}

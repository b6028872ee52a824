//! The requests of one web service, as its SDK counts them.

use std::collections::VecDeque;
use std::time::Duration;

use cairn_gossip::Time;
use cairn_types::requests::Requests;

use super::super::game::FRAME;
use super::case::{Harm, Incident};
use super::seat::Frame;
use crate::sim::rng::Rng;

const REQUESTS_PER_SECOND: u128 = 8;
/// The share of these that a quiet host gets. Its workers then outlast the first attempt and the rerun.
const QUIET_PERCENT: u64 = 3;
const OVERDUE_AFTER: Duration = Duration::from_secs(10);
const CLIENT_TIMEOUT: Duration = Duration::from_secs(15);
const WORKERS: usize = 8;

#[derive(Default)]
pub(super) struct Service {
    /// The start of each request that hangs, and whether it is overdue.
    hung: VecDeque<(Time, bool)>,
    /// The number of requests that have begun.
    pub(super) requests_count: u64,
}

impl Service {
    /// Returns the requests of one frame, and whether the service stalls: some hang, and none ends in time.
    pub(super) fn run_frame(
        &mut self,
        harm: Harm,
        frame: Frame,
        rng: &mut Rng,
    ) -> (Requests, bool) {
        let Frame { now, incident, is_failing, .. } = frame;
        let (mut counts, mut has_ended) = (Requests::default(), false);
        let arrivals = (0..FRAME.as_millis())
            .filter(|_| (rng.below(1_000) as u128) < REQUESTS_PER_SECOND)
            .count();
        let is_full = harm == Harm::FullPool && self.hung.len() >= WORKERS;
        for _ in (0..arrivals).filter(|_| frame.has_players && !is_full) {
            if frame.is_quiet && !rng.percent(QUIET_PERCENT) {
                continue;
            }
            // A long poll that is declared only counts, when it ends.
            if incident == Incident::LongPolls && !rng.percent(1) {
                continue;
            }
            counts.begun += 1;
            self.requests_count += 1;
            let fails = match frame.exposure.map_or(Harm::None, |_| harm) {
                Harm::HangSome if rng.percent(20) => false,
                Harm::HangSome | Harm::HangTimeout | Harm::FullPool => {
                    self.hung.push_back((now, false));
                    continue;
                }
                Harm::AllFail => true,
                Harm::ThirdFail => rng.percent(33),
                _ => is_failing || incident == Incident::RareFailures && rng.percent(1),
            };
            *(if fails { &mut counts.failed } else { &mut counts.finished }) += 1;
            has_ended = true;
        }
        for (_, is_overdue) in
            self.hung.iter_mut().filter(|(began, _)| now.since(*began) >= OVERDUE_AFTER)
        {
            counts.failed += u64::from(!std::mem::replace(is_overdue, true));
        }
        self.hung
            .retain(|(began, _)| harm != Harm::HangTimeout || now.since(*began) < CLIENT_TIMEOUT);
        (counts, !self.hung.is_empty() && !has_ended)
    }
}

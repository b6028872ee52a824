//! I19: a consumer with a backlog receives an event, a gap or an error within five minutes.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_gossip::Time;

use super::Violation;
use crate::history::{ConsumerIndex, History, Observation};

const SILENCE_MAX: Duration = Duration::from_secs(300);

/// Adds a violation for every five minutes of empty pages despite a backlog.
pub fn check(history: &History, found: &mut Vec<Violation>) {
    let mut stalled_since: BTreeMap<ConsumerIndex, Time> = BTreeMap::new();
    for entry in history.entries() {
        match &entry.observation {
            Observation::EmptyPage { consumer, has_backlog: true } => {
                let silence = entry.at.since(*stalled_since.entry(*consumer).or_insert(entry.at));
                if silence > SILENCE_MAX {
                    let message = format!(
                        "consumer {consumer} got only empty pages for {silence:?}, despite a backlog"
                    );
                    found.push(Violation { invariant: "I19", at: entry.at, message });
                    stalled_since.remove(consumer);
                }
            }
            Observation::EmptyPage { consumer, .. }
            | Observation::Delivered { consumer, .. }
            | Observation::SessionFailed { consumer } => {
                stalled_since.remove(consumer);
            }
            _ => {}
        }
    }
}

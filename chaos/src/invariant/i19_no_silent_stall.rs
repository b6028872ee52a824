//! I19: a consumer that has something to get receives an event, a gap or an error within five minutes.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_gossip::Time;

use super::Violation;
use crate::history::{ConsumerIndex, Happened, History};

const SILENCE_MAX: Duration = Duration::from_secs(300);

/// Adds a violation for every five minutes of empty pages in front of a backlog.
pub fn check(history: &History, found: &mut Vec<Violation>) {
    let mut stalled_since: BTreeMap<ConsumerIndex, Time> = BTreeMap::new();
    for entry in history.entries() {
        match &entry.happened {
            Happened::EmptyPage { consumer, has_backlog: true } => {
                let silence = entry.at.since(*stalled_since.entry(*consumer).or_insert(entry.at));
                if silence > SILENCE_MAX {
                    let message = format!(
                        "consumer {consumer} got only empty pages for {silence:?}, despite a backlog"
                    );
                    found.push(Violation { invariant: "I19", at: entry.at, message });
                    stalled_since.remove(consumer);
                }
            }
            Happened::EmptyPage { consumer, .. }
            | Happened::Delivered { consumer, .. }
            | Happened::SessionFailed { consumer } => {
                stalled_since.remove(consumer);
            }
            _ => {}
        }
    }
}

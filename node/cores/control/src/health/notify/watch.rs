//! Turns the fleet's findings into one message when a cause begins or becomes more severe, and one when it ends.

use std::collections::BTreeMap;

use cairn_gossip::Time;
use cairn_types::health::{Finding, Severity, by_cause};
use cairn_types::text::plural;

use super::message::{Event, Message};
use super::outbox::Outbox;
use crate::timing::{BEGIN_DELAY, END_DELAY};

/// Maximum number of announced causes, so that an outbox fits a notice. Others wait until one ends.
const ANNOUNCED_MAX: usize = 64;

/// A finding's code, and its channel or an empty text.
pub(super) type Cause = (String, String);

/// The causes whose state differs from the announced one, and since when.
#[derive(Debug, Default)]
pub(super) struct Watch(BTreeMap<Cause, Time>);

impl Watch {
    /// Queues the changes among the findings that are at least as severe as `least`.
    pub(super) fn observe(
        &mut self,
        outbox: &mut Outbox,
        (findings, least): (&[Finding], Severity),
        now: Time,
        time_ms: u64,
    ) {
        // The receiver could learn of its own failure only once that is over.
        let is_own = |one: &Finding| one.webhook.as_ref() == Some(&outbox.webhook);
        let wanted = findings.iter().filter(|one| one.severity <= least && !is_own(one));
        let wanted: Vec<Finding> = wanted.cloned().collect();
        let cause = |one: &Finding| (one.code.clone(), one.channel.clone().unwrap_or_default());
        let current: BTreeMap<Cause, _> =
            by_cause(&wanted).into_iter().map(|group| (cause(group[0]), group)).collect();
        let begun = current.iter().filter_map(|(cause, group)| {
            let is_new = outbox.announced.get(cause).is_none_or(|known| group[0].severity < *known);
            is_new.then_some(cause)
        });
        let ended = outbox.announced.keys().filter(|cause| !current.contains_key(*cause));
        let since = |cause: &Cause| (cause.clone(), self.0.get(cause).copied().unwrap_or(now));
        self.0 = begun.chain(ended).map(since).collect();
        self.0.retain(|cause, since| {
            let waited = now.since(*since);
            let (event, text) = match current.get(cause) {
                Some(group) if waited >= BEGIN_DELAY && outbox.announced.len() < ANNOUNCED_MAX => {
                    outbox.announced.insert(cause.clone(), group[0].severity);
                    (Event::Finding(group[0].severity), describe(group))
                }
                None if waited >= END_DELAY => {
                    let severity = outbox.announced.remove(cause).unwrap_or(least);
                    // One cause may have replaced another, such as a crash loop a game that was gone.
                    let open = current.keys().filter(|(_, channel)| *channel == cause.1);
                    let open: Vec<&str> = open.map(|(code, _)| code.as_str()).collect();
                    (Event::Resolved(severity), open.join(", "))
                }
                _ => return true,
            };
            outbox.push(&Message::of_finding(event, cause, &text, time_ms), time_ms);
            false
        });
    }
}

fn describe(group: &[&Finding]) -> String {
    let more = match group.len() - 1 {
        0 => String::new(),
        count => format!(" (and {} like it)", plural(count, "other finding")),
    };
    format!("{}{more}. Next step: {}", group[0].cause(), group[0].next_step)
}

#[cfg(test)]
mod tests {
    use cairn_types::health::Code;

    use super::*;

    /// Observes `findings` once a second, and returns the queue's events.
    fn run(state: &mut (Watch, Outbox, u64), findings: &[Finding], seconds: u64) -> Vec<Event> {
        let (watch, outbox, ms) = state;
        for _ in 0..seconds {
            *ms += 1_000;
            watch.observe(outbox, (findings, Severity::GameWarning), Time::from_millis(*ms), *ms);
        }
        outbox.queue.iter().map(|message| message.event).collect()
    }

    #[test]
    fn a_warning_that_becomes_a_problem_is_announced_again() {
        let gone = |is_lost| [Finding::new(Code::GameGone, "a", "start it").confirmed_if(is_lost)];
        let state = &mut Default::default();
        for is_lost in [false, true, false, true] {
            run(state, &gone(is_lost), 60);
        }
        let [warning, problem] = [Severity::GameWarning, Severity::Problem].map(Event::Finding);
        assert_eq!(run(state, &[], 60), [warning, problem, Event::Resolved(Severity::Problem)]);
    }

    #[test]
    fn a_fleet_wide_cause_is_one_message_when_it_begins_and_one_when_it_ends() {
        let looping = |node| Finding::new(Code::CrashLoop, node, "roll back").on_channel("h/p");
        let pending = Finding::new(Code::ReloadPending, "busy", "wait");
        let findings = [looping("a"), looping("b"), looping("c"), pending];
        let state = &mut Default::default();
        let (begin, end) = (Event::Finding(Severity::Problem), Event::Resolved(Severity::Problem));
        run(state, &findings, 10);
        assert_eq!(run(state, &[], 60), []);
        assert_eq!(run(state, &findings, 60), [begin]);
        let reason = &state.1.queue[0].reason;
        assert_eq!(reason, "a (and 2 other findings like it). Next step: roll back");
        run(state, &[], 20);
        assert_eq!(run(state, &findings[1..], 60), [begin]);

        // Another controller takes over.
        *state = (Watch::default(), Outbox::decode(&state.1.encode()).unwrap(), state.2);
        assert_eq!(run(state, &findings, 60), [begin]);
        assert_eq!(run(state, &[], 60), [begin, end]);
    }
}

//! The troubles that a node reports about a channel's servers.

use std::collections::BTreeSet;

use cairn_types::text::name_list;

use super::Monitor;
use crate::facts::inference::slot::{Slot, Status};
use crate::facts::runs::Kind;
use crate::timing::{RESTART_MAX, SILENCE_TIMEOUT};
use crate::{GameHealth, Trouble, TroubleCodes};

impl Monitor {
    /// Returns the channel's entry in this node's report, unless there is nothing to report.
    pub fn report(&self, channel: &str) -> Option<GameHealth> {
        let (slots, now) = (|| self.slots.iter(), self.observed_at);
        let detailed =
            |trouble: Trouble, detail: &String| (trouble, format!("{}: {detail}", trouble.text()));
        let error =
            slots().find_map(|slot| slot.server.error.as_ref()).or(self.busy_error.as_ref());
        let programs = |trouble, is_affected: &dyn Fn(&&Slot) -> bool| {
            let names: BTreeSet<_> =
                slots().filter(is_affected).map(|one| &one.server.name).collect();
            (!names.is_empty()).then(|| detailed(trouble, &name_list(&Vec::from_iter(names))))
        };
        let problem = (error.map(|error| detailed(Trouble::ProbeFailing, error)))
            .or_else(|| programs(Trouble::CrashLoop, &|slot| slot.has_crashed_out(now)));
        let is_hung =
            |slot: &&Slot| slot.status == Status::Hung && slot.server.quiet_for >= SILENCE_TIMEOUT;
        let alike =
            |gone: &Slot| Vec::from_iter(slots().filter(|one| one.server.name == gone.server.name));
        let is_running = |alike: &[&Slot]| alike.iter().any(|one| one.server.is_running());
        let is_supervised = |alike: &[&Slot]| alike.iter().any(|one| one.is_supervised());
        // Two deploys make no server a match.
        let match_length = |alike: &[&Slot]| {
            let routine = alike.iter().filter(|one| one.endings().is_routine(2));
            routine.filter_map(|one| one.match_length()).max()
        };
        // A match needs no replacement while others run, or for a while if they start on demand.
        let is_between_matches = |alike: &[&Slot]| {
            match_length(alike).is_some_and(|length| {
                let pause = if is_supervised(alike) { RESTART_MAX } else { length * 4 };
                is_running(alike) || alike.iter().any(|one| one.vacancy(now) < pause)
            })
        };
        let is_gone = |slot: &&Slot| slot.is_gone(now) && !is_between_matches(&alike(slot));
        // Matches that start on demand may only lack players.
        let has_lost_program = slots().filter(is_gone).any(|gone| {
            let alike = alike(gone);
            let plays_matches =
                Kind::of(&gone.server.name) == Kind::Match || match_length(&alike).is_some();
            // After an earlier scale-in, the last server may only be restarting.
            let is_restarting = alike.iter().any(|one| one.vacancy(now) < RESTART_MAX);
            let was_tool =
                |one: &&Slot| slots().any(|other| one.was_tool_beside(&other.server, now));
            !is_running(&alike)
                && !is_restarting
                && !alike.iter().all(was_tool)
                && (!plays_matches || is_supervised(&alike))
        });
        let warning = (self.signal.as_ref().map(|reason| detailed(Trouble::Signal, reason)))
            .or_else(|| programs(Trouble::Hung, &is_hung))
            .or_else(|| programs(Trouble::Gone, &is_gone));
        let (problem_code, problem) = problem.unzip();
        let (warning_code, warning) = warning.unzip();
        let history = self.reported.clone();
        (problem.is_some() || warning.is_some() || !history.0.is_empty()).then(|| GameHealth {
            channel: channel.to_owned(),
            history,
            problem,
            warning,
            codes: TroubleCodes { problem: problem_code, warning: warning_code },
            has_lost_program,
        })
    }
}

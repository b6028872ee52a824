//! Effects that components request from the event loop.

use std::collections::VecDeque;

use cairn_core::Input;
use cairn_gossip::Time;
use cairn_types::text::with_sources;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::completion::Completion;
use super::deadlines::Clock;
use super::error::Ended;

/// Collects effects. The loop applies them after the component has returned, so the core is never re-entered.
pub(crate) struct Effects {
    clock: Clock,
    inputs: VecDeque<Input>,
    tasks: JoinSet<()>,
    completions: mpsc::UnboundedSender<Completion>,
    is_report_due: bool,
    ended: Option<Ended>,
}

impl Effects {
    pub(crate) fn new(clock: Clock, completions: mpsc::UnboundedSender<Completion>) -> Effects {
        Effects {
            clock,
            inputs: VecDeque::new(),
            tasks: JoinSet::new(),
            completions,
            is_report_due: false,
            ended: None,
        }
    }

    pub(crate) fn now(&self) -> Time {
        self.clock.now()
    }

    pub(crate) fn instant(&self, at: Time) -> tokio::time::Instant {
        self.clock.instant(at)
    }

    pub(crate) fn input(&mut self, input: impl Into<Input>) {
        self.inputs.push_back(input.into());
    }

    pub(crate) fn next_input(&mut self) -> Option<Input> {
        self.inputs.pop_front()
    }

    /// Returns the background tasks. A shutdown aborts them, and waits for the blocking ones.
    pub(crate) fn tasks(&mut self) -> &mut JoinSet<()> {
        &mut self.tasks
    }

    pub(crate) fn completions(&self) -> mpsc::UnboundedSender<Completion> {
        self.completions.clone()
    }

    /// Runs a task in the background, and delivers its result to the loop.
    pub(crate) fn spawn(
        &mut self,
        task: impl Future<Output = Option<Completion>> + Send + 'static,
    ) {
        let completions = self.completions();
        self.tasks.spawn(async move {
            // The receiver is gone only after the loop has stopped.
            if let Some(completion) = task.await {
                let _ = completions.send(completion);
            }
        });
    }

    /// Schedules an update of the status that this node reports to its peers.
    pub(crate) fn schedule_report(&mut self) {
        self.is_report_due = true;
    }

    pub(crate) fn take_report_due(&mut self) -> bool {
        std::mem::take(&mut self.is_report_due)
    }

    /// Stops the agent. The first reason wins.
    pub(crate) fn stop(&mut self, ended: Ended) {
        self.ended.get_or_insert(ended);
    }

    /// Stops the agent after a disk error. The failed write may not be durable, so nothing more may be
    /// acknowledged. The next start recovers from disk.
    pub(crate) fn fail(&mut self, error: &dyn std::error::Error, restart: bool) {
        let reason = with_sources(error);
        tracing::error!(reason, "disk I/O failed; stopping (the next start recovers from disk)");
        self.stop(Ended { reason, restart });
    }

    /// Returns the stop reason, once the agent is stopping.
    pub(crate) fn ended(&self) -> Option<&Ended> {
        self.ended.as_ref()
    }
}

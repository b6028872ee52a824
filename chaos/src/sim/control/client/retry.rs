//! Interrupted and retried rollbacks.

use cairn_control::command::{Author, Caller};
use cairn_types::exit::Exit;

use super::{Intent, Request};
use crate::sim::control::cluster::{Cluster, Event};
use crate::timeline::{Command, EtcdHealth, Purpose};

impl Cluster {
    /// Decides at random whether a command has a very short timeout, or loses its agent's response.
    pub(super) fn is_interrupted(&mut self, request: &Request) -> bool {
        // Aborts are rare.
        let percent = if matches!(request.intent, Intent::Abort) { 45 } else { 20 };
        self.workload.has_retries && request.intent.is_rollback() && self.rng.percent(percent)
    }

    pub(super) fn caller<'a>(&self, request: &Request, author: &'a Author) -> Caller<'a> {
        Caller {
            key: self.keys.key(request.holder).0,
            actor: &author.actor,
            reason: &author.reason,
        }
    }

    /// May schedule the same command again.
    pub(super) fn rollback_ended(&mut self, request: &Request, command: &Command) {
        let (percent, after) = match command.exit {
            _ if !self.workload.has_retries => return,
            Exit::Ok if command.purpose != Purpose::Other => (25, "success"),
            Exit::Timeout => (80, "a timeout"),
            Exit::Unreachable => (80, "no answer"),
            _ => return,
        };
        if self.rng.percent(percent) {
            self.observer.coverage.count(format!("repeated after {after}"));
            let delay = self.millis(0, 6_000);
            self.after(delay, Event::Repeat(command.series, Box::new(request.clone())));
        }
    }

    /// Repeats a command at any agent. Its operator may escalate: from an abort to a rollback, or to break-glass.
    pub(in crate::sim::control) fn repeat(&mut self, series: u32, mut request: Request) {
        let escalates =
            self.rng.percent(if self.etcd.health == EtcdHealth::Healthy { 15 } else { 60 });
        match &mut request.intent {
            _ if self.workload.is_paused(self.world.now) => return,
            Intent::Rollback { break_glass, .. } => *break_glass |= escalates,
            abort if self.rng.percent(35) => {
                *abort = Intent::Rollback {
                    from: None,
                    to: None,
                    overrides: false,
                    break_glass: escalates,
                };
            }
            _ => {}
        }
        if let Some(slot) =
            self.pick(&self.command_targets()).and_then(|slot| self.route(slot, &request))
        {
            self.observer.coverage.count(format!("repeated {}", request.intent.name()));
            self.log(format!("command {series} is repeated"));
            self.run_command(slot, request, Some(series));
        }
    }
}

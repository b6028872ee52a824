//! Signs and proposes the directives that the control plane decides for the leader.

use std::time::Duration;

use cairn_control::rollout::{Action, Agenda, Decision};
use cairn_gossip::Directive;
use cairn_trust::identity::sign_directive;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use super::evidence::EvidenceStore;
use super::measurement::measure;
use crate::agent::{AgentHandle, ProposeError};

/// The period while some channel needs the leader. Otherwise the driver sleeps.
const POLL_PERIOD: Duration = Duration::from_millis(200);
/// The backoff after a directive could not be written.
const BACKOFF: Duration = Duration::from_secs(2);

/// Runs until a request finds the agent stopped, or until `stop`. In that case it stores
/// the latest evidence first: operators may already have seen a failure that no other node remembers.
pub(super) async fn run(agent: AgentHandle, mut stop: oneshot::Receiver<()>) {
    if !agent.is_controller() {
        return;
    }
    let mut polls = tokio::time::interval(POLL_PERIOD);
    polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut logged, mut loaded, mut store) = (Vec::new(), Vec::new(), EvidenceStore::default());
    let mut measuring = JoinSet::new();
    let mut has_agenda = agent.shared.has_agenda.subscribe();
    loop {
        let is_waiting = loaded.is_empty() && measuring.is_empty();
        let due = async {
            if is_waiting {
                // `agent` keeps the sender alive.
                drop(has_agenda.wait_for(|has_agenda| *has_agenda).await);
            }
            polls.tick().await
        };
        let is_last = tokio::select! {
            biased;
            _ = &mut stop => true,
            _ = due => false,
        };
        let readings = std::iter::from_fn(|| measuring.try_join_next()).flatten().collect();
        let Ok(agenda) = agent.decisions(std::mem::take(&mut loaded), readings).await else {
            return;
        };
        if is_last {
            if let Some((key, agenda)) = agenda {
                store.flush(&agent, agenda.to_store, &key).await;
            }
            return;
        }
        let Some((key, Agenda { decisions, to_load, to_store, to_measure, next_in })) = agenda
        else {
            continue;
        };
        if let Some(next_in) = next_in.filter(|next_in| *next_in < POLL_PERIOD) {
            polls.reset_after(next_in);
        }
        for query in to_measure {
            if let Some(gate) = agent.shared.gates.get(&query.gate) {
                measuring.spawn(measure(gate.clone(), query));
            }
        }
        let mut errors = Vec::new();
        for Decision { action, directive, expected } in decisions {
            let proposed = match sign_directive(&directive, &key) {
                Ok(signed) => agent.propose(signed, expected).await,
                Err(fault) => Err(ProposeError::Refused { reason: fault.to_string() }),
            };
            match proposed {
                Ok(_) => {
                    if action == Action::RollBack {
                        agent.metrics().automatic_rollback();
                    }
                    log(action, &directive);
                }
                Err(ProposeError::Stopped(_)) => return,
                // The channel changed concurrently. The next poll sees the new state.
                Err(ProposeError::Conflict { .. }) => {}
                Err(error) => {
                    let (channel, error) = (directive.channel, error.to_string());
                    if !logged.contains(&channel) {
                        tracing::warn!(
                            channel,
                            ?action,
                            error,
                            "cannot write the leader's directive; retrying"
                        );
                    }
                    errors.push(channel);
                }
            }
        }
        for (channel, current) in to_load {
            if let Some(stored) = store.load(&agent, &channel, current).await {
                loaded.push((channel, stored));
                polls.reset_immediately();
            }
        }
        for (channel, evidence) in to_store {
            store.store(&agent, channel, evidence, &key).await;
        }
        logged = errors;
        if !logged.is_empty() {
            polls.reset_after(BACKOFF);
        }
    }
}

fn log(action: Action, directive: &Directive) {
    let Directive { channel, generation, target, reason, .. } = directive;
    let version = &target.version;
    match action {
        Action::Advance => tracing::info!(channel, generation, version, reason, "rollout advanced"),
        Action::Complete => {
            tracing::info!(channel, generation, version, reason, "rollout completed")
        }
        Action::ReplaceCanary => tracing::info!(channel, generation, version, "canary replaced"),
        Action::Confirm => {
            tracing::info!(channel, generation, version, "bridge release confirmed")
        }
        Action::RollBack => {
            let plan = directive.plan.as_ref().and_then(|plan| Directive::decode(&plan.body).ok());
            let failed = plan.map(|plan| plan.target.version);
            tracing::warn!(channel, generation, failed, version, reason, "rollout rolled back");
        }
        Action::ReapplyBreakGlass => {
            tracing::warn!(channel, generation, version, reason, "break-glass rollback reapplied");
        }
    }
}

//! Applies kill switches to the games on this machine, and answers the operators who wait for them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cairn_control::records::kill::{Disabled, Kill, Kills, Record, Register};
use cairn_core::StageFault;
use cairn_gossip::notice::NOTICES_SUBJECT;
use cairn_gossip::{Fault, Input, Notice, Time};
use cairn_runtime::live::{KillState, LiveTable};
use cairn_runtime::stage::StageError;
use cairn_store::Store;
use cairn_trust::identity::Verifier;
use cairn_types::text::with_sources;
use tokio::sync::oneshot;

use super::games::Games;
use crate::agent::interface::effects::Effects;
use crate::agent::interface::error::KillError;
use crate::telemetry::Metrics;

/// Retry interval for failed file writes.
const RETRY_PERIOD: Duration = Duration::from_secs(1);

type Reply = oneshot::Sender<Result<(), KillError>>;

/// Pending kill switch requests and file writes.
pub(crate) struct KillSwitches {
    live: Arc<LiveTable>,
    games: Arc<Games>,
    store: Store,
    verifier: Arc<Verifier>,
    metrics: Arc<Metrics>,
    /// The channels whose files for games could not be written.
    unwritten: BTreeMap<String, StageFault>,
    retry_at: Time,
    waiting: Vec<(Record, Reply)>,
}

/// Resolves the rules to disable in a version. `is_in` tests whether a rule is in a fragment.
pub(crate) fn resolve_disabled(
    disabled: &Disabled,
    is_in: impl Fn(&str, &str) -> bool,
) -> KillState {
    KillState { kills: cairn_sdk::Kills::new(disabled.names(is_in)), changes: disabled.changes }
}

impl KillSwitches {
    pub(crate) fn new(
        live: Arc<LiveTable>,
        games: Arc<Games>,
        store: Store,
        verifier: Arc<Verifier>,
        metrics: Arc<Metrics>,
    ) -> KillSwitches {
        KillSwitches {
            live,
            games,
            store,
            verifier,
            metrics,
            unwritten: BTreeMap::new(),
            retry_at: Time::ZERO,
            waiting: Vec::new(),
        }
    }

    /// Submits an operator's verified record. Replies once the record is in effect on this node.
    pub(crate) fn submit(&mut self, record: Record, reply: Reply, kills: &Kills, fx: &mut Effects) {
        if kills.outcome(&record).is_none() {
            fx.input(Input::Notice(record.notice()));
        }
        self.waiting.push((record, reply));
        self.answer(kills);
    }

    fn answer(&mut self, kills: &Kills) {
        let is_done = |(record, reply): &mut (Record, Reply)| {
            reply.is_closed() || kills.outcome(record).is_some()
        };
        for (record, reply) in self.waiting.extract_if(.., is_done) {
            if let Some(outcome) = kills.outcome(&record) {
                let _ = reply.send(outcome.map_err(KillError::superseded));
            }
        }
    }

    /// Fails the latest submission after the replica has rejected it, for example at its record limit.
    pub(crate) fn on_refused(&mut self, fault: &Fault) {
        if let Some((_, reply)) = self.waiting.pop() {
            let _ = reply.send(Err(match fault {
                Fault::OverLimit { subject: NOTICES_SUBJECT, .. } => KillError::TooManyNames,
                _ => KillError::Refused { reason: fault.to_string() },
            }));
        }
    }

    /// Applies a kill switch register that has become durable.
    pub(crate) fn on_stored(&mut self, notice: &Notice, kills: &mut Kills, fx: &mut Effects) {
        let register = match self.verifier.kill(notice) {
            Ok(register) => register,
            Err(error) => {
                return tracing::error!(
                    %error,
                    "stored kill switch failed verification; not applied"
                );
            }
        };
        let Kill { channel, rule, off, actor, reason, .. } = register.effective().clone();
        tracing::info!(channel, rule, off, actor, reason, "kill switch changed");
        kills.insert(register, fx.now());
        self.apply(&channel, kills, fx);
        self.answer(kills);
    }

    /// Removes a register that the replica dropped because all its records are signed by revoked keys.
    /// Returns its latest record if that is an expiry.
    pub(crate) fn on_revoked(
        &mut self,
        notice: &Notice,
        kills: &mut Kills,
        fx: &mut Effects,
    ) -> Option<Kill> {
        let register = Register::decode(notice).ok()?;
        kills.remove(&register, fx.now());
        self.apply(&register.effective().channel, kills, fx);
        Some(register.latest().kill.clone()).filter(|latest| latest.ends.is_some())
    }

    /// Enables a rule whose revoked kill switch was not replaced.
    pub(crate) fn on_lapsed(
        &mut self,
        Kill { channel, rule, .. }: &Kill,
        kills: &Kills,
        fx: &mut Effects,
    ) {
        tracing::warn!(
            channel,
            rule,
            "rule enabled again: its kill switch was signed by a revoked key"
        );
        self.apply(channel, kills, fx);
    }

    /// Restores the files of every channel.
    pub(crate) fn rewrite(&mut self, kills: &Kills, fx: &mut Effects) {
        tracing::debug!("writing the files for local games again");
        self.live.clone().all().for_each(|live| self.apply(live.channel(), kills, fx));
    }

    /// Returns the reason why the files of a live generation could not be written.
    pub(crate) fn fault(&self, channel: &str, generation: u64) -> Option<&StageFault> {
        let fault = self.unwritten.get(channel)?;
        (self.live.load(channel)?.generation() == generation).then_some(fault)
    }

    /// Writes a channel's kill switches, together with any missing file of its live version.
    fn apply(&mut self, channel: &str, kills: &Kills, fx: &mut Effects) {
        fx.schedule_report();
        // A later activation applies the kill switches itself.
        let Some(live) = self.live.load(channel) else { return };
        let disabled = resolve_disabled(&kills.disabled(channel), |rule, fragment| {
            live.has_rule_in(rule, fragment)
        });
        self.games.restore_state(self.store.dir());
        let written = self.live.set_kills(channel, &disabled, self.store.dir());
        let Err(error) = written.and(self.games.share(channel)) else {
            self.unwritten.remove(channel);
            return;
        };
        self.retry_at = fx.now().plus(RETRY_PERIOD);
        let reason = with_sources(&error);
        if self.unwritten.insert(channel.to_owned(), StageError::from(error).fault()).is_none() {
            tracing::error!(
                channel,
                reason,
                "cannot write the version and kill switches for local games; retrying"
            );
            self.metrics.alarm();
        }
    }

    /// Retries failed file writes periodically.
    pub(crate) fn poll(&mut self, kills: &Kills, fx: &mut Effects) {
        if fx.now() >= self.retry_at {
            self.unwritten.clone().keys().for_each(|channel| self.apply(channel, kills, fx));
        }
    }

    pub(crate) fn has_unwritten(&self) -> bool {
        !self.unwritten.is_empty()
    }
}

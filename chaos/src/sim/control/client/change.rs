//! The start of a command that changes a channel: decide, sign and propose.

use std::time::Duration;

use cairn_bridge as bridge;
use cairn_bundle::trust::Role;
use cairn_control::command::{
    self, Author, Caller, Change, Goal, Planner, ROLLOUT, Release, RollbackRequest, breaking, plan,
};
use cairn_gossip::directive::DELEGATED_FORMAT;
use cairn_gossip::policy::POLICY_FORMAT;
use cairn_gossip::{BundleRef, DelegationProof, Policy, RolloutStrategy, Step};
use cairn_types::channels::{self, Channel};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::status::Status;

use super::{Intent, Next, Phase, Request, wait};
use crate::sim::control::Bug;
use crate::sim::control::cluster::Cluster;
use crate::sim::control::keys::Holder;
use crate::timeline::{Attempt, Claim, Command, Rollback, Writer};

/// Returns the rollout strategy that a bridge's policy prescribes.
pub(in crate::sim::control) fn policy_strategy(holder: Holder) -> Option<RolloutStrategy> {
    let strategy = plan::strategy(vec![Step::BasisPoints(2_000)], Duration::from_secs(4));
    strategy.ok().filter(|_| holder == Holder::StagedBridge)
}

impl Cluster {
    pub(super) fn start_change(
        &mut self,
        slot: usize,
        request: &Request,
        author: &Author,
        entry: &mut Command,
    ) -> Next {
        let mut node = self.node(slot).ok_or_else(|| Failure::internal("no agent"))?;
        let (status, mut view) = (node.status(), node.channel(request.channel)?);
        view.new_is_strict &= self.workload.has_strict_versions;
        if self.has(Bug::AbandonedStayOnLine) {
            view.line = view.versions.iter().skip(1).cloned().collect();
        }
        let next = self.change_channel(slot, (request, author), (&view, &status), entry);
        if !matches!(next, Ok(Some(Phase::Discovering)))
            && let Some((arguments, base)) = request.intent.arguments().zip(view.chain.first())
        {
            let is_refused = next.is_err();
            entry.attempt = Some(Attempt { arguments, base: base.directive, is_refused });
        }
        next
    }

    fn change_channel(
        &mut self,
        slot: usize,
        (request, author): (&Request, &Author),
        (view, status): (&Channel, &Status),
        entry: &mut Command,
    ) -> Next {
        let seed = self.rng.next() as u32;
        let target = self.target(request, author, view)?;
        let waits = match request.intent {
            Intent::Release { .. } | Intent::Return { .. } | Intent::Reconcile { .. } => {
                breaking::must_wait(view, &target, status)
            }
            Intent::Freeze(_) | Intent::Pause(_) | Intent::Promote { .. } => {
                breaking::is_unconfirmed(view, status)
            }
            _ => false,
        };
        if waits {
            return Ok(Some(Phase::Discovering));
        }
        entry.must_fetch = !self.is_on_disk(slot, &target.digest);
        entry.rollback = self.guaranteed_rollback(slot, request, &target);
        let change = self.decide(slot, request, target.clone(), (view, status), seed)?;
        let step = match &change {
            Some(change) => change.rollout.clone(),
            None => view.rollout.as_ref().and_then(|rollout| rollout.to_plan().ok()),
        };
        let awaits_rollout = matches!(
            request.intent,
            Intent::Release { strategy: None, .. } | Intent::Return { .. }
        );
        if awaits_rollout && step.is_some() {
            self.observer.coverage.count("rollout awaits a canary");
        }
        let step = step.filter(|_| !request.intent.follows_rollout() && !awaits_rollout);
        entry.claim = Some(Claim::Version { digest: target.digest, step });
        let Some(mut change) = change else {
            self.observer.coverage.count(format!("{} already committed", request.intent.name()));
            let goal = Goal::current(view).ok_or_else(|| Failure::internal("no goal"))?;
            return Ok(Some(request.wait_for(goal)));
        };
        if self.has(Bug::ReleasePassesFreeze) {
            change.freeze.get_or_insert(view.frozen);
        }
        let mut directive =
            change.directive(view, author, self.delegation(request.holder, &target)?)?;
        if self.has(Bug::BridgeWritesFormat3) && directive.format_min() == DELEGATED_FORMAT {
            directive.format = DELEGATED_FORMAT;
        }
        let signed = self.keys.key(request.holder).sign_directive(&directive);
        let signed = signed.map_err(|fault| Failure::usage(fault.to_string()))?;
        self.propose(
            slot,
            (Writer::Command(entry.number), entry.purpose),
            None,
            signed,
            view.generation,
        );
        Ok(Some(Phase::Proposed(Goal::of(request.channel, &change, directive.generation))))
    }

    /// Returns the change for `cairn rollout`.
    fn release(
        &self,
        slot: usize,
        intent: &Intent,
        target: BundleRef,
        (view, status): (&Channel, &Status),
        seed: u32,
    ) -> Result<Option<Change>, Failure> {
        let mut release = Release::new(target);
        match intent {
            Intent::Release { strategy: Some(strategy), .. } => {
                release.planner = Some(Planner { strategy: strategy.clone(), status, seed });
            }
            Intent::Return { from, overrides, .. } => {
                release.from = from.as_ref().map(|one| one.version.as_str());
                release.overrides = *overrides;
            }
            _ => {}
        }
        if self.has(Bug::OldJobAccepted) {
            release.from = release.from.or(view.version.as_deref());
        }
        if self.has(Bug::RepetitionSkipsCanary) && release.awaits_rollout(view) {
            return Ok(Some(Change::to(release.target, ROLLOUT)));
        }
        let machine = self.machines[slot].as_ref().filter(|_| release.needs_history(view));
        let history = machine.and_then(|one| channels::Step::list(one.history(&view.channel)).ok());
        Release { history: &history.unwrap_or_default(), ..release }.change(view)
    }

    fn target(
        &self,
        request: &Request,
        author: &Author,
        view: &Channel,
    ) -> Result<BundleRef, Failure> {
        let caller = self.caller(request, author);
        match &request.intent {
            Intent::Release { target, .. }
            | Intent::Return { target, .. }
            | Intent::Reconcile { target, .. } => Ok(target.clone()),
            Intent::Apply(change, _) | Intent::Withdraw(change, _) => Ok(change.target.clone()),
            Intent::Rollback { from, to, overrides, break_glass } => {
                let skips_checks = match (from, to) {
                    (None, None) if caller.is_retry(view) => self.has(Bug::RetryGoesFurther),
                    (None, None) => self.has(Bug::SecondRollbackGoesFurther),
                    (Some(_), None) => self.has(Bug::FromIgnored),
                    (_, Some(_)) => false,
                };
                if skips_checks {
                    return command::previous(view);
                }
                let flags = RollbackRequest {
                    from: from.as_ref().map(|one| one.version.as_str()),
                    to: to.clone(),
                    overrides: *overrides || self.has(Bug::QuarantineIgnored),
                    break_glass: *break_glass,
                    ..RollbackRequest::default()
                };
                let reason = if self.has(Bug::RetryRefused) { "" } else { caller.reason };
                command::rollback_target(view, &Caller { reason, ..caller }, &flags)
            }
            Intent::Abort => command::abort(view, &caller),
            _ => view.versions.first().cloned().ok_or_else(|| Failure::usage("no version")),
        }
    }

    /// Returns the delegation proof that a bridge needs to make `target` live.
    fn delegation(
        &self,
        holder: Holder,
        target: &BundleRef,
    ) -> Result<Option<DelegationProof>, Failure> {
        let head = self.versions.head(&target.digest).filter(|_| holder.role() == Role::Bridge);
        let Some(head) = head.cloned() else { return Ok(None) };
        let policy = Policy {
            format: POLICY_FORMAT,
            key: self.keys.key(holder).0,
            channels: vec!["arena/*".to_owned(), "hunt/*".to_owned()],
            publishers: Vec::new(),
            strategy: policy_strategy(holder),
        };
        let body = policy.encode().map_err(|fault| Failure::internal(fault.to_string()))?;
        Ok(Some(DelegationProof { policy: self.keys.key(Holder::Admin).sign(body), head }))
    }

    /// Returns the request's rollback kind, if C2 guarantees that it succeeds.
    fn guaranteed_rollback(
        &self,
        slot: usize,
        request: &Request,
        target: &BundleRef,
    ) -> Option<Rollback> {
        let kind = match &request.intent {
            Intent::Rollback { break_glass: true, .. } => Rollback::BreakGlass,
            Intent::Rollback { .. } | Intent::Abort | Intent::Reconcile { .. } => Rollback::Ordered,
            Intent::Apply(change, _) | Intent::Withdraw(change, _) if change.rollout.is_none() => {
                Rollback::Ordered
            }
            _ => return None,
        };
        let current = self.processes[slot].as_ref()?.truth.directive(request.channel)?;
        let mut holders = self.controllers().into_iter().chain([slot]);
        let is_on_line = self.observer.timeline.write_of(current)?.line.contains(&target.digest);
        // Any other change is a release, which bypasses neither a freeze nor a policy's steps (C10).
        if !is_on_line && (current.freeze || policy_strategy(request.holder).is_some()) {
            return None;
        }
        let progress = self.world.nodes[slot].agent.as_ref()?.replica().bundle(&target.digest);
        let is_retained = (current.stable_versions().any(|version| version == target)
            || (is_on_line && progress.is_some_and(|progress| progress.complete)))
            && holders.any(|holder| self.is_on_disk(holder, &target.digest));
        // Only an operator may release a version again that was itself rolled back, and only at a node that has it:
        // agents do not fetch such versions.
        let is_forbidden = current.quarantined.iter().any(|one| one.version == *target)
            && (request.holder.role() == Role::Bridge
                || !self.is_controller(slot) && !self.is_on_disk(slot, &target.digest));
        let is_served = self.processes[self.slots()]
            .iter()
            .flatten()
            .any(|one| one.truth.served_channel(request.channel).is_some());
        let works = is_retained && is_served && self.versions.is_stageable(&target.digest);
        (works && !is_forbidden && request.holder.may_write(request.channel)).then_some(kind)
    }

    /// Returns the change for a request, or `None` if it is already committed.
    fn decide(
        &self,
        slot: usize,
        request: &Request,
        target: BundleRef,
        (view, status): (&Channel, &Status),
        seed: u32,
    ) -> Result<Option<Change>, Failure> {
        match request.intent.clone() {
            Intent::Release { .. } | Intent::Return { .. } => {
                self.release(slot, &request.intent, target, (view, status), seed)
            }
            Intent::Rollback { break_glass, .. } => {
                command::rollback(view, target, None, break_glass)
            }
            Intent::Abort => command::rollback(view, target, None, false),
            Intent::Promote { all } => command::promote(view, all).map(Some),
            Intent::Pause(paused) => command::pause(view, paused).map(Some),
            Intent::Freeze(frozen) => command::freeze(view, frozen).map(Some),
            Intent::Reconcile { .. }
                if view.quarantined.iter().any(|one| one.digest == target.digest) =>
            {
                Err(Failure::new(Exit::Rollout, "WentBack: the version is quarantined"))
            }
            Intent::Reconcile { strategy, .. } => {
                // Each request is an object of its own, outside the Helm release's namespace. Only that release
                // follows the bridge's rules, so these also attempt the changes that admission must judge.
                let origin = bridge::Origin::new("other", &format!("rules-{seed}"), 1, "0");
                let resource = bridge::Request {
                    strategy: strategy.map(Ok),
                    ..bridge::Request::new(origin, &target.version, None)
                };
                let change =
                    resource.change(view, status, target, policy_strategy(request.holder), seed);
                change.map_err(|report| wait::failure(&report))
            }
            Intent::Apply(change, _) | Intent::Withdraw(change, _) => Ok(Some(*change)),
            Intent::Kill { .. } | Intent::Unkill { .. } => {
                Err(Failure::new(Exit::Internal, "not a change"))
            }
        }
    }
}

//! A Helm release: its revision history, and the `RulesetRelease` that the newest revision renders.

mod bridge;

use std::time::Duration;

use cairn_bridge::{Ledger, Origin, Request};
use cairn_gossip::{BundleRef, Directive, RolloutStrategy, Time};

pub(super) use self::bridge::Bridge;
use super::CHANNELS;
use super::client::{Intent, Request as Command};
use super::cluster::{Cluster, Event};
use super::keys::Holder;
use super::workload::BRIDGES;
use crate::sim::rng::Rng;
use crate::timeline::Revision;

const CHANNEL: &str = CHANNELS[2];
/// From this seed on, every fourth one has Helm incidents. Tests rely on the runs of the lower ones.
pub(super) const INCIDENT_SEED_MIN: u64 = 10_000;
const NAMESPACE: &str = "games";
/// Helm's default for `--history-max`.
const REVISIONS_MAX: usize = 10;

/// The chart version and the values of a revision.
#[derive(Clone, Debug, PartialEq)]
struct Spec {
    version: BundleRef,
    overriding: Option<BundleRef>,
    strategy: Option<RolloutStrategy>,
}

/// One generation of the object in the API server.
#[derive(Clone, Debug)]
struct Object {
    request: Request,
    target: BundleRef,
    /// From the object's status: the time at which a bridge first saw it.
    queued_ms: Option<u64>,
    /// From the object's status: whether it has left the queue.
    is_handled: bool,
}

#[derive(Debug)]
pub(super) struct Release {
    /// The holder of the bridges' key.
    holder: Holder,
    /// The mean time between two runs of `helm`.
    period: Duration,
    /// Newest first.
    revisions: Vec<Spec>,
    /// The spec in version control, which CI or self-heal applies again.
    committed: Option<Spec>,
    object: Option<Object>,
    /// From the object's status.
    ledger: Ledger,
    installs_count: u32,
    /// Whether the commands keep repeating an incident: a quarantine, a fix, and `helm rollback`.
    has_incidents: bool,
}

impl Release {
    pub(super) fn draw(rng: &mut Rng) -> Release {
        Release {
            holder: BRIDGES[rng.below(BRIDGES.len())],
            period: Duration::from_millis(rng.between(4_000, 10_000)),
            revisions: Vec::new(),
            committed: None,
            object: None,
            ledger: Ledger::default(),
            installs_count: 0,
            has_incidents: false,
        }
    }

    pub(super) fn with_incidents(rng: &mut Rng) -> Release {
        Release { has_incidents: true, ..Release::draw(rng) }
    }

    /// Adds a revision, or uninstalls. An unchanged spec keeps the object's generation.
    fn apply(&mut self, spec: Option<Spec>) {
        let Some(spec) = spec else {
            (self.object, self.revisions, self.ledger) = Default::default();
            return;
        };
        if self.revisions.first() != Some(&spec) {
            self.installs_count += u32::from(self.object.is_none());
            let generation =
                self.object.as_ref().map_or(1, |one| one.request.origin.generation + 1);
            let origin =
                Origin::new(NAMESPACE, "rules", generation, &self.installs_count.to_string());
            let overriding =
                spec.overriding.as_ref().map(|one| (one.version.as_str(), "emergency"));
            let request = Request::new(origin, &spec.version.version, overriding);
            self.object = Some(Object {
                request: Request { strategy: spec.strategy.clone().map(Ok), ..request },
                target: spec.overriding.as_ref().unwrap_or(&spec.version).clone(),
                queued_ms: None,
                is_handled: false,
            });
        }
        self.revisions.insert(0, spec);
        self.revisions.truncate(REVISIONS_MAX);
    }
}

impl Cluster {
    /// Runs a random `helm` command, and schedules the next one.
    pub(super) fn run_helm(&mut self) {
        let at = self.world.now;
        let is_over = at > Time::ZERO.plus(self.config.duration);
        let Some(mut release) = self.helm.take_if(|_| !is_over) else { return };
        let delay = self.rng.duration((Duration::ZERO, release.period * 2));
        self.after(delay, Event::Helm);
        if !self.workload.is_paused(at) && !self.quarantine_revision(&release) {
            let (name, spec) = self.draw_helm_command(&mut release);
            release.apply(spec);
            let object = release.object.as_ref();
            self.log(format!("helm {name}: {:?}", object.map(|one| &one.request.reason)));
            self.observer.coverage.count(format!("helm {name}"));
            let version = object.map(|one| one.target.digest);
            let is_override = object.is_some_and(|one| one.request.is_override);
            let is_seen = object.is_some_and(|one| one.queued_ms.is_some());
            let revision = Revision { at, channel: CHANNEL, version, is_override, is_seen };
            self.observer.timeline.revisions.push(revision);
        }
        self.helm = Some(release);
    }

    /// Returns a controller, and its directive on the release's channel.
    fn controller_view(&self) -> Option<(usize, &Directive)> {
        let slot = *self.operable_controllers().first()?;
        Some((slot, self.processes[slot].as_ref()?.truth.directive(CHANNEL)?))
    }

    /// Begins an incident, in which an operator rolls back the newest revision. Returns whether one has.
    fn quarantine_revision(&mut self, release: &Release) -> bool {
        let Some(newest) = release.revisions.first().filter(|_| release.has_incidents) else {
            return false;
        };
        let view = self.controller_view().filter(|(_, directive)| {
            directive.target == newest.version && !directive.line().is_empty()
        });
        let Some((slot, _)) = view.filter(|_| self.last_quarantined(release) != Some(1)) else {
            return false;
        };
        let from = Some(newest.version.clone());
        let intent = Intent::Rollback { from, to: None, overrides: false, break_glass: false };
        self.submit(slot, Command { holder: Holder::Admin, channel: CHANNEL, intent });
        true
    }

    /// Returns the index of the newest revision whose version is quarantined.
    fn last_quarantined(&self, release: &Release) -> Option<usize> {
        let quarantined = &self.controller_view()?.1.quarantined;
        release
            .revisions
            .iter()
            .position(|spec| quarantined.iter().any(|one| one.version == spec.version))
    }

    fn draw_helm_command(&mut self, release: &mut Release) -> (&'static str, Option<Spec>) {
        let choice = match self.rng.below(16) {
            choice if !release.has_incidents || self.rng.percent(20) => choice,
            _ if self.last_quarantined(release) == Some(1) => 0,
            _ => 15,
        };
        match (choice, &release.revisions[..]) {
            (0..=2, [_, previous, ..]) => ("rollback", Some(previous.clone())),
            (3 | 4, [_, _, older @ ..]) if !older.is_empty() => {
                ("rollback REVISION", self.pick(older))
            }
            (5, [newest, previous, ..]) => {
                let overriding = Some(previous.version.clone());
                ("override", Some(Spec { overriding, ..newest.clone() }))
            }
            (6 | 7, [_, ..]) => ("uninstall", None),
            (8..=11, all) if all.first() != release.committed.as_ref() => {
                ("self-heal", release.committed.clone())
            }
            _ => {
                let version = self.build_any(CHANNEL);
                if let Some(slot) = self.pick(&self.operable_controllers()) {
                    self.publish(slot, version.clone(), None);
                }
                let has_steps = release.holder == Holder::DirectBridge && self.rng.percent(65);
                let strategy = self.strategy().filter(|_| has_steps);
                release.committed = Some(Spec { version, overriding: None, strategy });
                ("upgrade", release.committed.clone())
            }
        }
    }
}

//! The bridge's core on a channel of real directives.

use std::rc::Rc;
use std::time::Duration;

use cairn_bridge::{Action, Attempt, Ledger, Origin, Report, Request, Site, Trail, WRITER};
use cairn_control::command::{self, Author, Change, ROLLBACK, ROLLOUT, fixture, plan};
use cairn_gossip::ChannelRecord;
use cairn_gossip::directive::Kind;
use cairn_gossip::rollout::RolloutAction;
use cairn_types::channels::{Channel, Step};
use cairn_types::status::Status;

use super::{Fate, Object, Outcome, Values, Version};

#[derive(Clone)]
pub(crate) struct System {
    record: Option<ChannelRecord>,
    current: Rc<Channel>,
    history: Vec<Step>,
    fleet: Rc<Status>,
    time_ms: u64,
    /// The object's status: its ledger, its uid and generation, and the time since which that is queued.
    ledger: Ledger,
    observed: ((u8, i64), Option<u64>),
    /// The generation that the status calls ready.
    ready: Option<i64>,
    /// The bridge's memory.
    attempt: Option<Attempt>,
    trail: Option<Trail>,
}

impl System {
    pub(crate) fn new() -> System {
        let fleet = r#"{"node":"a","name":"one","uptime_ms":60000,"members":[],
            "channels":[{"channel":"hunt/prod","generation":0,"active_generation":0,"progress":"active"}],
            "coordinator":{"reachable":true}}"#;
        System {
            record: None,
            current: Rc::new(fixture::History::default().current()),
            history: Vec::new(),
            fleet: Rc::new(serde_json::from_str(fleet).unwrap()),
            time_ms: 0,
            ledger: Ledger::default(),
            observed: ((0, 0), None),
            ready: None,
            attempt: None,
            trail: None,
        }
    }

    pub(crate) fn outcome(&self) -> Outcome {
        Outcome {
            changes: self.changes().map(|one| (one.digest.0[0], one.step.is_some())).collect(),
            live: self.current.stable_versions().first().map_or(0, |one| one.digest.0[0]),
        }
    }

    fn changes(&self) -> impl DoubleEndedIterator<Item = &Step> {
        self.history.iter().rev().filter(|one| one.kind != Some(Kind::Continuation))
    }

    pub(crate) fn reports_hidden_version(&self) -> bool {
        let warning = self.ledger.warning(&self.current, &self.history, self.time_ms);
        warning.is_some_and(|warning| warning.starts_with("VersionHidden"))
    }

    fn is_quarantined(&self, version: u8) -> bool {
        self.current.quarantined.iter().any(|one| one.digest.0[0] == version)
    }

    pub(crate) fn changes_count(&self) -> usize {
        self.changes().count()
    }

    /// Returns the position of the bridge's last release of `version`, among the changes from `start` on.
    pub(crate) fn release_since(&self, start: usize, version: u8) -> Option<usize> {
        let is_release = |one: &Step| {
            (one.kind, one.digest.0[0], &*one.writer) == (Some(Kind::Release), version, WRITER)
        };
        let releases = self.changes().enumerate().skip(start).filter(|(_, one)| is_release(one));
        releases.last().map(|(index, _)| index)
    }

    pub(crate) fn desired(&self) -> u8 {
        self.current.digest.map_or(0, |digest| digest.0[0])
    }

    pub(crate) fn previous(&self) -> Option<u8> {
        self.current.previous().map(|one| one.digest.0[0])
    }

    pub(crate) fn is_frozen(&self) -> bool {
        self.current.frozen
    }

    pub(crate) fn is_ready(&self, version: u8) -> bool {
        self.desired() == version && self.current.rollout.is_none()
    }

    /// Returns whether `version` is fully rolled out, or a rollback can return to it.
    pub(crate) fn is_on_line(&self, version: u8) -> bool {
        let is_earlier = self.current.line.iter().any(|one| one.digest.0[0] == version);
        self.is_ready(version) || is_earlier && !self.is_quarantined(version)
    }

    /// Returns the versions that a rollback to `version` removes.
    pub(crate) fn after(&self, version: u8) -> impl Iterator<Item = u8> {
        let line = self.current.line.iter().map(|one| one.digest.0[0]);
        [self.desired()].into_iter().chain(line).take_while(move |one| *one != version)
    }

    /// Returns the version of a running rollout that a person has started.
    pub(crate) fn manual_canary(&self) -> Option<u8> {
        let latest = self.changes().next_back().filter(|_| self.current.rollout.is_some())?;
        (latest.writer == ROLLOUT).then_some(latest.digest.0[0])
    }

    pub(crate) fn hotfix(&mut self, number: u8, is_staged: bool) {
        let channel = fixture::History { record: self.record.clone() };
        let rollout = is_staged.then(|| channel.steps());
        self.run_command(&Change { rollout, ..Change::to(fixture::version(number), ROLLOUT) });
    }

    pub(crate) fn roll_back(&mut self) {
        let change = Change::to(self.current.previous().unwrap().clone(), ROLLBACK);
        self.run_command(&Change { freeze: Some(self.current.frozen), ..change });
    }

    pub(crate) fn delete_object(&mut self) {
        self.withdraw(&Site::new("east", "games"), None);
    }

    pub(crate) fn toggle_freeze(&mut self) {
        self.run_command(&command::freeze(&self.current, !self.current.frozen).unwrap());
    }

    pub(crate) fn stop_bridge(&mut self) {
        (self.attempt, self.trail) = (None, None);
    }

    /// Returns whether a new bridge changes the channel for a handled spec, if the CRD of 0.9 has pruned the status.
    pub(crate) fn decides_again_after_pruning(&self, object: Object) -> bool {
        // A withdrawal names the generation that began the rollout, so it counts as a late directive.
        let is_withdrawn = self
            .history
            .first()
            .is_some_and(|one| (one.kind, &*one.writer) == (Some(Kind::AutomaticRollback), WRITER));
        if self.observed.1.is_some() || self.is_ready(object.version.0) || is_withdrawn {
            return false;
        }
        let mut status = serde_json::to_value(&self.ledger).unwrap();
        status["helmRevisionOne"].take();
        for spec in status["specs"].as_array_mut().unwrap() {
            spec.as_object_mut().unwrap().remove("afterFailure");
        }
        let mut pruned = System { ledger: serde_json::from_value(status).unwrap(), ..self.clone() };
        pruned.stop_bridge();
        pruned.reconcile(object);
        pruned.history.len() > self.history.len()
    }

    /// Runs the bridge and the leader until neither has anything to write.
    pub(crate) fn reconcile(&mut self, object: Object) {
        let Object { uid, generation, revision, version, values, overriding, is_stuck } = object;
        let strategy = match (values, version.1) {
            (Values::Immediate, _) => None,
            (Values::Staged(0), Fate::Refused) => Some(Err(Report::stalled("Refused", ""))),
            _ => Some(Ok(plan::strategy(vec!["100%".parse().unwrap()], Duration::ZERO).unwrap())),
        };
        let origin = Origin::new("games", "rules", generation, &uid.to_string());
        let pinned = overriding.map(|number| number.to_string());
        let pinned = pinned.as_deref().map(|pinned| (pinned, "incident"));
        let request = Request { strategy, ..Request::new(origin, &version.0.to_string(), pinned) };
        let version = overriding.map_or(version, |number| Version(number, Fate::Good));
        if self.observed.0.0 != uid {
            (self.ledger, self.ready, self.trail) = Default::default();
        }
        let is_next = self.trail.is_some();
        self.trail.get_or_insert_default().observe(generation, Some(revision), is_next);
        self.ledger.record(&request, &self.current.channel, Some(revision), self.ready);
        if self.observed.0 != (uid, generation) {
            (self.observed, self.attempt) = (((uid, generation), Some(self.time_ms)), None);
        }
        let mut attempt = self.attempt.take().unwrap_or(Attempt::new(self.observed.1.unwrap_or(0)));
        if self.observed.1.is_none() {
            attempt.mark_handled();
        }
        let mut site = Site::new("east", "games");
        site.observe(&request.origin);
        let is_settled = (0..5).any(|_| {
            let written = self.poll(&mut attempt, &site, &request, version);
            written.or_else(|| self.withdraw(&site, Some(&request))).is_none()
        });
        assert!(is_settled, "the bridge keeps writing");
        (self.observed.1, self.attempt) = (attempt.queued_ms(), Some(attempt));
        self.ready = (self.is_ready(version.0) && !is_stuck).then_some(generation);
    }

    /// Returns `None` if nothing was written.
    fn poll(
        &mut self,
        attempt: &mut Attempt,
        site: &Site,
        request: &Request,
        Version(number, fate): Version,
    ) -> Option<()> {
        let (current, fleet) = (self.current.clone(), self.fleet.clone());
        let is_due = attempt.is_due((request, &self.ledger), site, &current, &fleet, self.time_ms);
        self.ledger.learn(&request.origin, &current, &self.history);
        is_due.unwrap().then_some(())?;
        self.ledger.accept_correction(&self.trail.unwrap(), &current, &self.history);
        let action = self.ledger.action(&current, &self.history).unwrap();
        let request = &request.for_action(&action);
        let change = match action {
            Action::Undo { change, .. } => {
                self.write(&change, &site.author(&change, "helm", request, self.time_ms));
                attempt.on_undone(self.current.generation);
                return Some(());
            }
            Action::Stay => Ok(None),
            Action::Apply if fate == Fate::Unpublished => Err(Report::waiting("NotPublished", "")),
            Action::Apply => request.change(&current, &fleet, fixture::version(number), None, 0),
        };
        let Ok(Some(change)) = change else {
            attempt.on_not_released(change.err().as_ref(), &fleet);
            return None;
        };
        self.write(&change, &site.author(&change, "helm", request, self.time_ms));
        attempt.on_released(self.current.generation);
        let fails = fate == Fate::FailsCanary;
        let verdict = if fails { RolloutAction::RollBack } else { RolloutAction::Advance };
        while fate != Fate::Unfinished && self.current.rollout.is_some() {
            self.extend(|channel| channel.leader_step(verdict));
        }
        Some(())
    }

    fn withdraw(&mut self, site: &Site, request: Option<&Request>) -> Option<()> {
        let initiator = site.initiator(&self.current, &self.history)?;
        let requested = request.map(|request| (&*self.current.channel, &*request.version));
        let (change, author) =
            site.withdrawal(&self.current, &initiator, requested, self.time_ms)?;
        self.write(&change, &author);
        Some(())
    }

    fn run_command(&mut self, change: &Change) {
        self.time_ms += 1;
        let author =
            Author { actor: "ana".into(), reason: "incident".into(), time_ms: self.time_ms };
        self.write(change, &author);
    }

    fn write(&mut self, change: &Change, author: &Author) {
        let directive = change.directive(&self.current, author, None).unwrap();
        self.extend(|channel| channel.push(&directive));
    }

    fn extend(&mut self, write: impl FnOnce(&mut fixture::History)) {
        let mut channel = fixture::History { record: self.record.take() };
        write(&mut channel);
        self.current = Rc::new(Channel::of("hunt/prod", channel.record.as_ref()).unwrap());
        self.history.insert(0, self.current.chain[0].clone());
        self.record = channel.record;
    }
}

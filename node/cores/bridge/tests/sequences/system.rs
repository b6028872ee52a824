//! The bridge's core on a channel of real directives.

use std::rc::Rc;
use std::time::Duration;

use cairn_bridge::{Action, Attempt, Ledger, Origin, Report, Request, Site, WRITER, report};
use cairn_control::command::{self, Change, ROLLBACK, ROLLOUT, fixture, plan};
use cairn_gossip::ChannelRecord;
use cairn_gossip::directive::{Cause, Reason};
use cairn_gossip::rollout::{CONTROLLER, RolloutAction};
use cairn_types::channels::{Channel, Step};
use cairn_types::status::Status;

use super::{Fate, Object, Values, Version};

/// A directive that changes the version of some host.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Move {
    pub(crate) version: u8,
    pub(crate) author: Author,
    pub(crate) is_staged: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Author {
    /// The bridge, for `spec.version` or in a withdrawal.
    Chart,
    Override,
    Hotfix,
    Rollback,
    Leader {
        quarantines: bool,
    },
}

#[derive(Clone)]
pub(crate) struct System {
    record: Option<ChannelRecord>,
    current: Rc<Channel>,
    history: Vec<Step>,
    /// Oldest first.
    moves: Vec<Move>,
    fleet: Rc<Status>,
    time_ms: u64,
    /// The object's status: its ledger, its uid and generation, and the time since which that is queued.
    ledger: Ledger,
    observed: ((u8, i64), Option<u64>),
    /// Whether the status says that the object is ready.
    is_ready: bool,
    /// The bridge's memory.
    attempt: Option<Attempt>,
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
            moves: Vec::new(),
            fleet: Rc::new(serde_json::from_str(fleet).unwrap()),
            time_ms: 0,
            ledger: Ledger::default(),
            observed: ((0, 0), None),
            is_ready: false,
            attempt: None,
        }
    }

    pub(crate) fn moves(&self) -> &[Move] {
        &self.moves
    }

    /// Returns the last version that was fully rolled out.
    pub(crate) fn live(&self) -> u8 {
        self.current.stable_versions().first().map_or(0, |one| one.digest.0[0])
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

    pub(crate) fn is_ready(&self) -> bool {
        self.is_ready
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
        self.attempt = None;
    }

    /// Returns the system after a new bridge has run. Without `has_status`, it finds no status in the object.
    pub(crate) fn restarted(&self, object: Object, has_status: bool) -> System {
        let mut next = System { attempt: None, ..self.clone() };
        if !has_status {
            next.observed = ((u8::MAX, 0), None);
        }
        next.reconcile(object);
        next
    }

    /// Runs the bridge and the leader until neither has anything to write.
    pub(crate) fn reconcile(&mut self, object: Object) {
        let Object { uid, generation, version, values, overriding, is_stuck } = object;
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
            self.ledger = Ledger::default();
        }
        self.ledger.record(&request, &self.current.channel);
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
        let channel = (&*self.current, &self.history[..]);
        let has_converged = self.desired() == version.0 && self.current.rollout.is_none();
        let progress = match has_converged && !is_stuck {
            true => Report { ready: "True", ..Report::waiting("Live", "") },
            false => Report { ready: "False", ..report(channel, &self.fleet, &request.version) },
        };
        self.is_ready =
            self.ledger.explain(progress, &request, channel, &self.fleet).ready == "True";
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
        self.ledger.mark_seen(&current);
        is_due.unwrap().then_some(())?;
        let change = match self.ledger.action(request, (&current, &self.history), &fleet).unwrap() {
            Action::Undo(change) => Some(*change),
            Action::Stay => None,
            Action::Apply if fate == Fate::Unpublished && self.desired() != number => return None,
            Action::Apply => {
                request.change(&current, &fleet, fixture::version(number), None, 0).ok()?
            }
        };
        let Some(change) = change else {
            attempt.on_no_change(&fleet);
            return None;
        };
        self.write(&change, &site.author(&change, "helm", request, self.time_ms));
        attempt.on_released(self.current.generation);
        let verdict = match fate {
            Fate::FailsCanary => RolloutAction::RollBack,
            Fate::Inconclusive => RolloutAction::Withdraw,
            _ => RolloutAction::Advance,
        };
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
        let author = command::Author {
            actor: "ana".into(),
            reason: "incident".into(),
            time_ms: self.time_ms,
        };
        self.write(change, &author);
    }

    fn write(&mut self, change: &Change, author: &command::Author) {
        let directive = change.directive(&self.current, author, None).unwrap();
        self.extend(|channel| channel.push(&directive));
    }

    fn extend(&mut self, write: impl FnOnce(&mut fixture::History)) {
        let mut channel = fixture::History { record: self.record.take() };
        write(&mut channel);
        let before = std::mem::replace(
            &mut self.current,
            Rc::new(Channel::of("hunt/prod", channel.record.as_ref()).unwrap()),
        );
        let (now, step) = (&self.current, &self.current.chain[0]);
        let author = match (&*step.writer, Reason::decode(&step.reason)) {
            (WRITER, Some(Reason { cause: Cause::Text(_), .. })) => Author::Override,
            (WRITER, _) => Author::Chart,
            (CONTROLLER, _) => {
                Author::Leader { quarantines: now.quarantined != before.quarantined }
            }
            (ROLLBACK, _) => Author::Rollback,
            _ => Author::Hotfix,
        };
        let is_staged = now.rollout.is_some();
        if (now.digest, is_staged) != (before.digest, before.rollout.is_some()) {
            self.moves.push(Move { version: step.digest.0[0], author, is_staged });
        }
        self.history.insert(0, step.clone());
        self.record = channel.record;
    }
}

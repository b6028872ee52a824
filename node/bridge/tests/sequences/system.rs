//! The bridge's core on a channel of real directives.

use std::rc::Rc;
use std::time::Duration;

use cairn_bridge::{Action, Attempt, Ledger, Origin, Report, Request, Site};
use cairn_control::command::{self, Author, Change, ROLLOUT, fixture, plan};
use cairn_gossip::ChannelRecord;
use cairn_gossip::directive::Kind;
use cairn_gossip::rollout::RolloutAction;
use cairn_types::channels::{Channel, Step};
use cairn_types::status::Status;

use super::{Fate, Object, Outcome, Version};

#[derive(Clone)]
pub(crate) struct System {
    record: Option<ChannelRecord>,
    current: Rc<Channel>,
    history: Vec<Step>,
    fleet: Rc<Status>,
    time_ms: u64,
    /// The object's status: its ledger, its generation, and the time since which that is queued.
    ledger: Ledger,
    observed: (i64, Option<u64>),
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
            fleet: Rc::new(serde_json::from_str(fleet).unwrap()),
            time_ms: 0,
            ledger: Ledger::default(),
            observed: (0, None),
            attempt: None,
        }
    }

    pub(crate) fn outcome(&self) -> Outcome {
        let changes = self.history.iter().rev().filter(|one| one.kind != Some(Kind::Continuation));
        Outcome {
            changes: changes.map(|one| (one.digest.0[0], one.step.is_some())).collect(),
            live: self.current.stable_versions()[0].digest.0[0],
            is_frozen: self.current.frozen,
            has_warning: self.ledger.warning(&self.current, &self.history, self.time_ms).is_some(),
        }
    }

    pub(crate) fn hotfix(&mut self, number: u8) {
        self.run_command(&Change::to(fixture::version(number), ROLLOUT));
    }

    pub(crate) fn toggle_freeze(&mut self) {
        self.run_command(&command::freeze(&self.current, !self.current.frozen).unwrap());
    }

    pub(crate) fn stop_bridge(&mut self) {
        self.attempt = None;
    }

    /// Runs the bridge and the leader until neither has anything to write.
    pub(crate) fn reconcile(&mut self, Object { version, generation, revision }: Object) {
        let strategy = match version.1 {
            Fate::Refused => Err(Report::stalled("Refused", "")),
            _ => Ok(plan::strategy(vec!["100%".parse().unwrap()], Duration::ZERO).unwrap()),
        };
        let origin = Origin::new("games", "rules", generation, "uid");
        let request = Request {
            strategy: Some(strategy),
            ..Request::new(origin, &version.0.to_string(), None)
        };
        self.ledger.record(
            generation,
            &self.current.channel,
            Some(&request.version),
            Some(revision),
        );
        if self.observed.0 != generation {
            (self.observed, self.attempt) = ((generation, Some(self.time_ms)), None);
        }
        let mut attempt = self.attempt.take().unwrap_or(Attempt::new(self.observed.1.unwrap_or(0)));
        if self.observed.1.is_none() {
            attempt.mark_handled();
        }
        let mut site = Site::new("east", "games");
        site.observe(&request.origin);
        let is_settled = (0..5).any(|_| {
            let written = self.poll(&mut attempt, &site, &request, version);
            written.or_else(|| self.withdraw(&site, &request)).is_none()
        });
        assert!(is_settled, "the bridge keeps writing");
        (self.observed.1, self.attempt) = (attempt.queued_ms(), Some(attempt));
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
        self.ledger.learn(&request.origin, &current, &self.history);
        attempt.is_due(request, site, &current, &fleet, self.time_ms).unwrap().then_some(())?;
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
        let verdict =
            if fate == Fate::Good { RolloutAction::Advance } else { RolloutAction::RollBack };
        while fate != Fate::Unfinished && self.current.rollout.is_some() {
            self.extend(|channel| channel.leader_step(verdict));
        }
        Some(())
    }

    fn withdraw(&mut self, site: &Site, request: &Request) -> Option<()> {
        let initiator = site.initiator(&self.current, &self.history)?;
        let requested = [(&*self.current.channel, &*request.version)];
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
        let mut channel = fixture::History { record: self.record.take(), receipt: None };
        write(&mut channel);
        self.current = Rc::new(Channel::of("hunt/prod", channel.record.as_ref()).unwrap());
        self.history.insert(0, self.current.chain[0].clone());
        self.record = channel.record;
    }
}

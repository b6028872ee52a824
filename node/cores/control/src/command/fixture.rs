//! A channel's record for tests, with numbered versions.

use cairn_gossip::rollout::RolloutAction;
use cairn_gossip::{
    BundleRef, ChannelRecord, Directive, Gates, Limits, Rollout, Signature, SignedDirective, Step,
};
use cairn_merkle::Digest;
use cairn_types::channels::Channel;
use cairn_types::failure::Failure;

use super::{Author, Caller, Change, ROLLOUT};
use crate::records::rollbacks;

/// The author of every change.
pub const CALLER: Caller<'static> = Caller { key: [1; 32], actor: "ci", reason: "job 41" };

pub fn version(number: u8) -> BundleRef {
    BundleRef { digest: Digest([number; 32]), version: number.to_string(), envelope_bytes: 1 }
}

#[derive(Default)]
pub struct History {
    pub record: Option<ChannelRecord>,
}

impl History {
    pub fn released(count: u8) -> History {
        let mut history = History::default();
        (1..=count).for_each(|number| history.set(number, ROLLOUT));
        history
    }

    pub fn current(&self) -> Channel {
        let rollbacks = rollbacks::list(self.record.as_ref());
        Channel { rollbacks, ..Channel::of("hunt/prod", self.record.as_ref()).unwrap() }
    }

    pub fn line(&self) -> Vec<u8> {
        self.current().line.iter().map(|version| version.digest.0[0]).collect()
    }

    pub fn apply(&mut self, change: &Change) -> Result<(), Failure> {
        let author =
            Author { actor: CALLER.actor.into(), reason: CALLER.reason.into(), time_ms: 0 };
        change.directive(&self.current(), &author, None).map(|next| self.push(&next))
    }

    pub fn set(&mut self, number: u8, writer: &'static str) {
        self.apply(&Change::to(version(number), writer)).unwrap();
    }

    /// Starts a rollout with two steps.
    pub fn stage(&mut self, number: u8, writer: &'static str) {
        let rollout = Some(self.steps());
        self.apply(&Change { rollout, ..Change::to(version(number), writer) }).unwrap();
    }

    pub fn steps(&self) -> Rollout {
        Rollout {
            baseline: self.current().stable_versions().remove(0),
            steps: vec![Step::BasisPoints(1), Step::BasisPoints(10_000)],
            step: 0,
            salt: 0,
            bake_ms: 0,
            gates: Gates { failing_max: 0, error_rate_max: 0, p99_us_max: None },
            paused: false,
            limits: Limits::default(),
            widened: 0,
        }
    }

    pub fn leader_step(&mut self, action: RolloutAction) {
        let signed = self.record.as_ref().unwrap().newest().unwrap();
        let next =
            Directive::decode(&signed.body).unwrap().successor(signed, action, String::new(), 0);
        self.push(&next.unwrap());
    }

    pub fn push(&mut self, directive: &Directive) {
        let body = directive.encode().unwrap();
        let signed = SignedDirective { body, key: CALLER.key, signature: Signature::default() };
        self.record = Some(ChannelRecord::following(self.record.as_ref(), signed));
    }
}

//! `src/ledger.rs` of release 0.9.0, without its comments.

use cairn_gossip::directive::{Cause, Kind, Reason};
use cairn_merkle::Digest;
use cairn_types::channels::{Channel, Step};

use cairn_bridge::{Origin, Request, WRITER};
const SPECS_MAX: usize = 10;
const ID_CHARS: usize = 12;
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ledger {
    pub(super) specs: Vec<Entry>,
    helm_revision: Option<u32>,
    highest_helm_revision: Option<u32>,
    first_helm_revision: Option<u32>,
    pub(super) idle_helm_rollback: bool,
}
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) generation: i64,
    pub(super) channel: String,
    pub(super) version: Option<String>,
    pub(super) pin: Option<Pin>,
    pub(super) seen_at: Option<u64>,
    pub(super) helm_rollback: bool,
    pub(super) went_live: bool,
    pub(super) change: Option<Effect>,
}
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Pin {
    pub(super) version: String,
    id: String,
    pub(super) held_back: String,
    pub(super) outdated: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Effect {
    pub(super) kind: Kind,
    pub(super) before: Option<String>,
    pub(super) replaced: bool,
}

impl Entry {
    pub(super) fn named(&self) -> Option<&str> {
        self.version.as_deref().or(self.pin.as_ref().map(|pin| pin.held_back.as_str()))
    }
    pub(super) fn requested(&self) -> Option<&str> {
        self.version.as_deref().or(self.pin.as_ref().map(|pin| pin.version.as_str()))
    }
    pub(super) fn repeats(&self, other: &Entry) -> bool {
        let [own, theirs] = [self, other]
            .map(|one| (&one.channel, &one.version, one.pin.as_ref().map(|pin| &pin.id)));
        own == theirs && self.requested().is_some()
    }

    pub(super) fn has_made_live(&self, version: &str) -> bool {
        self.went_live && self.version.as_deref() == Some(version)
    }
}

impl Ledger {
    fn add(&mut self, generation: i64, channel: &str, version: Option<&str>) {
        let index = self.specs.partition_point(|one| one.generation > generation);
        if self.specs.get(index).is_none_or(|one| one.generation != generation) {
            let (channel, version) = (channel.to_owned(), version.map(str::to_owned));
            self.specs.insert(index, Entry { generation, channel, version, ..Entry::default() });
            self.specs.truncate(SPECS_MAX);
        }
    }
    pub(crate) fn record(&mut self, request: &Request, channel: &str, revision: Option<u32>) {
        let generation = request.origin.generation;
        let version = (!request.is_override).then_some(request.version.as_str());
        if self.specs.first().is_some_and(|one| one.generation > generation) {
            self.specs.clear();
        }
        let is_new = self.specs.first().is_none_or(|one| one.generation < generation);
        let has_helm_run = revision != self.helm_revision;
        let is_rollback =
            has_helm_run && revision.is_some() && revision <= self.highest_helm_revision;
        if self.specs.is_empty() && generation == 1 {
            self.first_helm_revision = revision.filter(|revision| *revision > 1);
        }
        self.helm_revision = revision;
        self.highest_helm_revision = self.highest_helm_revision.max(revision);
        let last = self.specs.first().filter(|one| one.channel == channel);
        let is_same = last.is_some_and(|one| one.version.as_deref() == version);
        let is_earlier = !is_same && self.specs.iter().any(|one| one.named() == version);
        let is_sync = !is_earlier && self.is_rendered_anew(&request.version) == Some(true);
        let is_rollback = is_rollback && !is_sync;
        if is_new || has_helm_run {
            self.idle_helm_rollback = is_rollback && is_same;
        }
        if is_new {
            self.add(generation, channel, version);
            self.specs[0].helm_rollback = is_rollback;
        }
        if request.is_override && self.specs[0].pin.is_none() {
            self.specs[0].pin = Some(self.pin(request));
        }
    }

    fn pin(&self, request: &Request) -> Pin {
        let version = request.version.clone();
        let text = match Reason::decode(&request.reason) {
            Some(Reason { cause: Cause::Text(text), .. }) => text,
            _ => "",
        };
        let mut id = Digest::of(format!("{version} {text}").as_bytes()).to_string();
        id.truncate(ID_CHARS);
        let held_back = request.held_back.clone().unwrap_or_else(|| version.clone());
        let last = self.specs.iter().skip(1).find(|one| one.named().is_some());
        let outdated = last.is_some_and(|last| {
            last.named() != Some(&held_back)
                || last.pin.as_ref().is_some_and(|pin| pin.version == version && pin.outdated)
        });
        Pin { version, id, held_back, outdated }
    }
    pub(super) fn is_rendered_anew(&self, version: &str) -> Option<bool> {
        if self.helm_revision != Some(1) {
            return Some(false);
        }
        match self.specs.last() {
            _ if self.first_helm_revision.is_some() => Some(true),
            Some(first) if first.generation == 1 => Some(first.named() != Some(version)),
            _ => (self.specs.len() == SPECS_MAX).then_some(true),
        }
    }
    pub(crate) fn learn(&mut self, object: &Origin, current: &Channel, history: &[Step]) {
        let history = up_to(current, history);
        let latest = latest_change(current, history);
        let named = self.specs.first().and_then(|one| one.version.as_ref());
        let is_quarantined = current.quarantined.iter().any(|one| Some(&one.version) == named);
        for (index, step) in history.iter().enumerate().rev() {
            let Some(kind @ (Kind::Release | Kind::Rollback)) = step.kind else { continue };
            let is_approval =
                current.needs_approval && kind == Kind::Release && latest == Some(step);
            let names_step = |one: &Entry| one.version.as_ref() == Some(&step.version);
            let entry = match reason_of(object, step) {
                Some(Reason { cause, origin: Origin { generation, .. } }) => {
                    let named = cause.named();
                    self.add(generation, &current.channel, named);
                    let mut entry = self.specs.iter_mut().find(|one| one.generation == generation);
                    if let Some(plain) = entry.as_mut().filter(|one| one.version.is_some()) {
                        plain.version = named.map(str::to_owned);
                    }
                    entry
                }
                None => self.specs.iter_mut().find(|one| {
                    let has_waited = one.seen_at.is_some_and(|seen| seen < step.generation);
                    is_approval && names_step(one) && (has_waited || is_quarantined)
                }),
            };
            let Some(entry) = entry else { continue };
            let since = || history[..=index].iter().rev();
            let mut kept = since().take_while(|one| one.digest == step.digest);
            entry.went_live = names_step(entry) && kept.any(|one| one.step.is_none());
            entry.change = Some(Effect {
                kind,
                before: history.get(index + 1).map(|one| one.version.clone()),
                replaced: since().any(|one| one.digest != step.digest),
            });
        }
        if let Some(newest) = self.specs.first_mut() {
            newest.seen_at.get_or_insert(current.generation);
            newest.went_live |= newest.version.is_some()
                && newest.version == current.version
                && current.rollout.is_none();
        }
    }
}
fn up_to<'a>(current: &Channel, history: &'a [Step]) -> &'a [Step] {
    &history[history.partition_point(|step| step.generation > current.generation)..]
}
pub(super) fn latest_change<'a>(current: &Channel, history: &'a [Step]) -> Option<&'a Step> {
    let steps = up_to(current, history).iter();
    let mut since = steps.take_while(|step| Some(step.digest) == current.digest);
    since.find(|step| step.kind != Some(Kind::Continuation)).filter(|step| step.kind.is_some())
}
fn reason_of<'a>(object: &Origin, step: &'a Step) -> Option<Reason<'a>> {
    Reason::decode(&step.reason).filter(|Reason { origin, .. }| {
        step.writer == WRITER
            && origin.generation <= object.generation
            && Origin { generation: object.generation, ..origin.clone() } == *object
    })
}

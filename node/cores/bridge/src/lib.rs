//! The decisions of the Kubernetes controller: which change a `RulesetRelease` needs, and its condition.
//!
//! This crate is internal to Cairn: its API can change in any release.

mod approval;
mod attempt;
mod decision;
mod explain;
#[cfg(test)]
mod incidents;
mod ledger;
mod past;
mod progress;
mod site;
mod writer;

pub use cairn_gossip::directive::Origin;
use cairn_gossip::directive::{Cause, Kind, Reason};
use cairn_gossip::rollout::CONTROLLER;
use cairn_gossip::{BundleRef, RolloutStrategy};
use cairn_types::channels::{Channel, Step};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::status::Status;

use cairn_control::command::{Change, KEEP_VERSION, Planner, breaking};

pub use self::approval::refusal;
pub use self::attempt::Attempt;
pub use self::decision::Action;
pub use self::ledger::Ledger;
pub use self::progress::report;
pub use self::site::Site;
pub use self::writer::{Stored, Update, Writer};

/// The writer of a bridge's directives.
pub const WRITER: &str = cairn_control::command::BRIDGE;

/// One generation of a `RulesetRelease`.
#[derive(Clone, Debug)]
pub struct Request {
    pub version: String,
    /// The reason to record in the directive, unique to this generation of the object.
    pub reason: String,
    /// The object and its generation.
    pub origin: Origin,
    /// Whether the version comes from `spec.override`.
    pub is_override: bool,
    /// `spec.version`, if the override names another version.
    pub held_back: Option<String>,
    /// The strategy from `spec.rollout`, or its validation error.
    pub strategy: Option<Result<RolloutStrategy, Report>>,
    /// Whether a bridge has queued this generation as a refused release. It then never turns into a rollback.
    pub was_refused: bool,
}

/// The condition of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The status of the condition `Ready`: `True` or `False`.
    pub ready: &'static str,
    /// Whether manual intervention is required.
    pub is_stalled: bool,
    /// Whether the rollout waits for `cairn rollout promote` or `resume`.
    pub is_paused: bool,
    /// Whether the problem is local to this bridge, so that another bridge may not have it.
    pub is_tentative: bool,
    pub reason: &'static str,
    pub message: String,
    /// The node counts, if they are known.
    pub nodes: Option<Nodes>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Nodes {
    /// Nodes that are expected to serve the version.
    pub all: usize,
    /// Nodes that serve the version.
    pub active: usize,
    /// Nodes that rejected the version.
    pub rejected: usize,
}

impl Report {
    /// Creates a not-ready condition that is retried.
    pub fn waiting(reason: &'static str, message: impl Into<String>) -> Report {
        Report {
            ready: "False",
            is_stalled: false,
            is_paused: false,
            is_tentative: false,
            reason,
            message: message.into(),
            nodes: None,
        }
    }

    /// Like [`Report::waiting`], for a problem that may be local to this bridge.
    pub fn tentative(reason: &'static str, message: impl Into<String>) -> Report {
        Report { is_tentative: true, ..Report::waiting(reason, message) }
    }

    /// Returns the report for an object that this bridge cannot parse. A newer bridge may succeed.
    pub fn unreadable(cause: &str) -> Report {
        let message = format!("this version of the bridge cannot parse the object: {cause}");
        Report { is_stalled: true, ..Report::tentative("Unreadable", message) }
    }

    /// Creates a not-ready condition that requires manual intervention.
    pub fn stalled(reason: &'static str, message: impl Into<String>) -> Report {
        Report { is_stalled: true, ..Report::waiting(reason, message) }
    }

    /// Returns whether the object's version stays refused until someone acts. A rejection and a blocker are
    /// findings already.
    pub fn is_lasting_refusal(&self) -> bool {
        match self.reason {
            "Rejected" | "Blocked" => false,
            "NotPublished" | "Refused" => true,
            _ => self.is_stalled,
        }
    }

    /// Returns whether nothing is expected to change.
    pub fn is_settled(&self) -> bool {
        self.ready == "True" || self.is_stalled
    }
}

impl From<Failure> for Report {
    fn from(failure: Failure) -> Report {
        let message = match &failure.hint {
            Some(hint) => format!("{}: {hint}", failure.message),
            None => failure.message.clone(),
        };
        match failure.exit {
            Exit::Unreachable | Exit::Timeout => Report::tentative("Unreachable", message),
            Exit::Conflict => Report::tentative("Conflict", message),
            // The agent may not have the key or the channel yet, so retry.
            _ => Report::waiting("Refused", message),
        }
    }
}

impl Request {
    /// Returns a request without steps for `spec.version`, or for the version and reason of `spec.override`.
    pub fn new(origin: Origin, version: &str, overriding: Option<(&str, &str)>) -> Request {
        let (requested, cause) = overriding
            .map_or((version, Cause::Asked(version)), |(other, text)| (other, Cause::Text(text)));
        Request {
            version: requested.to_owned(),
            reason: Reason { cause, origin: origin.clone() }.to_string(),
            origin,
            is_override: overriding.is_some(),
            held_back: (requested != version).then(|| version.to_owned()),
            strategy: None,
            was_refused: false,
        }
    }

    /// Returns whether nothing is left to write. `is_handled` means a bridge has acted on it before. `seen_at` is the
    /// channel's generation when a bridge first compared it with the request.
    pub fn is_recorded(
        &self,
        site: &Site,
        current: &Channel,
        is_handled: bool,
        seen_at: Option<u64>,
    ) -> bool {
        (is_handled && !self.is_overtaken(site, current, seen_at))
            || current.chain.iter().any(|step| step.writer == WRITER && step.reason == self.reason)
    }

    /// Returns whether an older request of the same object, still in flight when this request was handled,
    /// has since replaced its version.
    fn is_overtaken(&self, site: &Site, current: &Channel, seen_at: Option<u64>) -> bool {
        // The decision has seen that version, or a rollout has ended.
        if current.latest_change().is_some_and(|step| {
            Some(step.generation) <= seen_at || step.kind == Some(Kind::AutomaticRollback)
        }) {
            return false;
        }
        // The leader's confirmation repeats the reason. A record from a backup is not a late write.
        let newest = current
            .chain
            .first()
            .filter(|newest| is_automated(&newest.writer) && !current.restored);
        newest.is_some_and(|newest| {
            site.origin(newest).is_some_and(|origin| origin.name == self.origin.name)
                && newest.reason != self.reason
                && newest.version != self.version
        })
    }

    /// Returns the change that makes `target` live, or `None` if it is already recorded. A rollback is
    /// immediate; any other version follows the steps of the bridge's `policy`, or else those of the object.
    pub fn change(
        &self,
        current: &Channel,
        status: &Status,
        target: BundleRef,
        policy: Option<RolloutStrategy>,
        seed: u32,
    ) -> Result<Option<Change>, Report> {
        // After a restore, only a new generation keeps a returning host from replacing the version.
        let must_sign = current.needs_signing() || (current.restored && current.rollout.is_none());
        if current.digest == Some(target.digest) && !must_sign {
            return Ok(None);
        }
        let is_signed_again = current.digest == Some(target.digest) && current.rollout.is_none();
        let immediate = Change::to(target, WRITER);
        let is_rollback = immediate.kind(current).is_rollback();
        if is_rollback || is_signed_again {
            // Setting `freeze` explicitly allows the change on a frozen channel.
            return Ok(Some(Change { freeze: Some(current.frozen), ..immediate }));
        }
        if current.frozen {
            let message = format!(
                "{} is frozen: `cairn history` shows who froze it, and `cairn rollout unfreeze` releases {}",
                current.channel, self.version
            );
            return Err(Report::stalled("Frozen", message));
        }
        if breaking::must_wait(current, &immediate.target, status) {
            return Err(Report::tentative("Converging", breaking::AWAITS_MEMBERS));
        }
        if self.is_override && policy.is_none() {
            return Ok(Some(immediate));
        }
        let strategy = match (policy, self.strategy.clone().transpose()?) {
            // The first version has no baseline.
            _ if current.versions.is_empty() => return Ok(Some(immediate)),
            (None, None) => return Ok(Some(immediate)),
            (Some(policy), Some(spec))
                if (&policy.steps, policy.bake_ms) != (&spec.steps, spec.bake_ms) =>
            {
                let message =
                    format!("spec.rollout: the bridge's policy requires {}", policy.format_steps());
                return Err(Report::stalled("Refused", message));
            }
            (Some(policy), Some(spec)) if policy != spec => {
                let message = "spec.rollout: a gate differs from the bridge's policy; omit it";
                return Err(Report::stalled("Refused", message));
            }
            (Some(strategy), _) | (None, Some(strategy)) => strategy,
        };
        let rollout = Some(Planner { strategy, status, seed }.plan(current, &immediate.target)?);
        Ok(Some(Change { rollout, ..immediate }))
    }

    /// Appends to a report the version that is live instead, and the effect of an override.
    pub fn explain(&self, mut report: Report, current: &Channel, status: &Status) -> Report {
        let is_refused = report.is_stalled || ["NotPublished", "Refused"].contains(&report.reason);
        let instead = is_refused.then(|| self.describe_live(current, status)).flatten();
        let Origin { namespace, name, .. } = &self.origin;
        let held_back = self.held_back.as_ref().map(|version| {
            format!(
                "spec.override holds back {version} until you remove it with `kubectl patch rulesetrelease/{name} \
                 --namespace {namespace} --type merge --patch '{{\"spec\":{{\"override\":null}}}}'`"
            )
        });
        for sentence in instead.into_iter().chain(held_back) {
            report.message = format!("{}. {sentence}", report.message);
        }
        report
    }

    /// Describes the live version and its predecessor: only an operator knows which is the last good one.
    fn describe_live(&self, current: &Channel, status: &Status) -> Option<String> {
        let newest = current.version.as_ref().filter(|newest| **newest != self.version)?;
        let (channel, Origin { namespace, name, .. }) = (&current.channel, &self.origin);
        let live = current.rollout.as_ref().map_or(newest, |rollout| &rollout.from.version);
        let hosts = report((current, &[]), status, live);
        let mut parts = vec![match hosts.nodes.filter(|_| hosts.reason == "Rejected") {
            Some(Nodes { all, rejected, .. }) => {
                format!("{live} fails on {rejected} of {all} nodes, and {}", hosts.message)
            }
            None => format!("{live} is live"),
        }];
        let author = current.latest_change().and_then(|step| Origin::of(&step.reason));
        let has_undone = author.as_ref() == Some(&self.origin);
        let left = current.versions.iter().filter(|_| has_undone).find_map(|one| {
            cairn_control::command::reverted_without_quarantine(current, &one.version)
        });
        parts.extend(left.map(|BundleRef { version, .. }| {
            format!(
                "the bridge has rolled back {version}, which `cairn rollback --from {version} \
                 --channel {channel} --reason TEXT` also quarantines"
            )
        }));
        if !self.is_override {
            parts.push(format!(
                "to stay on {live}, apply its chart, from Git or with `helm upgrade {name} CHART --version {live} \
                 --namespace {namespace} --reset-values --set channel={channel}`"
            ));
        }
        parts.extend(current.rollout.as_ref().map(|_| format!("{newest} is rolling out")));
        parts.extend(current.previous().map(|before| {
            format!(
                "if {newest} is bad, `cairn rollback --from {newest} --channel {channel} --reason TEXT` \
                 returns to {}",
                before.version
            )
        }));
        Some(parts.join("; "))
    }
}

fn is_automated(writer: &str) -> bool {
    [WRITER, CONTROLLER].contains(&writer)
}

/// Returns whether a person has chosen the version of `step`.
fn is_manual(step: &Step) -> bool {
    step.break_glass
        || !(is_automated(&step.writer) || KEEP_VERSION.contains(&step.writer.as_str()))
}

#[cfg(test)]
mod tests {
    use cairn_merkle::Digest;
    use cairn_types::blocker::{Blocker, BlockerKind};

    use super::*;

    /// Returns a channel at generation 2 with 1.1.0 live, before it 1.0.0, and 0.9.0 in quarantine.
    pub(super) fn channel(writer: &str, reason: &str) -> Channel {
        let digest = |byte: u8| cairn_merkle::Digest([byte; 32]).to_string();
        let (one, two, none) = (digest(1), digest(2), digest(0));
        let text = format!(
            r#"{{"channel":"h/p","generation":2,"version":"1.1.0","digest":"{two}","chain":[
            {{"generation":2,"directive":"{none}","version":"1.1.0","digest":"{two}","envelope_bytes":1,
            "actor":"helm","writer":"{writer}","reason":"{reason}","time_ms":0,"break_glass":false}}],
            "versions":[{{"digest":"{two}","version":"1.1.0","envelope_bytes":1}},
            {{"digest":"{one}","version":"1.0.0","envelope_bytes":1}}],
            "line":[{{"digest":"{one}","version":"1.0.0","envelope_bytes":1}}],
            "quarantined":[{{"version":"0.9.0","digest":"{none}","envelope_bytes":1,"reason":"drops twice"}}]}}"#
        );
        serde_json::from_str(&text).unwrap()
    }

    pub(super) fn status(other: &str) -> Status {
        let two = cairn_merkle::Digest([2; 32]);
        let served = |rest: &str| {
            format!(
                r#"{{"channel":"h/p","generation":2,"active_generation":2,"active_digest":"{two}",{rest}}}"#
            )
        };
        let text = format!(
            r#"{{"node":"a","name":"one","channels":[{}],"members":[
            {{"node":"b","name":"two","channels":[{other}]}}],
            "coordinator":{{"reachable":true,"detail":null,"leader":null}}}}"#,
            served(r#""progress":"active","rejected":null"#)
        );
        serde_json::from_str(&text).unwrap()
    }

    pub(super) fn request(version: &str, generation: u32) -> Request {
        Request::new(Origin::new("games", "rules", generation.into(), "01234567"), version, None)
    }

    /// Returns the site that has the object of [`request`].
    pub(super) fn site() -> Site {
        let mut site = Site::new("east", "games");
        site.observe(&request("1.0.0", 1).origin);
        site
    }

    #[test]
    fn object_is_ready_when_every_node_serves_requested_version() {
        let current = channel(WRITER, "x");
        let theirs = |active: u8, rejected: &str| {
            let digest = cairn_merkle::Digest([active; 32]);
            format!(
                r#"{{"channel":"h/p","generation":2,"active_generation":{active},"active_digest":"{digest}","rejected":{rejected}}}"#
            )
        };
        let check =
            |theirs: &str, requested: &str, ready: &str, reason: &str, active: Option<usize>| {
                let report = report((&current, &[]), &status(theirs), requested);
                assert_eq!((report.ready, report.reason), (ready, reason), "{report:?}");
                assert_eq!(report.nodes.map(|nodes| nodes.active), active);
            };
        check(&theirs(2, "null"), "1.1.0", "True", "Live", Some(2));
        check(&theirs(1, "null"), "1.1.0", "False", "Converging", Some(1));
        let fault = r#"{"code":"stage.compile","reason":"r"}"#;
        check(&theirs(1, fault), "1.1.0", "False", "Rejected", Some(1));
        check(&theirs(2, "null"), "1.0.0", "False", "Superseded", Some(0));
    }

    #[test]
    fn missing_content_blocks_only_a_request_for_that_version() {
        let reason = |missing: &str, has_version: bool| {
            let mut status = status("");
            status.members[0].name = None;
            status.blockers.push(Blocker {
                kind: BlockerKind::ContentMissing,
                channel: Some("h/p".to_owned()),
                cause: format!("h/p: the content of {missing}, its role, is missing"),
                fix: String::new(),
                version: has_version.then(|| missing.to_owned()),
            });
            report((&channel(WRITER, "x"), &[]), &status, "1.1.0").reason
        };
        for has_version in [false, true] {
            let reasons = ["1.0.0", "1.1.0"].map(|missing| reason(missing, has_version));
            assert_eq!(reasons, ["Converging", "Blocked"]);
        }
    }

    #[test]
    fn only_previously_live_version_skips_policy_steps() {
        let mut current = channel(WRITER, "x");
        let before = current.versions[1].clone();
        let policy =
            cairn_control::command::plan::strategy(Vec::new(), std::time::Duration::ZERO).unwrap();
        let strategy = Planner { strategy: policy.clone(), status: &status(""), seed: 0 };
        let unknown = BundleRef { digest: Digest([9; 32]), ..before.clone() };
        let running = cairn_gossip::Rollout {
            baseline: before.clone(),
            ..strategy.plan(&current, &unknown).unwrap()
        };
        current.rollout = Some((&running).into());
        let is_staged = |target: BundleRef| {
            let change = request(&target.version, 1).change(
                &current,
                &status(""),
                target,
                Some(policy.clone()),
                0,
            );
            change.unwrap().unwrap().rollout.is_some()
        };
        assert!(!is_staged(before) && is_staged(unknown));
    }

    #[test]
    fn a_gate_that_differs_from_the_policy_is_refused() {
        let current = channel(WRITER, "x");
        let policy =
            cairn_control::command::plan::strategy(Vec::new(), std::time::Duration::ZERO).unwrap();
        let target = BundleRef { digest: Digest([9; 32]), ..current.versions[0].clone() };
        let change = |spec: RolloutStrategy| {
            let request = Request { strategy: Some(Ok(spec)), ..request("2.0.0", 1) };
            request.change(&current, &status(""), target.clone(), Some(policy.clone()), 0)
        };
        assert!(change(policy.clone()).is_ok());
        assert_eq!(
            change(RolloutStrategy { paused: true, ..policy.clone() }).unwrap_err().reason,
            "Refused"
        );
    }

    #[test]
    fn an_older_request_that_arrives_late_is_replaced() {
        let (old, new) = (request("1.1.0", 4), request("1.0.0", 5));
        assert!(!new.is_recorded(&site(), &channel(WRITER, &old.reason), true, None));
        assert!(
            !new.is_recorded(&site(), &channel(CONTROLLER, &old.reason), true, None),
            "confirmed meanwhile"
        );
        assert!(old.is_recorded(&site(), &channel(WRITER, &old.reason), false, None));
        // The directive has generation 2.
        let is_recorded =
            |seen_at| new.is_recorded(&site(), &channel(WRITER, &old.reason), true, Some(seen_at));
        assert_eq!([1, 2].map(is_recorded), [false, true]);
        // A change by an operator or by another object is kept.
        assert!(new.is_recorded(&site(), &channel("cli rollout", "because"), true, None));
        assert!(new.is_recorded(
            &site(),
            &channel(WRITER, &old.reason.replace("rules", "more")),
            true,
            None
        ));
    }
}

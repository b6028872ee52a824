//! The decisions of the Kubernetes controller: which change a `RulesetRelease` needs, and its condition.

mod attempt;
#[cfg(test)]
mod incidents;
mod origin;
mod site;
mod writer;

use cairn_gossip::rollout::CONTROLLER;
use cairn_gossip::{BundleRef, RolloutStrategy};
use cairn_types::channels::Channel;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::status::Status;

use crate::blockers;
use crate::command::plan::NO_CONTROLLER_KEY;
use crate::command::{Change, Goal, State, Strategy, breaking, line, lockout};
use crate::report::names;

pub use self::attempt::Attempt;
pub use self::origin::Origin;
pub use self::site::Site;
pub use self::writer::{Stored, Update, Writer};

/// The writer of a bridge's directives.
pub const WRITER: &str = crate::command::BRIDGE;
/// The writers of the commands that keep the channel's version.
const KEEP_VERSION: [&str; 5] =
    ["cli freeze", "cli unfreeze", "cli pause", "cli resume", "cli promote"];

/// One generation of a `RulesetRelease`.
#[derive(Clone, Debug)]
pub struct Request {
    /// The version that it asks for.
    pub version: String,
    /// The reason of its directive, unique to this generation of the object.
    pub reason: String,
    /// The object and its generation.
    pub origin: Origin,
    /// Whether the version comes from `spec.override`.
    pub is_override: bool,
    /// `spec.version`, if the override names another version.
    pub held_back: Option<String>,
    /// The steps of `spec.rollout`, or why they are invalid.
    pub pace: Option<Result<RolloutStrategy, Report>>,
}

/// The condition of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The status of the condition `Ready`: `True` or `False`.
    pub ready: &'static str,
    /// Whether only a person can help.
    pub is_stalled: bool,
    /// Whether the rollout waits for `cairn rollout promote` or `resume`.
    pub is_paused: bool,
    /// Whether it describes a problem of this bridge, which another bridge may not have.
    pub is_tentative: bool,
    /// The condition's reason.
    pub reason: &'static str,
    /// The condition's message.
    pub message: String,
    /// The node counts, if they are known.
    pub nodes: Option<Nodes>,
}

/// The nodes of a channel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Nodes {
    /// Those that count.
    pub all: usize,
    /// Those that serve the version.
    pub active: usize,
    /// Those that rejected it.
    pub rejected: usize,
}

impl Report {
    /// Not ready, and retried.
    pub fn waits(reason: &'static str, message: impl Into<String>) -> Report {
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

    /// Not ready as far as this bridge can tell, and retried.
    pub fn tentative(reason: &'static str, message: impl Into<String>) -> Report {
        Report { is_tentative: true, ..Report::waits(reason, message) }
    }

    /// The report for an object that this bridge cannot parse. A newer bridge may.
    pub fn unreadable(why: &str) -> Report {
        let message = format!("this version of the bridge cannot parse the object: {why}");
        Report { is_stalled: true, ..Report::tentative("Unreadable", message) }
    }

    /// Not ready until a person acts.
    pub fn stalls(reason: &'static str, message: impl Into<String>) -> Report {
        Report { is_stalled: true, ..Report::waits(reason, message) }
    }

    /// Whether nothing is expected to change.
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
            // A key or a channel that the agent does not have yet: it is tried again.
            _ => Report::waits("Refused", message),
        }
    }
}

impl Request {
    /// A request without steps for `spec.version`, or for the version and reason of `spec.override`.
    pub fn new(origin: Origin, version: &str, overriding: Option<(&str, &str)>) -> Request {
        let asked = format!("{version} is asked for");
        let (wanted, why) = overriding.unwrap_or((version, asked.as_str()));
        Request {
            version: wanted.to_owned(),
            // Directives store this text, and bridges of every release compare it.
            reason: format!("{why} {origin}"),
            origin,
            is_override: overriding.is_some(),
            held_back: (wanted != version).then(|| version.to_owned()),
            pace: None,
        }
    }

    /// Whether nothing is left to write. `is_handled` says that a bridge has acted on this request before.
    pub fn is_recorded(&self, site: &Site, now: &Channel, is_handled: bool) -> bool {
        (is_handled && !self.is_overtaken(site, now))
            || now.chain.iter().any(|step| step.writer == WRITER && step.reason == self.reason)
    }

    /// Whether an older request of the object was recorded after this one was handled. It was in flight while
    /// this one's version was still live.
    fn is_overtaken(&self, site: &Site, now: &Channel) -> bool {
        // The leader's confirmation repeats the reason. A restored record is old, not late.
        let newest = now.chain.first().filter(|newest| is_program(&newest.writer) && !now.restored);
        newest.is_some_and(|newest| {
            site.origin(newest).is_some_and(|origin| origin.name == self.origin.name)
                && newest.reason != self.reason
                && newest.version != self.version
        })
    }

    /// The change that makes `target` live, or `None` if it is on record. A rollback happens at once; any other
    /// version follows the steps of the bridge's `policy`, or else those of the object.
    ///
    /// # Errors
    /// Why the bridge may not release it.
    pub fn change(
        &self,
        now: &Channel,
        status: &Status,
        target: BundleRef,
        policy: Option<RolloutStrategy>,
        seed: u32,
    ) -> Result<Option<Change>, Report> {
        let ends_steps = now.rollout.is_some() && self.pace.is_none();
        // After a restore, only a new generation keeps a returning host from replacing the version.
        let must_sign = now.needs_signing() || (now.restored && now.rollout.is_none());
        if now.digest == Some(target.digest) && !ends_steps && !must_sign {
            return Ok(None);
        }
        if let Some(report) = quarantined(now, &target.version).filter(|_| !self.is_override) {
            return Err(report);
        }
        let is_signed_again = now.digest == Some(target.digest) && now.rollout.is_none();
        let is_back = rolls_back(now, &target, policy.is_some());
        let at_once = Change::to(target, WRITER);
        if is_back || is_signed_again {
            // An explicit state of the freeze lets the change pass a frozen channel.
            return Ok(Some(Change { freeze: Some(now.frozen), ..at_once }));
        }
        if now.frozen {
            let message = format!(
                "{} is frozen: `cairn history` shows who froze it, and `cairn rollout unfreeze` releases {}",
                now.channel, self.version
            );
            return Err(Report::stalls("Frozen", message));
        }
        if breaking::must_wait(now, &at_once.target, status) {
            return Err(Report::tentative("Converging", breaking::AWAITS_MEMBERS));
        }
        if self.is_override && policy.is_none() {
            return Ok(Some(at_once));
        }
        let pace = match (policy, self.pace.clone().transpose()?) {
            // The first version has no baseline.
            _ if now.versions.is_empty() => return Ok(Some(at_once)),
            (None, None) => return Ok(Some(at_once)),
            (Some(policy), Some(asked))
                if (&policy.steps, policy.bake_ms) != (&asked.steps, asked.bake_ms) =>
            {
                let message =
                    format!("spec.rollout: the bridge's policy requires {}", policy.format_steps());
                return Err(Report::stalls("Refused", message));
            }
            (Some(policy), Some(asked)) if policy != asked => {
                let message = "spec.rollout: a gate differs from the bridge's policy; omit it";
                return Err(Report::stalls("Refused", message));
            }
            (Some(pace), _) | (None, Some(pace)) => pace,
        };
        let rollout = Some(Strategy { pace, status, seed }.plan(now, &at_once.target)?);
        Ok(Some(Change { rollout, ..at_once }))
    }

    /// Adds to a report what the channel serves instead of this request, and the effect of an override.
    pub fn explain(&self, mut report: Report, now: &Channel) -> Report {
        let is_refused = report.is_stalled || ["NotPublished", "Refused"].contains(&report.reason);
        let instead = self.live_instead(now).filter(|_| is_refused);
        let Origin { namespace, name, .. } = &self.origin;
        let held_back = self.held_back.as_ref().map(|version| {
            format!(
                "spec.override holds back {version}; remove it with `kubectl patch rulesetrelease/{name} \
                 --namespace {namespace} --type merge --patch '{{\"spec\":{{\"override\":null}}}}'`"
            )
        });
        for sentence in instead.into_iter().chain(held_back) {
            report.message = format!("{}. {sentence}", report.message);
        }
        report
    }

    /// Names the live version and the one before it: only a person knows which of them is the last good one.
    fn live_instead(&self, now: &Channel) -> Option<String> {
        let newest = now.version.as_ref().filter(|newest| **newest != self.version)?;
        let (channel, Origin { namespace, name, .. }) = (&now.channel, &self.origin);
        let live = now.rollout.as_ref().map_or(newest, |rollout| &rollout.from.version);
        let mut parts = vec![format!("{live} is live")];
        if !self.is_override {
            parts.push(format!(
                "to stay on it, run `helm upgrade {name} CHART --version {live} --namespace {namespace} \
                 --reset-values --set channel={channel}`"
            ));
        }
        parts.extend(now.rollout.as_ref().map(|_| format!("{newest} is rolling out")));
        parts.extend(now.previous().map(|before| {
            format!(
                "if {newest} is bad, `cairn rollback --from {newest} --channel {channel} --reason TEXT` \
                 returns to {}",
                before.version
            )
        }));
        Some(parts.join("; "))
    }
}

/// Whether a change to `target` is a rollback that every agent accepts from a bridge. Agents before 0.6 let only a
/// recently live version skip a freeze or the steps of a policy.
fn rolls_back(now: &Channel, target: &BundleRef, has_steps: bool) -> bool {
    let must_be_recent = now.has_old_agents && (has_steps || now.frozen);
    line::is_back(now, &target.digest)
        && (!must_be_recent || now.stable_versions().contains(target))
}

fn is_program(writer: &str) -> bool {
    [WRITER, CONTROLLER].contains(&writer)
}

fn quarantined(now: &Channel, wanted: &str) -> Option<Report> {
    let one = now.quarantined.iter().find(|one| one.version == wanted)?;
    let message = format!(
        "{wanted} was rolled back: {}; publish a fixed version, or release this one with \
         `cairn rollout --override` and an operator's key",
        one.reason
    );
    Some(Report::stalls("WentBack", message))
}

/// How far the nodes are with the version `wanted`.
pub fn report(now: &Channel, status: &Status, wanted: &str) -> Report {
    let (Some(goal), Some(newest)) = (Goal::current(now), now.chain.first()) else {
        let message = format!(
            "{} has no version yet; if the fleet has lost its state, publish {wanted} again, then delete \
             and recreate this object",
            now.channel
        );
        return Report { nodes: Some(Nodes::default()), ..Report::waits("Converging", message) };
    };
    let mut tally = goal.tally(status);
    // Each agent lists itself first, but all bridges must name the same node.
    tally.nodes.sort_by(|one, other| one.name.cmp(&other.name));
    tally.down.sort();
    let all = tally.nodes.len();
    if goal.version != wanted {
        let message = format!(
            "generation {} changed the channel to {}: {} ({}, {}); to release {wanted} again, delete \
             and recreate this object",
            goal.generation, goal.version, newest.reason, newest.actor, newest.writer
        );
        let report =
            quarantined(now, wanted).unwrap_or_else(|| Report::stalls("Superseded", message));
        return Report { nodes: Some(Nodes { all, ..Nodes::default() }), ..report };
    }
    let blocker = status.blockers.iter().find(|one| blockers::stops(one, &now.channel, wanted));
    let report = match (tally.rejected(), tally.pending().into_iter().next(), &now.rollout) {
        (Some((name, fault)), ..) => Report::stalls(
            "Rejected",
            format!("{name} rejected {wanted}: {} ({})", fault.reason, fault.code),
        ),
        _ if let Some(blocker) = blocker => {
            Report::stalls("Blocked", format!("{}; {}", blocker.cause, blocker.fix))
        }
        (None, Some(behind), _) => Report::waits("Converging", behind),
        (None, None, Some(rollout)) if rollout.paused => {
            let message =
                format!("{}, paused; `cairn rollout promote` advances it", rollout.step_label());
            Report { is_paused: true, ..Report::waits("InSteps", message) }
        }
        (None, None, Some(rollout)) if !status.coordinator.moves_releases => {
            Report::waits("InSteps", format!("{}; {NO_CONTROLLER_KEY}", rollout.step_label()))
        }
        (None, None, Some(rollout)) => Report::waits("InSteps", rollout.step_label()),
        (None, None, None) => {
            let mut parts = vec![format!("{wanted} is live, generation {}", goal.generation)];
            let down = (!tally.down.is_empty()).then(|| names(&tally.down));
            parts.extend(down.map(|down| format!("down, to catch up later: {down}")));
            parts.extend(lockout::warning(status, &now.channel));
            Report { ready: "True", ..Report::waits("Live", parts.join("; ")) }
        }
    };
    let rejected =
        tally.nodes.iter().filter(|node| matches!(node.state, State::Rejected(_))).count();
    Report { nodes: Some(Nodes { all, active: tally.active_count(), rejected }), ..report }
}

#[cfg(test)]
mod tests {
    use cairn_merkle::Digest;
    use cairn_types::blocker::{Blocker, BlockerKind};

    use super::*;

    /// A channel at generation 2 with 1.1.0 live, before it 1.0.0, and 0.9.0 in quarantine.
    pub(super) fn channel(writer: &str, reason: &str) -> Channel {
        let digest = |byte: u8| cairn_merkle::Digest([byte; 32]).to_string();
        let (one, two, none) = (digest(1), digest(2), digest(0));
        let text = format!(
            r#"{{"channel":"h/p","generation":2,"version":"1.1.0","digest":"{two}","chain":[
            {{"generation":2,"directive":"{none}","version":"1.1.0","digest":"{two}","envelope_bytes":1,
            "actor":"helm","writer":"{writer}","reason":"{reason}","time_ms":0,"break_glass":false}}],
            "versions":[{{"digest":"{two}","version":"1.1.0","envelope_bytes":1}},
            {{"digest":"{one}","version":"1.0.0","envelope_bytes":1}}],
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

    /// The site that has the object of [`request`].
    pub(super) fn site() -> Site {
        let mut site = Site::new("east", "games");
        site.saw(&request("1.0.0", 1).origin);
        site
    }

    #[test]
    fn an_object_is_ready_when_every_node_serves_what_it_asks_for() {
        let now = channel(WRITER, "x");
        let theirs = |active: u8, rejected: &str| {
            let digest = cairn_merkle::Digest([active; 32]);
            format!(
                r#"{{"channel":"h/p","generation":2,"active_generation":{active},"active_digest":"{digest}","rejected":{rejected}}}"#
            )
        };
        let check =
            |theirs: &str, wanted: &str, ready: &str, reason: &str, active: Option<usize>| {
                let report = report(&now, &status(theirs), wanted);
                assert_eq!((report.ready, report.reason), (ready, reason), "{report:?}");
                assert_eq!(report.nodes.map(|nodes| nodes.active), active);
            };
        check(&theirs(2, "null"), "1.1.0", "True", "Live", Some(2));
        check(&theirs(1, "null"), "1.1.0", "False", "Converging", Some(1));
        let fault = r#"{"code":"stage.compile","reason":"r"}"#;
        check(&theirs(1, fault), "1.1.0", "False", "Rejected", Some(1));
        check(&theirs(2, "null"), "1.0.0", "False", "Superseded", Some(0));
        check(&theirs(2, "null"), "0.9.0", "False", "WentBack", Some(0));
    }

    #[test]
    fn missing_content_blocks_only_a_request_for_that_version() {
        let reason = |missing: &str| {
            let mut status = status("");
            status.members[0].name = None;
            status.blockers.push(Blocker {
                kind: BlockerKind::ContentMissing,
                channel: Some("h/p".to_owned()),
                cause: format!("h/p: the content of {missing}, its role, is missing"),
                fix: String::new(),
            });
            report(&channel(WRITER, "x"), &status, "1.1.0").reason
        };
        assert_eq!((reason("1.0.0"), reason("1.1.0")), ("Converging", "Blocked"));
    }

    #[test]
    fn only_a_version_that_was_fully_live_skips_the_steps_of_the_policy() {
        let mut now = channel(WRITER, "x");
        let [newest, before] = [0, 1].map(|at| now.versions[at].clone());
        let policy = crate::command::plan::pace(Vec::new(), std::time::Duration::ZERO).unwrap();
        let strategy = Strategy { pace: policy.clone(), status: &status(""), seed: 0 };
        let unknown = BundleRef { digest: Digest([9; 32]), ..before.clone() };
        let running = cairn_gossip::Rollout {
            baseline: before.clone(),
            ..strategy.plan(&now, &unknown).unwrap()
        };
        now.rollout = Some((&running).into());
        let is_staged = |target: BundleRef| {
            let change = request(&target.version, 1).change(
                &now,
                &status(""),
                target,
                Some(policy.clone()),
                0,
            );
            change.unwrap().unwrap().rollout.is_some()
        };
        assert!(!is_staged(before) && is_staged(newest));
    }

    #[test]
    fn a_gate_that_differs_from_the_policy_is_refused() {
        let now = channel(WRITER, "x");
        let policy = crate::command::plan::pace(Vec::new(), std::time::Duration::ZERO).unwrap();
        let target = BundleRef { digest: Digest([9; 32]), ..now.versions[0].clone() };
        let change = |asked: RolloutStrategy| {
            let request = Request { pace: Some(Ok(asked)), ..request("2.0.0", 1) };
            request.change(&now, &status(""), target.clone(), Some(policy.clone()), 0)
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
        assert!(!new.is_recorded(&site(), &channel(WRITER, &old.reason), true));
        assert!(
            !new.is_recorded(&site(), &channel(CONTROLLER, &old.reason), true),
            "confirmed meanwhile"
        );
        assert!(old.is_recorded(&site(), &channel(WRITER, &old.reason), false));
        // The decision of a person or of another object stays.
        assert!(new.is_recorded(&site(), &channel("cli rollout", "because"), true));
        assert!(new.is_recorded(
            &site(),
            &channel(WRITER, &old.reason.replace("rules", "more")),
            true
        ));
    }
}

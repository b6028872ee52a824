//! Making, signing and sending the next generation of a channel.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use cairn_gossip::directive::{DIRECTIVE_FORMAT, before, released};
use cairn_gossip::rollout::PLAN_REACH;
use cairn_gossip::{BundleRef, Directive, Quarantined, Rollout};
use cairn_trust::identity;
use cairn_types::channels::{Channel, Proposed};
use cairn_types::clock::wall_ms;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::status::{CoordinatorStatus, Status};
use hyper::Method;

use crate::signer::Signer;
use crate::{Answer, Client};

/// The writer of what `cairn rollout` puts on record.
pub const ROLLOUT: &str = "cli rollout";
/// The writer of what `cairn rollback` puts on record: what it leaves is quarantined.
pub use cairn_gossip::directive::ROLLBACK;

/// How long an agent may take to say whether it reaches its coordinator.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);

/// What the next generation is to be.
#[derive(Clone, Debug)]
pub struct Intent {
    /// The version to make live.
    pub target: BundleRef,
    /// Why.
    pub reason: String,
    /// Who.
    pub actor: String,
    /// Which verb wrote it, for the record: [`ROLLOUT`] or [`ROLLBACK`].
    pub writer: &'static str,
    /// Whether it goes straight into gossip.
    pub break_glass: bool,
}

/// What the next generation changes beside the version. By default the whole channel moves at once,
/// and stays as frozen as it is.
#[derive(Clone, Debug, Default)]
pub struct Change {
    /// The steps that it goes through.
    pub rollout: Option<Rollout>,
    /// Whether the channel is frozen from then on.
    pub freeze: Option<bool>,
}

/// The versions that are or were live on the whole channel, the present one first.
pub fn standing(channel: &Channel) -> Vec<BundleRef> {
    let mut versions = channel.versions.clone();
    // What is still going through its steps was never live everywhere.
    if channel.rollout.is_some() {
        versions.retain(|version| Some(version.digest) != channel.digest);
    }
    versions
}

/// The directive that follows `channel`. Going back puts what it leaves into quarantine.
pub fn next(channel: &Channel, intent: Intent, change: Change) -> Directive {
    let target = intent.target.digest;
    let known = channel.quarantined.iter().map(|one| {
        let (digest, version) = (one.digest, one.version.clone());
        let version = BundleRef { digest, version, envelope_bytes: one.envelope_bytes };
        Quarantined::new(&version, &one.reason)
    });
    let left = channel.versions.first().filter(|left| left.digest != target);
    let quarantined = match left.filter(|_| intent.writer == ROLLBACK) {
        Some(left) => Quarantined::new(left, &intent.reason).onto(known.collect(), &target),
        None => released(known.collect(), &target),
    };
    // Above all that a leader may still make of a plan, see `carries_on`, and above all that a bridge may put
    // on what stood before: a stolen key cannot undo what an operator does.
    let newest = channel.chain.first();
    let is_planned = channel.rollout.is_some() || newest.is_some_and(|step| step.plan.is_some());
    let reach = if is_planned || channel.has_bridge { PLAN_REACH } else { 0 };
    Directive {
        format: DIRECTIVE_FORMAT,
        channel: channel.channel.clone(),
        generation: channel.generation + reach + 1,
        target: intent.target,
        rollout: change.rollout,
        freeze: change.freeze.unwrap_or(channel.frozen),
        previous: channel.chain.first().map(|step| step.directive),
        break_glass: intent.break_glass,
        actor: intent.actor,
        writer: intent.writer.to_owned(),
        reason: intent.reason,
        time_ms: wall_ms(),
        before: before(standing(channel), &target),
        quarantined,
        plan: None,
        mandate: None,
    }
}

/// Signs the next generation of `channel` with the key in `keys` and submits it.
///
/// # Errors
/// Exit code 7 after a concurrent change or on a frozen channel, 6 when the coordinator is needed and
/// unreachable.
pub async fn change(
    client: &Client,
    keys: Option<&Path>,
    channel: &Channel,
    intent: Intent,
    change: Change,
) -> Result<Proposed, Failure> {
    // Going back is never in anybody's way.
    if channel.frozen && change.freeze.is_none() && intent.writer != ROLLBACK {
        return Err(Failure::new(Exit::Conflict, format!("{} is frozen", channel.channel))
            .hint("`cairn history` says by whom; `cairn rollout unfreeze --reason TEXT` ends it"));
    }
    let signer = Signer::open(&key_dir(keys)?)?;
    let break_glass = intent.break_glass;
    let next = next(channel, intent, change);
    let mut directive = signer.entitle(client, next, channel.generation).await?;
    // The oldest are left out before anything stands in the way of a change.
    while directive.encode().is_err() && directive.quarantined.pop().is_some() {}
    let signed = identity::sign_directive(&directive, &signer.key).map_err(|fault| {
        Failure::usage(format!("the directive does not fit: {fault}")).hint("shorten --reason")
    })?;
    let body = postcard::to_stdvec(&signed)
        .map_err(|error| Failure::internal(format!("cannot encode the directive: {error}")))?;
    let headers = [
        ("content-type", "application/octet-stream".to_owned()),
        ("if-match", format!("\"{}\"", channel.generation)),
    ];
    let path = format!("/v1/channels/{}", channel.channel);
    let sent = client.send(Method::POST, &path, &headers, Bytes::from(body)).await;
    let answered = sent.and_then(Answer::decode);
    match answered {
        Ok(proposed) => Ok(proposed),
        Err(failure) if break_glass => Err(failure),
        Err(failure) => Err(undecided(client, failure).await),
    }
}

/// A change that was not decided in time, or not at all: when the reason is a coordinator that is
/// away, say so rather than that time ran out, and say what works without it.
pub async fn undecided(client: &Client, failure: Failure) -> Failure {
    const HINT: &str = "what is live stays live; going back works without it: \
        `cairn rollback --break-glass --reason TEXT`";
    match failure.exit {
        Exit::Unreachable => Failure { hint: failure.hint.or(Some(HINT.to_owned())), ..failure },
        Exit::Timeout => match coordinator_away(client).await {
            Some(detail) => Failure::new(
                Exit::Unreachable,
                format!("the coordinator is unreachable ({detail}): {}", failure.message),
            )
            .hint(HINT),
            None => failure,
        },
        _ => failure,
    }
}

/// Why the agent does not reach its coordinator; none when it does, or cannot be asked.
async fn coordinator_away(client: &Client) -> Option<String> {
    let status: Status = client.within(ASK_TIMEOUT).read("/v1/status").await.ok()?;
    let CoordinatorStatus { reachable, detail, .. } = status.coordinator;
    (!reachable).then(|| detail.unwrap_or_else(|| "no answer yet".to_owned()))
}

/// The directory with the operator's keys.
///
/// # Errors
/// Exit code 2 when the setting is missing.
pub fn key_dir(keys: Option<&Path>) -> Result<PathBuf, Failure> {
    keys.map(Path::to_owned).ok_or_else(|| {
        Failure::new(Exit::Usage, "the setting --keys (CAIRN_KEYS) is missing")
            .hint("it names the directory with your keys; `cairn dev` prints one")
    })
}

#[cfg(test)]
mod tests {
    use cairn_gossip::{ChannelRecord, Gates, Signature, SignedDirective, Step};
    use cairn_merkle::Digest;

    use super::*;

    fn version(name: &str) -> BundleRef {
        let digest = Digest::of(name.as_bytes());
        BundleRef { digest, version: name.to_owned(), envelope_bytes: 1 }
    }

    /// A channel after these changes: a version and how it came.
    fn after(steps: &[(&str, &'static str)]) -> Channel {
        let mut record: Option<ChannelRecord> = None;
        for (target, writer) in steps {
            let now = Channel::of("hunt/prod", record.as_ref()).unwrap();
            let intent = Intent {
                target: version(target),
                reason: "because".to_owned(),
                actor: "ops".to_owned(),
                writer,
                break_glass: false,
            };
            let rollout = (*writer == "in steps").then(|| Rollout {
                from: standing(&now)[0].clone(),
                steps: vec![Step::Part(1), Step::Part(10_000)],
                step: 0,
                salt: 0,
                bake_ms: 0,
                gates: Gates { failing_max: 0, refused_max: 0, p99_us_max: None },
                paused: false,
            });
            let next = next(&now, intent, Change { rollout, freeze: None });
            let body = next.encode().unwrap();
            let signed = SignedDirective { body, key: [0; 32], signature: Signature::default() };
            record = Some(ChannelRecord::following(record.as_ref(), signed));
        }
        Channel::of("hunt/prod", record.as_ref()).unwrap()
    }

    #[test]
    fn the_command_line_of_the_first_release_finds_its_way_back_after_steps() {
        // It looks for the newest other version in the chain, and knows of no steps.
        let before = |now: &Channel| {
            let live = now.chain.first()?.digest;
            Some(now.chain.iter().find(|step| step.digest != live)?.version.clone())
        };
        let (out, steps) = (ROLLOUT, "in steps");
        let check = |changes: &[(&str, &'static str)], expected: &str| {
            assert_eq!(before(&after(changes)).as_deref(), Some(expected), "{changes:?}");
        };
        check(&[("1", out), ("2", steps), ("2", steps), ("2", steps), ("2", out)], "1");
        check(&[("1", out), ("2", out), ("3", steps), ("2", out)], "1");
        check(&[("1", out), ("2", steps), ("3", out)], "1");
        check(&[("1", out), ("2", steps)], "1");
    }

    #[test]
    fn going_back_leads_to_what_was_live_before_and_never_to_what_was_left() {
        let (out, back, steps) = (ROLLOUT, ROLLBACK, "in steps");
        let check = |changes: &[(&str, &'static str)], expected: Option<&str>| {
            let now = after(changes);
            let before = now.before().map(|version| version.version.as_str());
            assert_eq!(before, expected, "{changes:?}");
        };
        check(&[("1", out)], None);
        check(&[("1", out), ("2", out)], Some("1"));
        check(&[("1", out), ("2", out), ("1", back)], None);
        check(&[("1", out), ("2", out), ("3", out), ("2", back)], Some("1"));
        check(&[("1", out), ("2", out), ("1", back), ("2", out), ("3", out)], Some("2"));
        check(
            &[("1", out), ("2", out), ("1", back), ("2", out), ("3", out), ("2", back)],
            Some("1"),
        );
        check(&[("1", out), ("2", out), ("2", out)], Some("1"));
        // Longer ago than the chain.
        let many = ["1", "2", "3", "4", "5", "6"].map(|version| (version, out));
        let twice = [("5", back), ("4", back), ("3", back), ("2", back)];
        check(&[&many[..], &twice].concat(), Some("1"));
        // From the middle of a release in steps to what most nodes are still on.
        check(&[("1", out), ("2", steps)], Some("1"));
        check(&[("1", out), ("2", steps), ("3", steps)], Some("1"));
        check(&[("1", out), ("2", steps), ("3", out)], Some("1"));
    }

    #[test]
    fn a_version_leaves_quarantine_when_it_is_rolled_out_again() {
        let names = |channel: Channel| -> Vec<String> {
            channel.quarantined.into_iter().map(|one| one.version).collect()
        };
        let (out, back) = (ROLLOUT, ROLLBACK);
        assert_eq!(names(after(&[("1", out), ("2", out), ("1", back)])), ["2"]);
        assert!(names(after(&[("1", out), ("2", out), ("1", back), ("2", out)])).is_empty());
    }
}

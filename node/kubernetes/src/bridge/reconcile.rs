//! Reconciles one object: applies its spec once and reports progress in its status.

use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_bundle::value::instant_text;
use cairn_client::signer::Signer;
use cairn_client::{channel, directive};
use cairn_control::bridge::{Report, Request, check_unchanged, report};
use cairn_control::command::{Author, plan};
use cairn_gossip::{BundleRef, Pace, Step};
use cairn_merkle::Digest;
use cairn_types::channels::Channel;
use cairn_types::clock::wall_ms;
use cairn_types::duration;

use cairn_types::failure::Failure;
use cairn_types::status::Status as AgentStatus;
use cairn_types::versions::Versions;
use tokio::sync::watch;
use tokio::time::sleep;

use super::object::{Condition, RulesetRelease, Status, Steps, Unreadable};
use super::{Bridge, Server};

/// Between two looks at the fleet: a part of the time since the last wish, within these limits.
const LOOK_MIN: Duration = Duration::from_millis(20);
const LOOK_MAX: Duration = Duration::from_secs(1);
/// The upper limit when nothing is expected to change.
const SETTLED_MAX: Duration = Duration::from_secs(5);

/// Follows one object.
pub(super) struct Releasing {
    bridge: Arc<Bridge>,
    done: Option<Done>,
    /// What was live when the present wish was first looked at: its object and generation, the bundle.
    found: Option<(String, i64, Option<Digest>)>,
}

/// The wish that was acted on last.
struct Done {
    uid: String,
    generation: i64,
    /// Why nothing was released, if so. It stands until the next wish.
    refusal: Option<Report>,
}

impl Releasing {
    pub(super) fn new(bridge: Arc<Bridge>) -> Releasing {
        Releasing { bridge, done: None, found: None }
    }

    /// Until the object is gone.
    pub(super) async fn follow(mut self, mut objects: watch::Receiver<RulesetRelease>) {
        let mut since = Instant::now();
        loop {
            let object = objects.borrow_and_update().clone();
            let attended = async {
                let report = self.attend(&object).await;
                // What is told meanwhile changes nothing that is asked for.
                let newest = objects.borrow().clone();
                if newest.change() == object.change() {
                    self.tell(&newest, &report).await;
                }
                let pause_max = if report.is_settled() { SETTLED_MAX } else { LOOK_MAX };
                sleep((since.elapsed() / 4).clamp(LOOK_MIN, pause_max)).await;
            };
            let mut news = objects.clone();
            // A new wish does not wait for an old one, see `Request::is_recorded`.
            tokio::select! {
                changed = news.changed() => match changed {
                    Ok(()) => since = Instant::now(),
                    Err(_) => return,
                },
                () = attended => {}
            }
        }
    }

    async fn attend(&mut self, object: &RulesetRelease) -> Report {
        let refusal = match self.release(object).await {
            Err(report) if !report.is_stalled => return report,
            refused => refused.err(),
        };
        if refusal.is_some() || !self.is_done(object) {
            let (uid, generation) = object.change();
            self.done = Some(Done { uid: uid.to_owned(), generation, refusal });
        }
        self.look(object).await.unwrap_or_else(Report::from)
    }

    /// Whether this bridge acted on what the object asks for.
    fn is_done(&self, object: &RulesetRelease) -> bool {
        let done = self.done.as_ref();
        done.is_some_and(|done| (done.uid.as_str(), done.generation) == object.change())
    }

    /// Puts on record what the object asks for, unless that is so or was done. A refusal stands, too: it is
    /// for a person to ask again.
    async fn release(&mut self, object: &RulesetRelease) -> Result<(), Report> {
        let bridge = self.bridge.clone();
        let Bridge { server, agent, keys } = &*bridge;
        let now = channel::read(agent, &object.spec.channel).await?;
        let request = request(object);
        if request.is_recorded(&now, self.is_done(object) || object.is_observed()) {
            return Ok(());
        }
        check_unchanged(&now, self.first_seen(&now, object))?;
        let target = self.target(&now, object.wanted()).await?;
        let status: AgentStatus = agent.read("/v1/status").await?;
        let policy = Signer::open(keys)?.pace();
        let Some(change) = request.change(&now, &status, target, policy, channel::seed())? else {
            return Ok(());
        };
        // Somebody may have asked for something else while this bridge was cut off or had to wait.
        let newest = server.object(&object.metadata.name).await;
        let newest = newest.map_err(|error| Report::waits("Unreachable", error.to_string()))?;
        if newest.is_none_or(|newest| newest.change() != object.change()) {
            return Err(Report::waits("Outdated", "the object was changed in the meantime"));
        }
        let author =
            Author { actor: object.actor().to_owned(), reason: request.reason, time_ms: wall_ms() };
        let proposed = directive::prepare(agent, Some(keys), &now, &change, &author)
            .await?
            .submit(agent)
            .await?;
        let version = change.target.version;
        let (channel, generation) = (proposed.channel, proposed.generation);
        tracing::info!(channel, generation, version, object = object.metadata.name, "released");
        Ok(())
    }

    /// What was live when this generation of the object was first seen.
    fn first_seen(&mut self, now: &Channel, object: &RulesetRelease) -> Option<Digest> {
        let (uid, generation) = object.change();
        self.found.take_if(|(of, at, _)| (of.as_str(), *at) != (uid, generation));
        self.found.get_or_insert_with(|| (uid.to_owned(), generation, now.digest)).2
    }

    /// A published version: from the channel's own record, which takes no coordinator, if it is there.
    async fn target(&self, now: &Channel, wanted: &str) -> Result<BundleRef, Report> {
        if let Some(known) = now.versions.iter().find(|known| known.version == wanted) {
            return Ok(known.clone());
        }
        let path = format!("/v1/versions?channel={}", now.channel);
        let published: Versions = self.bridge.agent.read(&path).await?;
        let found = published.versions.into_iter().find(|known| known.version == wanted);
        found
            .map(|found| BundleRef {
                digest: found.digest,
                version: found.version,
                envelope_bytes: found.envelope_bytes,
            })
            .ok_or_else(|| {
                let message = format!("version {wanted} of {} is not published", published.ruleset);
                Report::waits("NotPublished", message)
            })
    }

    /// How far the fleet is.
    async fn look(&self, object: &RulesetRelease) -> Result<Report, Failure> {
        let agent = &self.bridge.agent;
        let now = channel::read(agent, &object.spec.channel).await?;
        let status: AgentStatus = agent.read("/v1/status").await?;
        let report = report(&now, &status, object.wanted());
        let refusal = self.done.as_ref().and_then(|done| done.refusal.clone());
        Ok(match refusal.filter(|_| report.reason == "Superseded") {
            Some(refusal) => Report { nodes: report.nodes, ..refusal },
            None => report,
        })
    }

    /// Writes the status, if it says something new.
    async fn tell(&self, object: &RulesetRelease, report: &Report) {
        let status = status(object, report, self.is_done(object));
        if status == object.status {
            return;
        }
        if let Err(error) = self.bridge.server.tell(&object.metadata, &status).await {
            tracing::debug!(%error, object = object.metadata.name, "status update failed");
        }
    }
}

/// Says of an object that does not read why nothing happens, unless it says so already.
pub(super) async fn refuse(server: &Server, object: &Unreadable) {
    let message = format!("this version of the bridge cannot parse the object: {}", object.reason);
    let report = Report::stalls("Unreadable", message);
    let conditions = conditions(object.metadata.generation, &object.status.conditions, &report);
    let status = Status { conditions, ..object.status.clone() };
    if status == object.status {
        return;
    }
    if let Err(error) = server.tell(&object.metadata, &status).await {
        tracing::warn!(%error, object = object.metadata.name, object.reason, "cannot parse an object");
    }
}

fn request(object: &RulesetRelease) -> Request {
    Request {
        version: object.wanted().to_owned(),
        reason: object.reason(),
        object: format!("[{}/{} ", object.metadata.namespace, object.metadata.name),
        is_override: object.spec.overriding.is_some(),
        pace: object.spec.rollout.as_ref().map(pace),
    }
}

/// The steps that an object asks for.
fn pace(steps: &Steps) -> Result<Pace, Report> {
    let wrong = |reason: String| Report::stalls("Refused", format!("spec.rollout: {reason}"));
    let read = steps.steps.iter().map(|step| step.parse::<Step>());
    let read = read.collect::<Result<Vec<_>, _>>().map_err(wrong)?;
    let bake = duration::parse(&steps.bake).map_err(wrong)?;
    Ok(plan::pace(read, bake)?)
}

/// The status that says it.
fn status(object: &RulesetRelease, report: &Report, is_done: bool) -> Status {
    let generation = object.metadata.generation;
    let conditions = conditions(generation, &object.status.conditions, report);
    let known = object.status.clone();
    let is_same = known.desired.as_deref() == Some(object.wanted());
    // Where nobody can say how many there are, those of another version are none.
    let count = |counted: Option<usize>, known: Option<usize>| {
        counted.or(if is_same { known } else { Some(0) })
    };
    let (uid, nodes) = (object.metadata.uid.clone(), report.nodes);
    Status {
        observed_generation: if is_done { Some(generation) } else { known.observed_generation },
        observed_uid: if is_done { Some(uid) } else { known.observed_uid },
        desired: Some(object.wanted().to_owned()),
        active: count(nodes.map(|nodes| nodes.active), known.active),
        rejected: count(nodes.map(|nodes| nodes.rejected), known.rejected),
        nodes: count(nodes.map(|nodes| nodes.all), known.nodes),
        conditions,
    }
}

/// What the report says as conditions, each with the time since when it has its status.
fn conditions(generation: i64, known: &[Condition], report: &Report) -> Vec<Condition> {
    let condition = |kind: &str, status: &str| {
        let since = known.iter().find(|known| known.kind == kind && known.status == status);
        let now = || instant_text(i64::try_from(wall_ms()).unwrap_or(i64::MAX));
        Condition {
            kind: kind.to_owned(),
            status: status.to_owned(),
            observed_generation: Some(generation),
            reason: report.reason.to_owned(),
            message: report.message.clone(),
            last_transition_time: since
                .map_or_else(now, |known| known.last_transition_time.clone()),
        }
    };
    let mut conditions = vec![condition("Ready", report.ready)];
    if report.is_stalled {
        conditions.push(condition("Stalled", "True"));
    }
    conditions
}

#[cfg(test)]
mod tests {
    use cairn_control::bridge::WRITER;
    use cairn_gossip::rollout::CONTROLLER;

    use super::*;

    fn was_live(now: &Channel, target: &BundleRef) -> bool {
        now.standing().contains(target)
    }

    fn is_overtaken(now: &Channel, object: &RulesetRelease) -> bool {
        !request(object).is_recorded(now, true)
    }

    /// A channel at generation 2 with 1.1.0 live, before it 1.0.0, and 0.9.0 in quarantine.
    fn channel(writer: &str, reason: &str) -> Channel {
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

    fn object(version: &str, generation: i64) -> RulesetRelease {
        let text = format!(
            r#"{{"metadata":{{"name":"rules","namespace":"games","uid":"01234567","generation":{generation},
            "resourceVersion":"1"}},"spec":{{"channel":"h/p","version":"{version}"}}}}"#
        );
        serde_json::from_str(&text).unwrap()
    }

    #[test]
    fn a_version_that_did_not_get_through_its_steps_is_none_to_go_back_to() {
        let mut now = channel(WRITER, "x");
        let [newest, before] = [0, 1].map(|at| now.versions[at].clone());
        assert!(was_live(&now, &newest) && was_live(&now, &before));
        now.rollout = serde_json::from_value(serde_json::json!({
            "from": before, "steps": ["10%", "100%"], "step": 1, "bake_ms": 0, "paused": false,
            "failing_max": 0, "refused_max": 0, "p99_us_max": null, "salt": 0
        }))
        .unwrap();
        assert!(!was_live(&now, &newest) && was_live(&now, &before));
        now.versions.pop();
        assert!(!was_live(&now, &before));
    }

    #[test]
    fn an_older_wish_that_arrives_late_does_not_stand() {
        let (old, new) = (object("1.1.0", 4), object("1.0.0", 5));
        assert!(is_overtaken(&channel(WRITER, &old.reason()), &new));
        assert!(is_overtaken(&channel(CONTROLLER, &old.reason()), &new), "confirmed meanwhile");
        assert!(!is_overtaken(&channel(WRITER, &old.reason()), &old));
        // What somebody else decided meanwhile does.
        assert!(!is_overtaken(&channel("cli rollout", "because"), &new));
        let other = RulesetRelease { spec: old.spec.clone(), ..object("1.1.0", 9) };
        let elsewhere = other.reason().replace("rules", "more");
        assert!(!is_overtaken(&channel(WRITER, &elsewhere), &new));
    }

    #[test]
    fn a_condition_keeps_its_time_until_its_status_changes() {
        let mut object = object("1.1.0", 4);
        let live = Report { ready: "True", ..Report::waits("Live", "x") };
        let said = status_of(&object, &live);
        assert_eq!(
            (said.observed_generation, said.observed_uid.as_deref()),
            (Some(4), Some("01234567"))
        );
        object.status = said;
        object.status.conditions[0].last_transition_time = "2026-01-01T00:00:00Z".to_owned();
        let again = status_of(&object, &live);
        assert_eq!(again, object.status);
        let stalled = status_of(&object, &Report::stalls("Rejected", "y"));
        assert_ne!(stalled.conditions[0].last_transition_time, "2026-01-01T00:00:00Z");
        assert_eq!(stalled.conditions.len(), 2);
    }

    fn status_of(object: &RulesetRelease, report: &Report) -> Status {
        super::status(object, report, true)
    }
}

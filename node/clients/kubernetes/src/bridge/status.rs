//! Builds an object's status and writes it to the API server.

use std::time::{Duration, Instant};

use cairn_bridge::{Ledger, Report, Stored, Update, Writer};
use cairn_bundle::value::{instant_text, parse_instant};
use cairn_types::clock::wall_ms;

use super::Server;
use super::object::{Condition, QUEUED, RulesetRelease, Status};
use super::retry::{Backoff, Throttle};

/// Writes the status of one generation of an object.
pub(super) struct StatusWriter {
    writer: Writer<Status>,
    started: Instant,
    /// The last watched resource version, and the object after this bridge's subsequent writes.
    written: Option<(String, RulesetRelease)>,
    backoff: Backoff,
    retry_at: Instant,
    warnings: Throttle,
}

impl StatusWriter {
    pub(super) fn new() -> StatusWriter {
        StatusWriter {
            writer: Writer::default(),
            started: Instant::now(),
            written: None,
            backoff: Backoff::default(),
            retry_at: Instant::now(),
            warnings: Throttle::with_grace(Duration::ZERO),
        }
    }

    /// Whether an update is delayed.
    pub(super) fn is_waiting(&self) -> bool {
        self.writer.is_waiting()
    }

    /// Writes `report` if it has changed and it is this bridge's turn. `queued_ms` is `None` once handled.
    pub(super) async fn update(
        &mut self,
        server: &Server,
        watched: &RulesetRelease,
        report: &Report,
        ledger: Ledger,
        queued_ms: Option<u64>,
        is_leader: bool,
    ) {
        let version = &watched.metadata.resource_version;
        self.written.take_if(|(known, _)| known != version);
        let object = self.written.as_ref().map_or(watched, |(_, written)| written);
        let status = status(object, report, ledger, queued_ms);
        let is_handled = status.observed_uid.is_some();
        let update = Update { stored: stored_state(object), report, is_handled, is_leader };
        let update = (status != object.status).then_some(update);
        let is_due = self.writer.is_due(&object.status, update, self.started.elapsed());
        if !is_due || Instant::now() < self.retry_at {
            return;
        }
        let name = &watched.metadata.name;
        match server.write_status(&object.metadata, &status).await {
            Ok(Some(written)) => {
                if self.warnings.on_success() {
                    tracing::info!(object = name, "status updates succeed again");
                }
                self.backoff = Backoff::default();
                self.writer.record_write(written.status.clone(), report.clone());
                self.written = Some((version.clone(), written));
            }
            Ok(None) => self.retry_at = Instant::now() + self.backoff.next(),
            Err(error) => {
                self.retry_at = Instant::now() + self.backoff.next();
                if self.warnings.on_failure() {
                    tracing::warn!(%error, hint = error.hint(), object = name, "status update failed");
                }
            }
        }
    }
}

/// Returns the time at which a bridge first saw the current generation, if that generation is still queued.
pub(super) fn queued_ms(object: &RulesetRelease) -> Option<u64> {
    parse_instant(&object.true_condition(QUEUED)?.last_transition_time).ok()?.try_into().ok()
}

fn stored_state(object: &RulesetRelease) -> Stored {
    match object.is_handled() {
        true if object.true_condition("Ready").is_some() => Stored::Ready,
        true => Stored::Handled,
        false if object.true_condition(QUEUED).is_some() => Stored::Queued,
        false => Stored::Outdated,
    }
}

fn status(
    object: &RulesetRelease,
    report: &Report,
    ledger: Ledger,
    queued_ms: Option<u64>,
) -> Status {
    let (known, (uid, generation)) = (&object.status, object.change_id());
    let queued_ms = queued_ms.filter(|_| !object.is_handled());
    let condition = |kind: &str, status: &str, since: Option<&Condition>, time_ms: u64| Condition {
        kind: kind.to_owned(),
        status: status.to_owned(),
        observed_generation: Some(generation),
        reason: report.reason.to_owned(),
        message: report.message.clone(),
        last_transition_time: since.map_or_else(
            || instant_text(i64::try_from(time_ms).unwrap_or(i64::MAX)),
            |known| known.last_transition_time.clone(),
        ),
    };
    let keep_time = |kind: &str, status: &str| {
        let since = known.conditions.iter().find(|one| one.kind == kind && one.status == status);
        condition(kind, status, since, wall_ms())
    };
    let held_back = object.spec.as_ref().ok().and_then(|spec| object.request(spec, None).held_back);
    let conditions = [
        Some(keep_time("Ready", report.ready)),
        report.is_stalled.then(|| keep_time("Stalled", "True")),
        report.is_paused.then(|| keep_time("Paused", "True")),
        held_back.map(|_| keep_time("Overridden", "True")),
        ledger.hidden_version().map(|message| Condition {
            reason: "Overridden".to_owned(),
            message,
            ..keep_time("VersionHidden", "True")
        }),
        queued_ms.map(|time_ms| condition(QUEUED, "True", object.true_condition(QUEUED), time_ms)),
    ];
    let desired = object.spec.as_ref().ok().map(|spec| spec.desired_version().to_owned());
    // Without new counts, keep the stored counts unless they belong to another version.
    let count = |counted: Option<usize>, before: Option<usize>| {
        counted.or(if known.desired == desired { before } else { Some(0) })
    };
    Status {
        observed_generation: Some(generation),
        observed_uid: queued_ms.is_none().then(|| uid.to_owned()),
        active: count(report.nodes.map(|nodes| nodes.active), known.active),
        rejected: count(report.nodes.map(|nodes| nodes.rejected), known.rejected),
        nodes: count(report.nodes.map(|nodes| nodes.all), known.nodes),
        desired,
        conditions: conditions.into_iter().flatten().collect(),
        ledger,
    }
}

#[cfg(test)]
mod tests {
    use super::super::object::tests::object;
    use super::*;

    fn status(object: &RulesetRelease, report: &Report, queued_ms: Option<u64>) -> Status {
        super::status(object, report, Ledger::default(), queued_ms)
    }

    #[test]
    fn condition_keeps_transition_time_until_status_changes() {
        let mut object = object("null");
        let live = Report { ready: "True", ..Report::waiting("Live", "x") };
        object.status = status(&object, &live, None);
        object.status.conditions[0].last_transition_time = "2026-01-01T00:00:00Z".to_owned();
        assert_eq!(status(&object, &live, None), object.status);
        let stalled = status(&object, &Report::stalled("Rejected", "y"), None);
        assert_ne!(stalled.conditions[0].last_transition_time, "2026-01-01T00:00:00Z");
        assert_eq!(stalled.conditions.len(), 2);
    }

    #[test]
    fn only_a_queued_release_counts_as_refused() {
        for (report, expected) in [
            (Report::stalled("Frozen", "x"), true),
            (Report::waiting("NotPublished", "x"), true),
            (Report::tentative("Conflict", "x"), false),
            (Report::waiting("Refused", "the key is not known yet"), false),
        ] {
            let mut object = object("null");
            object.metadata.generation = 8;
            object.status = status(&object, &report, Some(1_500));
            let was_refused =
                |one: &RulesetRelease| one.request(one.spec.as_ref().unwrap(), None).was_refused;
            assert_eq!(was_refused(&object), expected, "{report:?}");
            object.metadata.generation = 9;
            assert!(!was_refused(&object));
        }
    }

    #[test]
    fn queued_generation_is_observed_but_not_handled() {
        let (mut object, report) = (object("null"), Report::waiting("NotPublished", "x"));
        for (generation, time_ms) in [(8, 1_500), (9, 2_500)] {
            object.metadata.generation = generation;
            assert_eq!((stored_state(&object), queued_ms(&object)), (Stored::Outdated, None));
            object.status = status(&object, &report, Some(time_ms));
            assert_eq!(object.status.observed_generation, Some(generation));
            assert_eq!(
                (stored_state(&object), queued_ms(&object)),
                (Stored::Queued, Some(time_ms))
            );
            assert_eq!(
                status(&object, &report, Some(9_000)),
                object.status,
                "enqueue time is kept"
            );
        }
        object.status = status(&object, &report, None);
        assert_eq!((stored_state(&object), queued_ms(&object)), (Stored::Handled, None));
    }
}

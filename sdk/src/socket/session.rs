//! Answers the socket protocol's requests inside a game's process.

use std::collections::BTreeSet;
use std::mem::ManuallyDrop;
use std::sync::Arc;

use cairn_bundle::ir::{INSTANT_MAX, On};
use cairn_bundle::targeting::{Query, now_ms, player_id};
use cairn_merkle::Digest;
use serde_json::{Value, json};

use super::frame::{self, ClientFrame, DESCRIBE, IDENTIFY, Writer};
use super::{Inputs, Listing, Values, VersionInfo, classify};
use crate::factory::EvaluatorFactory;
use crate::fork::Section;
use crate::progress::Progress;
use crate::report::Read;
use crate::{Error, Evaluator, Result, Version, fault};

/// The capacity that the response buffer keeps between requests.
const OUTBOX_KEPT_BYTES: usize = 64 << 10;

/// Serves one version and its kill switches, to one thread at a time. Sessions share their sandboxes, like pins.
pub struct Session {
    channel: String,
    version: Arc<Version>,
    factory: Arc<EvaluatorFactory>,
    progress: Arc<Progress>,
    /// `None` only while the session is dropped.
    evaluator: Option<Evaluator>,
    inputs: Inputs,
    outbox: Vec<u8>,
}

impl Drop for Session {
    fn drop(&mut self) {
        // Freeing machine code takes a lock.
        let evaluator = ManuallyDrop::new(self.evaluator.take());
        if let Ok(_section) = Section::checked() {
            drop(ManuallyDrop::into_inner(evaluator));
        }
    }
}

impl Session {
    pub(crate) fn new(
        channel: &str,
        version: &Arc<Version>,
        factory: &Arc<EvaluatorFactory>,
        progress: &Arc<Progress>,
    ) -> Result<Session> {
        let _section = Section::checked()?;
        Ok(Session {
            channel: channel.to_owned(),
            evaluator: Some(factory.shared_evaluator(version)?),
            inputs: Inputs::new(version),
            version: Arc::clone(version),
            factory: Arc::clone(factory),
            progress: Arc::clone(progress),
            outbox: Vec::new(),
        })
    }

    /// Opens another session of the same version.
    pub fn try_clone(&self) -> Result<Session> {
        Session::new(&self.channel, &self.version, &self.factory, &self.progress)
    }

    /// Returns the frames that answer a request.
    pub fn respond(&mut self, kind: u32, body: &[u8]) -> &[u8] {
        self.outbox.clear();
        self.outbox.shrink_to(OUTBOX_KEPT_BYTES);
        let result = match kind {
            DESCRIBE => {
                self.describe(&String::from_utf8_lossy(body));
                Ok(())
            }
            IDENTIFY => {
                self.identify();
                Ok(())
            }
            _ => frame::read(kind, body, u32::MAX as usize)
                .map_err(|error| problem("bad-frame", error.to_string(), None))
                .and_then(|request| self.handle(request)),
        };
        if let Err(problem) = result {
            frame::write_json(&mut self.outbox, frame::REFUSED, &problem);
        }
        &self.outbox
    }

    fn handle(&mut self, request: ClientFrame<'_>) -> std::result::Result<(), Value> {
        let Session { version, evaluator: Some(evaluator), inputs, outbox, progress, .. } = self
        else {
            return Ok(());
        };
        // The version's own meter counts evaluations, their errors and their drops.
        match request {
            ClientFrame::Evaluate(batch) => {
                let mut writer = Writer::new(outbox, frame::RESULTS);
                writer.staleness(0);
                for input in &batch {
                    if let Err(error) = inputs.evaluate(evaluator, input, &mut writer, |_| {}) {
                        writer.fail(&problem_of(&error));
                    }
                }
                writer.finish();
            }
            ClientFrame::Roll(table, count, input) => inputs
                .roll(evaluator, (table, count), &input, (outbox, 0), |_| {})
                .map_err(|error| problem_of(&error))?,
            ClientFrame::Resolve(time @ 0..=INSTANT_MAX, player) => {
                let now_ms = if time == 0 { now_ms() } else { time };
                let query = Query { scope: version.scope(), player: player_id(player), now_ms };
                let values = if time == 0 { Values::scheduled } else { Values::resolved };
                frame::write_json(outbox, frame::RESOLVED, &values(version, query));
            }
            ClientFrame::Param(now_ms @ 0..=INSTANT_MAX, player, name) => {
                let query = Query { scope: version.scope(), player, now_ms };
                frame::write_param(outbox, (version.image(), version.page()), name, query);
            }
            ClientFrame::Resolve(time, _) | ClientFrame::Param(time, ..) => {
                let detail = format!("`now_ms` is {time}, outside 0 to {INSTANT_MAX}");
                return Err(problem("out-of-range", detail, None));
            }
            ClientFrame::Failed(trigger, count, message) => {
                let on = version.image().trigger_named(trigger).map(|one| On::Trigger(one.index));
                version.meter.iter().for_each(|meter| meter.add_errors(on, count, &message));
            }
            ClientFrame::Names(names) => {
                version
                    .meter
                    .iter()
                    .for_each(|meter| names.iter().for_each(|name| meter.mark_use(name)));
            }
            ClientFrame::Progress { reads, message, requests, .. } => {
                progress.with_requests(|all| all.counts.add(&requests));
                for (kind, counts) in Read::ALL.into_iter().zip(reads) {
                    version.meter.iter().for_each(|meter| meter.add_reads(kind, counts, &message));
                }
            }
        }
        Ok(())
    }

    /// `request` lists the selected content and, after a line break, the digests of the parts that the client has.
    fn describe(&mut self, request: &str) {
        let Session { channel, version, outbox, .. } = self;
        let (names, known) = request.split_once('\n').unwrap_or((request, ""));
        let [names, mut known]: [BTreeSet<String>; 2] =
            [names, known].map(|list| list.split(',').map(|one| one.trim().to_owned()).collect());
        let mut send = |(name, bytes): (&str, &[u8])| {
            let digest = Listing::selects(&names, name).then(|| Digest::of(bytes))?;
            if known.insert(digest.to_string()) {
                frame::write_piece(outbox, digest, bytes, 0..bytes.len());
            }
            Some((name.to_owned(), digest))
        };
        let content = version.content();
        let listing = Listing {
            tables: content
                .tables()
                .filter_map(|one| send((&one.def().name, one.bytes())))
                .collect(),
            files: content.files().filter_map(|one| send((one.path, one.bytes))).collect(),
        };
        let served = json!({
            "channel": channel,
            "ruleset": version.ruleset,
            "version": version.version,
            "generation": version.generation,
            "digest": version.digest,
        });
        let query = Query { scope: version.scope(), player: 0, now_ms: now_ms() };
        let info = VersionInfo::of(served, (version, version.kills()), query, Some(&listing), true);
        frame::write_json(outbox, frame::VERSION, &info);
    }

    fn identify(&mut self) {
        let (version, scope) = (&self.version, self.version.scope());
        let identity = (
            (version.generation, version.digest, version.kills().names()),
            (&scope.zone, &scope.shard, version.image().next_change(scope, now_ms())),
        );
        frame::write_json(&mut self.outbox, IDENTIFY, &identity);
    }
}

fn problem(code: &str, detail: String, hint: Option<String>) -> Value {
    json!({"status": 400, "code": code, "detail": detail, "hint": hint})
}

#[cold]
fn problem_of(error: &Error) -> Value {
    let (code, hint) = classify(error);
    problem(code, fault::describe(error), hint)
}

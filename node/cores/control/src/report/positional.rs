//! The fields that are encoded by position. **Their order and their types are frozen**; a new field is a
//! [tagged](super::tagged) entry.
//!
//! Each release reads the fields that it knows, and ignores the bytes after them. Fields have no lengths, so
//! nothing after a malformed one can be located.

use cairn_merkle::decode;
use serde::de::DeserializeOwned;

use super::Report;
use super::field::{Field, Visitor, append};

/// Visits the first fields that follow the name and the channels.
fn base_fields(report: &mut Report, visitor: &mut impl Visitor<&'static str>) {
    visitor.field("reachability", &mut report.reachability);
    visitor.field("rollouts", &mut report.rollouts);
    visitor.field("kills", &mut report.kills);
    visitor.field("addr", &mut report.addr);
    visitor.field("root", &mut report.root);
    visitor.field("keyless", &mut report.keyless);
    visitor.field("is_leaving", &mut report.is_leaving);
    visitor.column("added_by", &mut report.rollouts, |part| &mut part.added_by);
    visitor.field("disk_full", &mut report.disk_full);
    visitor.field("zone", &mut report.zone);
    visitor.field("level", &mut report.level);
    visitor.field("truncated", &mut report.truncated);
    visitor.field("no_games", &mut report.no_games);
    visitor.field("labels", &mut report.labels);
    visitor.column("step", &mut report.rollouts, |part| &mut part.step);
    visitor.field("read_only", &mut report.controller.read_only);
    visitor.field("relayed", &mut report.relayed);
    visitor.field("api", &mut report.controller.api);
    visitor.field("stored", &mut report.controller.stored);
    visitor.field("usage", &mut report.usage);
    visitor.column("evaluations", &mut report.rollouts, |part| &mut part.evaluations);
    visitor.field("follows_crash", &mut report.follows_crash);
}

/// Visits the fields that every report has after those.
fn game_fields(report: &mut Report, visitor: &mut impl Visitor<&'static str>) {
    visitor.column("measured", &mut report.rollouts, |part| &mut part.measured);
    visitor.field("games", &mut report.games);
    visitor.field("challenges", &mut report.leader.challenges);
    visitor.field("floor", &mut report.floor);
    visitor.field("knows_members", &mut report.knows_members);
}

/// Visits the fields that are omitted while they are empty and last.
fn optional_fields(report: &mut Report, visitor: &mut impl Visitor<&'static str>) {
    visitor.field("deviations", &mut report.deviations);
    visitor.field("gate_holds", &mut report.leader.gate_holds);
    visitor.field("secrets", &mut report.secrets);
    visitor.field("misses_members", &mut report.controller.misses_members);
    visitor.field("disk_hung", &mut report.disk_hung);
    visitor.sparse_column("servers", &mut report.rollouts, |part| &mut part.servers);
    visitor.field("is_overloaded", &mut report.is_overloaded);
    visitor.field("diverged", &mut report.diverged);
    visitor.field("refusals", &mut report.refusals);
    visitor.field("reinstated_keys", &mut report.reinstated_keys);
    visitor.field("overrides", &mut report.overrides);
    visitor.field("traffic", &mut report.leader.traffic);
    visitor.field("needs_whole_reports", &mut report.controller.needs_whole_reports);
    visitor.field("is_embedded", &mut report.controller.is_embedded);
    visitor.field("last_runs", &mut report.sidecar.last_runs);
    visitor.field("pod_loops", &mut report.controller.pod_loops);
    visitor.sparse_column("lengths", &mut report.rollouts, |part| &mut part.lengths);
    visitor.field("runs", &mut report.runs);
    visitor.field("verdicts", &mut report.controller.verdicts);
    visitor.field("freezes_count", &mut report.freezes_count);
    visitor.field("downloads", &mut report.downloads);
    visitor.field("loading", &mut report.loading);
}

/// Encodes the fields. If the report `has_entries`, none is omitted, so that no reader takes an entry for one.
pub(super) fn write(report: &mut Report, has_entries: bool) -> Vec<u8> {
    let mut writer = Writer::default();
    append(&mut writer.bytes, &(&report.name, &report.channels));
    base_fields(report, &mut writer);
    game_fields(report, &mut writer);
    writer.needed_bytes = writer.bytes.len();
    optional_fields(report, &mut writer);
    if !has_entries {
        writer.bytes.truncate(writer.needed_bytes);
    }
    writer.bytes
}

/// Decodes the fields, and returns the bytes after them.
pub(super) fn read(bytes: &[u8]) -> Option<(Report, &[u8])> {
    let ((name, channels), rest) = decode::take_from_bytes(bytes).ok()?;
    let mut report = Report { name, channels, ..Report::default() };
    let mut reader = Reader { rest, malformed: None };
    base_fields(&mut report, &mut reader);
    game_fields(&mut report, &mut reader);
    optional_fields(&mut report, &mut reader);
    report.unreadable.extend(reader.malformed.map(|name| format!("`{name}` and all later fields")));
    Some((report, reader.rest))
}

#[derive(Default)]
struct Writer {
    bytes: Vec<u8>,
    /// The end of the last field that cannot be omitted.
    needed_bytes: usize,
}

impl Visitor<&'static str> for Writer {
    fn field<T: Field>(&mut self, _name: &'static str, value: &mut T) {
        append(&mut self.bytes, value);
        if *value != T::default() {
            self.needed_bytes = self.bytes.len();
        }
    }
}

struct Reader<'a> {
    rest: &'a [u8],
    malformed: Option<&'static str>,
}

impl Visitor<&'static str> for Reader<'_> {
    fn field<T: Field>(&mut self, name: &'static str, value: &mut T) {
        if self.rest.is_empty() {
            return;
        }
        match decode::take_from_bytes(std::mem::take(&mut self.rest)) {
            Ok(taken) => (*value, self.rest) = taken,
            Err(_) => self.malformed = Some(name),
        }
    }
}

/// Returns the next field of a stored append-only record, or its default if the writer's release lacks it.
pub(crate) fn take_or_default<T: Default + DeserializeOwned>(rest: &mut &[u8]) -> T {
    let (field, after) = decode::take_from_bytes(std::mem::take(rest)).unwrap_or_default();
    *rest = after;
    field
}

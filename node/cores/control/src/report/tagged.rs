//! The entries at the end of a report: each is a tag, a length and a value.
//!
//! A field with its default value has no entry. Readers skip unknown tags, and a malformed value affects no
//! other field.

use std::collections::BTreeMap;

use cairn_games::Runs;
use cairn_merkle::decode;

use super::Report;
use super::field::{Field, Visitor, append};

type Tag = u32;

/// Visits every tagged field. A new one takes the next tag, and gets a golden file. A released tag keeps its
/// type: older readers find even a new variant of an enum malformed.
fn entries(report: &mut Report, visitor: &mut impl Visitor<Tag>) {
    visitor.field(1, &mut report.controller.fingerprints);
    visitor.field(2, &mut report.controller.disagreements);
    visitor.field(3, &mut report.game_zones);
    visitor.sparse_column(4, &mut report.games, |health| &mut health.codes);
    visitor.field(5, &mut report.sidecar.was_cut_off);
    visitor.sparse_column(6, &mut report.rollouts, |part| &mut part.integrity);
    visitor.sparse_column(7, &mut report.rollouts, |part| &mut part.servers.programs);
    let mut counts = Vec::from_iter(report.runs.values_mut().flat_map(Runs::counts_mut));
    visitor.sparse_column(8, &mut counts, |counts| &mut counts.exits);
    visitor.field(9, &mut report.running_games);
    visitor.field(10, &mut report.controller.may_aggregate);
    visitor.field(11, &mut report.controller.dialable);
    visitor.field(12, &mut report.observed_games);
    visitor.field(13, &mut report.stranded_games);
    visitor.field(14, &mut report.unserved_channels);
    visitor.sparse_column(15, &mut report.rollouts, |part| &mut part.requests);
    visitor.sparse_column(16, &mut report.rollouts, |part| &mut part.uptimes);
    visitor.sparse_column(17, &mut counts, |counts| &mut counts.hangs);
    visitor.sparse_column(18, &mut report.rollouts, |part| &mut part.services);
    visitor.field(19, &mut report.clock_offset_ms);
    visitor.field(20, &mut report.expiring_certificates);
    visitor.field(21, &mut report.holds_cursors);
    visitor.field(22, &mut report.omissions);
    let mut loading = Vec::from_iter(report.loading.values_mut());
    visitor.sparse_column(23, &mut loading, |loading| &mut loading.has_version);
    visitor.sparse_column(24, &mut loading, |loading| &mut loading.stuck);
    visitor.sparse_column(25, &mut report.games, |health| &mut health.has_lost_program);
}

pub(super) fn write(report: &mut Report) -> Vec<u8> {
    let mut writer = Writer::default();
    entries(report, &mut writer);
    writer.bytes
}

pub(super) fn read(report: &mut Report, mut bytes: &[u8]) {
    let mut reader = Reader::default();
    while let Ok(((tag, value), rest)) = decode::take_from_bytes(bytes) {
        reader.values.insert(tag, value);
        bytes = rest;
    }
    entries(report, &mut reader);
    report.unreadable.extend(reader.malformed.iter().map(|tag| format!("entry {tag}")));
    if !bytes.is_empty() {
        report.unreadable.push("the last entry".to_owned());
    }
}

#[derive(Default)]
struct Writer {
    bytes: Vec<u8>,
    last_tag: Tag,
}

impl Visitor<Tag> for Writer {
    fn field<T: Field>(&mut self, tag: Tag, value: &mut T) {
        debug_assert!(tag > self.last_tag, "tag {tag} is repeated or out of order");
        self.last_tag = tag;
        if *value != T::default() {
            let mut encoded = Vec::new();
            append(&mut encoded, value);
            append(&mut self.bytes, &(tag, encoded));
        }
    }
}

#[derive(Default)]
struct Reader<'a> {
    values: BTreeMap<Tag, &'a [u8]>,
    malformed: Vec<Tag>,
}

impl Visitor<Tag> for Reader<'_> {
    fn field<T: Field>(&mut self, tag: Tag, value: &mut T) {
        let Some(encoded) = self.values.get(&tag) else { return };
        match decode::from_bytes(encoded) {
            Ok(decoded) => *value = decoded,
            Err(_) => self.malformed.push(tag),
        }
    }
}

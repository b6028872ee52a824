//! A report's encoding: a format byte, the [positional] fields, and the [tagged] entries.

use cairn_types::status::NO_CHANNEL;

use super::{Report, positional, tagged};

pub(super) const FORMAT: u8 = 1;

impl Report {
    /// Encodes the report without a size limit. It is left unchanged, and is mutable only because reading
    /// and writing share one list of fields.
    pub(super) fn encode_whole(&mut self) -> Vec<u8> {
        let entries = tagged::write(self);
        let fields = positional::write(self, !entries.is_empty());
        [&[FORMAT][..], &fields, &entries].concat()
    }

    /// Decodes a report, and lists its malformed parts in `unreadable`. `None` for another format, or if even
    /// the name or the channels are malformed.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Report> {
        let (mut report, entries) = positional::read(bytes.strip_prefix(&[FORMAT])?)?;
        tagged::read(&mut report, entries);
        report.channels.retain(|served| served.channel != NO_CHANNEL);
        Some(report)
    }
}

//! The local, memory-mappable image of one version.
//!
//! A header, a table of sections, then sections of fixed-size little-endian records with alignment
//! one, so a mapping at any address is read in place. [`build()`] creates it from a manifest and
//! its blobs after validating every module and checking every cross reference; [`Image::open`]
//! checks the checksum and every reference once, in linear time, and after that no accessor can
//! fail. An image is immutable, named by its bundle's digest, and never transferred: each machine
//! rebuilds it. The version's [`crate::content`] follows the last section.

mod build;
mod check;
mod error;
mod record;
mod targeted;
#[cfg(test)]
pub(crate) mod tests;
mod view;

use cairn_merkle::Digest;
use zerocopy::{FromBytes, Immutable, KnownLayout, Unaligned};

pub use build::{build, build_after, build_head};
pub use error::ImageError;
pub use view::{
    EntryView, FieldView, FragmentView, OverrideView, ParamView, TableView, TriggerView,
};

use crate::content::{Content, Index};
use crate::limits::DIALECT;
pub use record::CHECKED_FROM;
use record::{Header, Info, MAGIC, SECTIONS, SECTIONS_V3, Section, Span, Text};

/// The base image format, which every game reads. It is used unless a bundle needs a newer format.
pub const IMAGE_FORMAT: u32 = 3;
/// The image format that adds game-defined table ids, pities that several entries reset, and timer end dates.
pub const IMAGE_FORMAT_IDS: u32 = 4;
/// Version of the format with [extended](crate::ir::TableDef::is_extended) loot tables.
const IMAGE_FORMAT_LOOT: u32 = 5;
/// Version of the format whose content has [`crate::targeting`].
pub const IMAGE_FORMAT_TARGETING: u32 = 6;
/// Version of the format with [monthly](crate::schedule::is_monthly) timers, with or without targeting.
const IMAGE_FORMAT_MONTHLY: u32 = 7;
/// The newest format that this build reads. All formats from [`IMAGE_FORMAT_IDS`] on have the same sections.
pub const IMAGE_FORMAT_NEWEST: u32 = IMAGE_FORMAT_MONTHLY;

/// Returns the size of the header plus a table of `sections` sections.
fn head_bytes(sections: usize) -> usize {
    size_of::<Header>() + sections * size_of::<Span>()
}

/// A validated image, backed by a memory map, a vector or a slice.
#[derive(Clone, Debug)]
pub struct Image<B> {
    bytes: B,
    /// Start and end of each section; checked to lie in `bytes`.
    sections: [(usize, usize); SECTIONS],
    bundle: Digest,
    /// Offset of the content: the end of the last section.
    content_start: usize,
    content: Index,
    /// Number of slots before the synthetic parameters.
    declared_params: usize,
}

impl<B: AsRef<[u8]>> Image<B> {
    /// Validates an image in linear time. Allocates only for fragment metadata and the content index.
    ///
    /// # Errors
    /// `NotAnImage`, `Format`, `Length`, `Checksum` or `Malformed`; `Contradiction` for invalid content.
    pub fn open(bytes: B) -> Result<Image<B>, ImageError> {
        let all = bytes.as_ref();
        if !all.starts_with(&MAGIC) {
            return Err(ImageError::NotAnImage);
        }
        let format = all.get(8..12).and_then(|word| word.try_into().ok()).map(u32::from_le_bytes);
        let short = ImageError::Length {
            actual_bytes: all.len() as u64,
            stated_bytes: head_bytes(SECTIONS_V3) as u64,
        };
        let count = match format {
            None => return Err(short),
            Some(IMAGE_FORMAT) => SECTIONS_V3,
            Some(IMAGE_FORMAT_IDS..=IMAGE_FORMAT_NEWEST) => SECTIONS,
            Some(actual) => {
                return Err(ImageError::Format { actual, expected: IMAGE_FORMAT_NEWEST });
            }
        };
        let Ok((header, rest)) = Header::ref_from_prefix(all) else { return Err(short) };
        let Ok((table, _)) = <[Span]>::ref_from_prefix_with_elems(rest, count) else {
            return Err(short);
        };
        let (actual_bytes, stated_bytes) = (all.len() as u64, header.length.get());
        if actual_bytes != stated_bytes {
            return Err(ImageError::Length { actual_bytes, stated_bytes });
        }
        let sum = all.get(CHECKED_FROM..).map(Digest::of);
        if sum != Some(Digest(header.checksum)) || header.sections.get() as usize != count {
            return Err(ImageError::Checksum);
        }
        let mut sections = [(0, 0); SECTIONS];
        for (index, (range, span)) in sections.iter_mut().zip(table).enumerate() {
            let start = span.offset.get() as usize;
            let end = start.saturating_add(span.length.get() as usize);
            if end > all.len() {
                return Err(ImageError::Malformed { what: "section", index });
            }
            *range = (start, end);
        }
        let bundle = Digest(header.bundle);
        let content_start =
            sections.iter().map(|(_, end)| *end).fold(head_bytes(count), usize::max);
        let mut image = Image {
            bytes,
            sections,
            bundle,
            content_start,
            content: Index::default(),
            declared_params: 0,
        };
        // An agent may be newer than the game that maps its images.
        let dialect = image.dialect();
        if dialect > DIALECT {
            return Err(ImageError::Dialect { actual: dialect });
        }
        check::check(&image)?;
        image.content = Index::of(image.stream()).map_err(|error| ImageError::Contradiction {
            what: "content of",
            name: image.ruleset().to_owned(),
            reason: error.to_string(),
        })?;
        image.bind_targeting()?;
        Ok(image)
    }

    #[inline]
    fn stream(&self) -> &[u8] {
        self.bytes.as_ref().get(self.content_start..).unwrap_or(&[])
    }

    /// The version's files, data tables, and text and list parameters.
    #[must_use]
    #[inline]
    pub fn content(&self) -> Content<'_> {
        Content::new(&self.content, self.stream())
    }

    /// Version of the format, from [`IMAGE_FORMAT`] to [`IMAGE_FORMAT_NEWEST`].
    #[must_use]
    pub fn format(&self) -> u32 {
        let header = Header::ref_from_prefix(self.bytes.as_ref());
        header.map_or(IMAGE_FORMAT, |(header, _)| header.format.get())
    }

    fn section(&self, section: Section) -> &[u8] {
        let (start, end) = self.sections.get(section as usize).copied().unwrap_or((0, 0));
        self.bytes.as_ref().get(start..end).unwrap_or(&[])
    }

    fn records<R>(&self, section: Section) -> &[R]
    where
        R: FromBytes + KnownLayout + Immutable + Unaligned,
    {
        <[R]>::ref_from_bytes(self.section(section)).unwrap_or(&[])
    }

    fn group<R>(&self, section: Section, first: u32, count: u32) -> &[R]
    where
        R: FromBytes + KnownLayout + Immutable + Unaligned,
    {
        let first = first as usize;
        self.records(section).get(first..first.saturating_add(count as usize)).unwrap_or(&[])
    }

    fn text(&self, text: Text) -> &str {
        let start = text.offset.get() as usize;
        let end = start.saturating_add(text.length.get() as usize);
        let bytes = self.section(Section::Texts).get(start..end).unwrap_or(&[]);
        std::str::from_utf8(bytes).unwrap_or("")
    }

    fn info(&self) -> Option<&Info> {
        self.records(Section::Info).first()
    }

    /// Digest of the bundle, which also identifies the image.
    #[must_use]
    pub fn bundle(&self) -> Digest {
        self.bundle
    }

    /// Name of the rule set.
    #[must_use]
    pub fn ruleset(&self) -> &str {
        self.info().map_or("", |info| self.text(info.ruleset))
    }

    /// Semantic version.
    #[must_use]
    pub fn version(&self) -> &str {
        self.info().map_or("", |info| self.text(info.version))
    }

    /// Name of the context schema.
    #[must_use]
    pub fn context(&self) -> &str {
        self.info().map_or("", |info| self.text(info.context))
    }

    /// Hash of the context schema: equal hashes mean equal slots.
    #[must_use]
    pub fn context_hash(&self) -> Digest {
        self.info().map_or(Digest([0; 32]), |info| Digest(info.context_hash))
    }

    /// Version of the language.
    #[must_use]
    pub fn dialect(&self) -> u32 {
        self.info().map_or(0, |info| info.dialect.get())
    }

    /// Returns the encoded image.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        self.bytes.as_ref()
    }
}

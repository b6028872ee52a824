//! One version of a rule set, decoded for `plan`, `breaking`, `calendar` and `codegen`.
//!
//! It is built from a bundle's parts, whether they come from a freshly compiled folder, a file or
//! an agent. Sources also provide the program and its original text.

mod overrides;

use std::collections::BTreeMap;

use cairn_merkle::Digest;

use crate::content::chunk;
use crate::emit::Built;
use crate::image::{self, Image, ImageError};
use crate::ir::{On, Program, Slot, TableDef, TimerDef, Type};
use crate::lang::Outline;
use crate::manifest::{FragmentKind, Manifest};
use crate::meta::{
    FragmentMeta, LootTables, MetaError, ParamMeta, Params, Schema, Segment, Timers,
};
use crate::schedule::Clockwork;
use crate::value::{Names, Value};
use crate::whitelist;

pub use overrides::TargetedOverride;
pub(crate) use overrides::short_instant;

/// The decoded contents of a version.
#[derive(Clone, Debug)]
pub struct Contents {
    /// Name of the rule set.
    pub ruleset: String,
    /// The semantic version.
    pub version: String,
    /// Hash of the context schema. Equal hashes mean equal slots.
    pub context_hash: Digest,
    /// Names, types and ranges.
    pub schema: Schema,
    /// Parameters' values and overrides, by [`Schema::params`].
    pub params: Params,
    /// Loot tables.
    pub tables: Vec<TableDef>,
    /// Timers.
    pub timers: Vec<TimerDef>,
    /// Code, sorted by name.
    pub fragments: Vec<Code>,
    /// The local image that an evaluator maps into memory.
    pub image: Vec<u8>,
    /// Source information, if the version was compiled from local sources.
    pub source: Option<Written>,
}

/// One code fragment.
#[derive(Clone, Debug)]
pub struct Code {
    /// Describes the fragment's input and output slots.
    pub meta: FragmentMeta,
    /// Equal digests mean equal decisions under equal parameters.
    pub digest: Digest,
    /// The WebAssembly module.
    pub wasm: Vec<u8>,
}

/// Information that is available only from a version's sources.
#[derive(Clone, Debug)]
pub struct Written {
    /// The typed program.
    pub program: Program,
    /// The source text of the program's declarations.
    pub outline: Outline,
}

impl Contents {
    /// Decodes a bundle, with the checks that a node runs before activation, except for signatures.
    ///
    /// # Errors
    /// If a node would reject the bundle.
    pub fn of_bundle(
        manifest: &Manifest,
        blobs: &BTreeMap<Digest, Vec<u8>>,
    ) -> Result<Contents, ImageError> {
        Contents::of_bundle_after(manifest, blobs, None)
    }

    /// Like [`Contents::of_bundle`], but does not validate the modules that are in the image of an earlier result.
    #[doc(hidden)]
    pub fn of_bundle_after(
        manifest: &Manifest,
        blobs: &BTreeMap<Digest, Vec<u8>>,
        before: Option<&Image<Vec<u8>>>,
    ) -> Result<Contents, ImageError> {
        let image = image::build_after(manifest, &|digest| blobs.get(digest).cloned(), before)?;
        let known = |digest| before?.fragments().find(|code| code.digest == digest)?.meta().ok();
        let mut fragments = Vec::new();
        let (mut schema, mut params) = (None, Params::default());
        let (mut tables, mut timers) = (Vec::new(), Vec::new());
        for entry in manifest.fragments.iter().filter(|entry| !chunk::is_chunk(entry)) {
            // The image above holds every blob that the manifest names.
            let bytes = blobs.get(&entry.digest).map_or(&[][..], Vec::as_slice);
            let name = entry.name.clone();
            let segment = |source: MetaError| ImageError::Segment { name, source };
            match entry.kind {
                FragmentKind::Code => fragments.push(Code {
                    meta: known(entry.digest).map_or_else(|| whitelist::prove(bytes), Ok).map_err(
                        |source| ImageError::Refused { name: entry.name.clone(), source },
                    )?,
                    digest: entry.digest,
                    wasm: bytes.to_vec(),
                }),
                FragmentKind::Schema => schema = Some(Schema::decode(bytes).map_err(segment)?),
                FragmentKind::Params => params = Params::decode(bytes).map_err(segment)?,
                FragmentKind::Loot => tables = LootTables::decode(bytes).map_err(segment)?.tables,
                FragmentKind::Timers => timers = Timers::decode(bytes).map_err(segment)?.timers,
            }
        }
        let missing = ImageError::Segments { kind: FragmentKind::Schema, count: 0 };
        Ok(Contents {
            ruleset: manifest.ruleset.clone(),
            version: manifest.version.clone(),
            context_hash: manifest.context_hash,
            schema: schema.ok_or(missing)?,
            params,
            tables,
            timers,
            fragments,
            image,
            source: None,
        })
    }

    /// Like [`Contents::of_bundle`], but keeps the source information of a freshly compiled program.
    ///
    /// # Errors
    /// As for [`Contents::of_bundle`]. A checked program does not fail.
    pub fn of_sources(
        program: Program,
        outline: Outline,
        built: &Built,
    ) -> Result<Contents, ImageError> {
        let mut contents = Contents::of_bundle(&built.manifest, &built.blobs)?;
        contents.source = Some(Written { program, outline });
        Ok(contents)
    }

    /// Returns a parameter's default as a typed value.
    #[must_use]
    pub fn param_value(&self, index: usize) -> Option<Value> {
        let param: &ParamMeta = self.schema.params.get(index)?;
        Some(Value::from_raw(param.slot.ty, *self.params.values.get(index)?, self))
    }

    /// Returns a timer's parsed schedule, or `None` if this build cannot parse it.
    #[must_use]
    pub fn clockwork(&self, timer: &TimerDef) -> Option<Clockwork> {
        Clockwork::new(&self.ruleset, timer).ok()
    }

    /// Returns the name by which rules refer to a trigger or timer: `boss_kill`, `timer.night_hunt`.
    #[must_use]
    pub fn on_name(&self, on: On) -> String {
        match on {
            On::Trigger(index) => {
                let def = self.schema.triggers.get(usize::from(index));
                def.map_or_else(|| format!("#{index}"), |def| def.name.clone())
            }
            On::Timer(index) => {
                let def = self.timers.get(usize::from(index));
                format!("timer.{}", def.map_or("?", |def| &def.name))
            }
        }
    }

    /// Maps each rule's name to its fragment index and its index in that fragment.
    #[must_use]
    pub fn rules(&self) -> BTreeMap<&str, (usize, usize)> {
        let all = self.fragments.iter().enumerate().flat_map(|(fragment, code)| {
            let rules = code.meta.rules.iter().enumerate();
            rules.map(move |(rule, meta)| (meta.name.as_str(), (fragment, rule)))
        });
        all.collect()
    }
}

impl Contents {
    /// Formats a type, without its range, in rule language syntax.
    pub(crate) fn type_text(&self, ty: Type) -> String {
        match ty {
            Type::Bool => "bool".to_owned(),
            Type::Int => "int".to_owned(),
            Type::Decimal => "decimal".to_owned(),
            Type::Duration => "duration".to_owned(),
            Type::Instant => "instant".to_owned(),
            Type::Symbol => "symbol".to_owned(),
            Type::Enum(index) => {
                let def = self.schema.enums.get(usize::from(index));
                def.map_or_else(|| format!("enum #{index}"), |def| def.name.clone())
            }
        }
    }

    /// Formats a type with its range: `int(1, 100)`, `zone`.
    pub(crate) fn slot_text(&self, slot: &Slot) -> String {
        let name = self.type_text(slot.ty);
        let bound = |raw| Value::from_raw(slot.ty, raw, self);
        match slot.ty {
            Type::Int | Type::Decimal | Type::Duration => {
                format!("{name}({}, {})", bound(slot.min), bound(slot.max))
            }
            _ => name,
        }
    }
}

impl Names for Contents {
    fn enum_value(&self, of: u16, index: u32) -> Option<&str> {
        let values = &self.schema.enums.get(usize::from(of))?.values;
        values.get(index as usize).map(String::as_str)
    }

    fn enum_index(&self, of: u16, name: &str) -> Option<u32> {
        let values = &self.schema.enums.get(usize::from(of))?.values;
        values.iter().position(|value| value == name).and_then(|at| u32::try_from(at).ok())
    }

    fn symbol(&self, index: u32) -> Option<&str> {
        self.schema.symbols.get(index as usize).map(String::as_str)
    }

    fn symbol_index(&self, name: &str) -> Option<u32> {
        let found = self.schema.symbols.iter().position(|symbol| symbol == name);
        found.and_then(|at| u32::try_from(at).ok())
    }
}

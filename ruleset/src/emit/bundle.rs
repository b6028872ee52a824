//! Assembles a program's code and data segments into a bundle with a manifest.

use std::collections::BTreeMap;

use cairn_merkle::Digest;

use crate::bundle_error::BundleError;
use crate::inclusion;
use crate::ir::{FragmentDef, Program};
use crate::limits::CODE_BYTES_MAX;
use crate::manifest::{FragmentEntry, FragmentKind, MANIFEST_FORMAT, Manifest, Provenance};
use crate::meta::{self, Segment, Segments};
use crate::whitelist::WhitelistError;

/// A failure to build a bundle. Nothing was written.
#[derive(Clone, Debug, thiserror::Error)]
pub enum BuildError {
    /// One fragment is too large: split its source file.
    #[error(
        "fragment `{name}` compiles to {actual_bytes} bytes for {rules} rules, limit {CODE_BYTES_MAX}; move some of its rules to another file"
    )]
    FragmentTooLarge {
        /// The fragment's name.
        name: String,
        /// The number of rules in the fragment.
        rules: usize,
        /// The compiled size.
        actual_bytes: usize,
    },
    /// A fragment fails the loader's validation.
    #[error(
        "fragment `{name}` is over a limit of the loader; move some of its rules to another file"
    )]
    Refused {
        /// The fragment's name.
        name: String,
        /// The validation error.
        source: WhitelistError,
    },
    /// The manifest has an invalid name, version or count.
    #[error("the bundle is over a limit")]
    Bundle(#[from] BundleError),
}

/// A manifest and all the blobs that it references.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Built {
    /// The bundle's manifest.
    pub manifest: Manifest,
    /// Fragments by digest.
    pub blobs: BTreeMap<Digest, Vec<u8>>,
}

/// Builds a bundle. The output is deterministic for a given program, version and provenance.
pub fn bundle(
    program: &Program,
    version: &str,
    provenance: Provenance,
) -> Result<Built, BuildError> {
    let compile = |def: &FragmentDef| {
        let wasm = super::fragment(program, def)?;
        Ok((def.name.clone(), FragmentKind::Code, wasm))
    };
    let parts = program.fragments.iter().map(compile).collect::<Result<_, BuildError>>()?;
    assemble(program, version, provenance, parts)
}

/// Name, kind and bytes of a fragment.
pub(super) type Part = (String, FragmentKind, Vec<u8>);

/// Adds the data segments and a manifest to the code fragments in `parts`.
pub(super) fn assemble(
    program: &Program,
    version: &str,
    provenance: Provenance,
    mut parts: Vec<Part>,
) -> Result<Built, BuildError> {
    let segments = Segments::of(program);
    let context_hash = meta::context_hash(&segments.schema, &segments.timers);
    // These names cannot collide with code fragments, whose names contain a slash.
    parts.extend([
        ("schema".to_owned(), FragmentKind::Schema, segments.schema.encode()),
        ("params".to_owned(), FragmentKind::Params, segments.params.encode()),
        ("loot".to_owned(), FragmentKind::Loot, segments.loot.encode()),
        ("timers".to_owned(), FragmentKind::Timers, segments.timers.encode()),
    ]);
    parts.sort_by(|a, b| a.0.cmp(&b.0));

    let mut blobs = BTreeMap::new();
    let mut fragments = Vec::with_capacity(parts.len());
    for (name, kind, bytes) in parts {
        let digest = Digest::of(&bytes);
        let length_bytes = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        fragments.push(FragmentEntry { name, kind, digest, length_bytes });
        blobs.insert(digest, bytes);
    }
    let manifest = Manifest {
        format: MANIFEST_FORMAT,
        ruleset: program.ruleset.clone(),
        version: version.to_owned(),
        language: program.dialect,
        context: program.context.clone(),
        context_hash,
        root: inclusion::root(&fragments),
        fragments,
        strings: Vec::new(),
        provenance,
    };
    manifest.check()?;
    Ok(Built { manifest, blobs })
}

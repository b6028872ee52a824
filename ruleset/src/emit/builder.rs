//! Incremental builds of one rule set: parts that an edit did not affect are not recompiled.

use std::collections::BTreeMap;

use super::bundle::{self, BuildError, Built};
use crate::ir::{FragmentDef, Program};
use crate::manifest::{FragmentKind, Provenance};
use crate::meta::FragmentMeta;

/// An incremental bundle builder that caches the fragments of its last build.
///
/// The output is identical to that of [`super::bundle()`]: a fragment depends only on its definition and
/// metadata, and both are compared. The cache holds each fragment as both IR and WebAssembly.
#[derive(Debug, Default)]
pub struct Builder {
    cache: BTreeMap<String, Compiled>,
}

#[derive(Debug)]
struct Compiled {
    def: FragmentDef,
    meta: FragmentMeta,
    wasm: Vec<u8>,
}

impl Builder {
    /// Creates a builder with an empty cache.
    #[must_use]
    pub fn new() -> Builder {
        Builder::default()
    }

    /// Builds a bundle. Only changed fragments are compiled; the rest are compared and hashed.
    ///
    /// # Errors
    /// See [`BuildError`]. Fragments after the failing one are recompiled by the next build.
    pub fn bundle(
        &mut self,
        program: &Program,
        version: &str,
        provenance: Provenance,
    ) -> Result<Built, BuildError> {
        let mut cache = std::mem::take(&mut self.cache);
        let mut parts = Vec::with_capacity(program.fragments.len());
        for def in &program.fragments {
            let meta = FragmentMeta::of(program, def);
            let compiled = match cache.remove(&def.name) {
                Some(last) if last.def == *def && last.meta == meta => last,
                _ => Compiled { wasm: super::fragment(program, def)?, def: def.clone(), meta },
            };
            parts.push((def.name.clone(), FragmentKind::Code, compiled.wasm.clone()));
            self.cache.insert(def.name.clone(), compiled);
        }
        bundle::assemble(program, version, provenance, parts)
    }
}

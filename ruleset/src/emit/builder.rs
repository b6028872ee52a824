//! Incremental builds of one rule set: parts that an edit did not affect are not recompiled.

use std::collections::BTreeMap;

use super::bundle::{self, BuildError, Built};
use crate::ir::{FragmentDef, Program};
use crate::manifest::{FragmentKind, Provenance};
use crate::meta::FragmentMeta;

/// Remembers the fragments of the bundle that it built last.
///
/// What it builds equals [`super::bundle()`] byte for byte: a fragment follows from its definition and its
/// description alone, and both are compared. Holds every fragment twice, as rules and as bytes.
#[derive(Debug, Default)]
pub struct Builder {
    known: BTreeMap<String, Compiled>,
}

#[derive(Debug)]
struct Compiled {
    def: FragmentDef,
    meta: FragmentMeta,
    wasm: Vec<u8>,
}

impl Builder {
    /// Nothing built yet.
    #[must_use]
    pub fn new() -> Builder {
        Builder::default()
    }

    /// Builds a bundle. Costs what changed since the last one, and comparing and hashing the rest.
    ///
    /// # Errors
    /// See [`BuildError`]. What was not reached is compiled again next time.
    pub fn bundle(
        &mut self,
        program: &Program,
        version: &str,
        provenance: Provenance,
    ) -> Result<Built, BuildError> {
        let mut known = std::mem::take(&mut self.known);
        let mut parts = Vec::with_capacity(program.fragments.len());
        for def in &program.fragments {
            let meta = FragmentMeta::of(program, def);
            let compiled = match known.remove(&def.name) {
                Some(last) if last.def == *def && last.meta == meta => last,
                _ => Compiled { wasm: super::fragment(program, def)?, def: def.clone(), meta },
            };
            parts.push((def.name.clone(), FragmentKind::Code, compiled.wasm.clone()));
            self.known.insert(def.name.clone(), compiled);
        }
        bundle::assemble(program, version, provenance, parts)
    }
}

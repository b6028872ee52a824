//! A version together with the source locations that explain its results.

use std::path::Path;

use cairn_ruleset::lang::{Source, Trace};
use cairn_types::failure::Failure;

use crate::compile::Compilation;
use crate::version::Version;

pub struct Traced {
    pub version: Version,
    /// Absent for a bundle, without `Options::TRACE`, and if the rule set is too large to trace.
    pub(crate) trace: Option<(Vec<Source>, Trace)>,
}

impl Traced {
    /// Like [`Version::compiled`], but keeps the trace.
    pub fn compiled(path: &Path, mut compiled: Compilation) -> Result<Traced, Failure> {
        let trace = compiled.trace.take().filter(|trace| trace.complete);
        let trace = trace.map(|trace| (compiled.sources.clone(), trace));
        Ok(Traced { version: Version::compiled(path, compiled)?, trace })
    }
}

impl From<Version> for Traced {
    fn from(version: Version) -> Traced {
        Traced { version, trace: None }
    }
}

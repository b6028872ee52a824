//! `audit`: checks the locked dependencies against the RustSec advisories.
//!
//! It is not a part of `nightly`, because it needs more than the package registries: the advisories are in a
//! git repository.

use std::process::Command;

use crate::fetch::{conda, on_path};
use crate::step::{root, run};

const TOOL: &str = "cargo-audit";

/// Fails if a dependency has a known vulnerability, or the advisories cannot be fetched.
pub(crate) fn audit() -> Result<(), String> {
    let tool = match on_path(TOOL) {
        Some(found) => found,
        None => conda(TOOL, &["cargo-audit=0.22"])?.join("bin").join(TOOL),
    };
    run("audit", Command::new(tool).current_dir(root()).arg("audit"))
}

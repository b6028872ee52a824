//! Reports how a version's rules are executed.

use super::{Code, Loaded};
use crate::Version;

/// The back end of an [`Evaluator`](crate::Evaluator). Results are identical on all; speed differs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backend {
    has_machine_code: bool,
    reason: Option<String>,
}

impl Backend {
    pub(crate) fn of(version: &Version, code: &Code) -> Backend {
        let mut backend = Backend { has_machine_code: false, reason: None };
        for fragment in version.image().fragments() {
            match code.loaded(&fragment.digest) {
                #[cfg(feature = "wasmtime")]
                Some(Loaded::Machine(_)) => backend.has_machine_code = true,
                Some(Loaded::Interpreted(module)) if !module.is_short() => {
                    let reason =
                        code.refusals.get(&fragment.digest).or(code.missing_reason.as_ref());
                    let reason =
                        reason.map_or("this evaluator has no wasmtime engine", |text| text);
                    backend.reason.get_or_insert_with(|| reason.to_owned());
                }
                _ => {}
            }
        }
        backend
    }

    /// `machine-code`, `interpreter`, or `mixed` if machine code is missing for some fragments. Small
    /// fragments are always interpreted, which is faster, and do not make it `mixed`.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match (self.has_machine_code, &self.reason) {
            (true, None) => "machine-code",
            (true, Some(_)) => "mixed",
            (false, _) => "interpreter",
        }
    }

    /// The reason for a fallback to the interpreter; `None` if every fragment runs at full speed.
    #[must_use]
    pub fn reason(&self) -> Option<&str> {
        self.reason.as_deref()
    }
}

//! The failure of a canary, and its cause.
//!
//! Causes are stored and relayed as text, also by earlier releases. That text is parsed where it arrives, and
//! everything else decides by the value.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Part of the stored [evidence](super::evidence), as two strings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Failure {
    /// The name of the node, or of a breached metric gate.
    pub(crate) name: String,
    pub(crate) cause: Cause,
}

impl Failure {
    pub(crate) fn fault(name: impl Into<String>, reason: impl Into<String>) -> Failure {
        Failure { name: name.into(), cause: Cause::Fault(reason.into()) }
    }

    pub(crate) fn loss(name: impl Into<String>, loss: Loss) -> Failure {
        Failure { name: name.into(), cause: Cause::Loss(loss) }
    }

    /// Reads a failure from another node's report.
    pub(crate) fn reported(name: impl Into<String>, text: impl Into<String>) -> Failure {
        Failure { name: name.into(), cause: Cause::from(text.into()) }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub(crate) enum Cause {
    Loss(Loss),
    /// Anything else, such as a rejected version or a crash loop. No decision depends on the text.
    Fault(String),
}

impl Cause {
    /// Returns whether this is evidence against the version, and not a single *absence*, which a power loss or
    /// a reboot also explains.
    pub(crate) fn is_harm(&self) -> bool {
        match self {
            Cause::Loss(Loss::Restarted | Loss::RefusesConnections | Loss::Frozen) => false,
            Cause::Loss(Loss::CrashedTwice) | Cause::Fault(_) => true,
        }
    }
}

impl From<String> for Cause {
    fn from(text: String) -> Cause {
        match Loss::ALL.into_iter().find(|loss| loss.text() == text) {
            Some(loss) => Cause::Loss(loss),
            None => Cause::Fault(text),
        }
    }
}

impl From<Cause> for String {
    fn from(cause: Cause) -> String {
        cause.to_string()
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Cause::Loss(loss) => loss.text(),
            Cause::Fault(text) => text,
        })
    }
}

/// The ways in which a canary's agent fails by going down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    Restarted,
    RefusesConnections,
    Frozen,
    CrashedTwice,
}

impl Loss {
    const ALL: [Loss; 4] =
        [Loss::Restarted, Loss::RefusesConnections, Loss::Frozen, Loss::CrashedTwice];

    /// Earlier releases write and recognize these texts, so they cannot change.
    fn text(self) -> &'static str {
        match self {
            Loss::Restarted => "it went down and restarted (node.down)",
            Loss::RefusesConnections => {
                "it went down, and its address refuses connections (node.down)"
            }
            Loss::Frozen => "it was frozen (node.down)",
            Loss::CrashedTwice => "its agent crashed twice (node.down)",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Loss::{CrashedTwice, Frozen, RefusesConnections, Restarted};
    use super::*;

    #[test]
    fn a_failure_is_stored_and_relayed_as_the_released_text() {
        let loss = |loss| Failure::loss("game-1", loss);
        for (failure, text) in [
            (loss(Restarted), "it went down and restarted (node.down)"),
            (
                loss(RefusesConnections),
                "it went down, and its address refuses connections (node.down)",
            ),
            (loss(Frozen), "it was frozen (node.down)"),
            (loss(CrashedTwice), "its agent crashed twice (node.down)"),
            (Failure::fault("game-1", "it was frozen"), "it was frozen"),
        ] {
            let released = postcard::to_vec(&("game-1", text)).unwrap();
            assert_eq!(postcard::to_vec(&failure).unwrap(), released);
            assert_eq!(postcard::from_bytes::<Failure>(&released).unwrap(), failure);
            assert_eq!(Failure::reported("game-1", text), failure);
        }
    }
}

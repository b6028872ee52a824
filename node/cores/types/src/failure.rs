//! The error of a subcommand, in three parts: the kind of fault (exit code), the values involved (message)
//! and the remedy (hint).

use serde::Serialize;

use crate::exit::Exit;
use crate::finding::Finding;

/// An error that ends a subcommand.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    pub exit: Exit,
    /// A description of the error, with the actual values.
    pub message: String,
    pub hint: Option<String>,
    /// Compiler diagnostics, for JSON output.
    pub findings: Vec<Finding>,
    /// The diagnostics as text, printed above the message.
    pub rendered: Option<String>,
    /// Set if the leader has rolled a staged rollout back.
    pub result: Option<StepResult>,
    /// Whether a second operator could make the refused change.
    pub needs_approval: bool,
}

/// The result of a step that has not passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum StepResult {
    /// The version is quarantined.
    Harmful,
    /// The rollout can be repeated.
    Inconclusive,
}

/// The JSON shape of a [`Failure`].
#[derive(Serialize)]
struct Document<'a> {
    error: Body<'a>,
}

#[derive(Serialize)]
struct Body<'a> {
    code: &'static str,
    exit: u8,
    message: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    hint: Option<&'a str>,
    #[serde(skip_serializing_if = "<[Finding]>::is_empty")]
    findings: &'a [Finding],
    #[serde(skip_serializing_if = "Option::is_none")]
    result: Option<StepResult>,
}

impl Failure {
    pub fn new(exit: Exit, message: impl Into<String>) -> Failure {
        Failure {
            exit,
            message: message.into(),
            hint: None,
            findings: Vec::new(),
            rendered: None,
            result: None,
            needs_approval: false,
        }
    }

    /// Creates a failure for an invalid command line or setting.
    pub fn usage(message: impl Into<String>) -> Failure {
        Failure::new(Exit::Usage, message)
    }

    /// Creates a failure for a bug or a system error.
    pub fn internal(message: impl Into<String>) -> Failure {
        Failure::new(Exit::Internal, message)
    }

    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Failure {
        self.hint = Some(hint.into());
        self
    }

    /// Returns one JSON document: `{"error": {"code", "exit", "message", "hint", "findings", "result"}}`.
    pub fn to_json(&self) -> String {
        let body = Body {
            code: self.exit.name(),
            exit: self.exit as u8,
            message: &self.message,
            hint: self.hint.as_deref(),
            findings: &self.findings,
            result: self.result,
        };
        serde_json::to_string(&Document { error: body }).unwrap_or_default()
    }

    /// Formats the diagnostics, the error and the hint for a terminal.
    pub fn to_text(&self) -> String {
        let mut text = String::new();
        if let Some(rendered) = &self.rendered {
            text.push_str(rendered);
            text.push_str("\n\n");
        }
        text.push_str("error: ");
        text.push_str(&self.message);
        if let Some(hint) = &self.hint {
            text.push_str("\n  hint: ");
            text.push_str(hint);
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_renders_as_text_and_json() {
        let failure = Failure::new(Exit::Unreachable, "etcd at http://e:1 does not answer")
            .hint("start it, or use --break-glass");
        assert_eq!(
            failure.to_text(),
            "error: etcd at http://e:1 does not answer\n  hint: start it, or use --break-glass"
        );
        assert_eq!(
            failure.to_json(),
            r#"{"error":{"code":"unreachable","exit":6,"message":"etcd at http://e:1 does not answer","hint":"start it, or use --break-glass"}}"#
        );
    }
}

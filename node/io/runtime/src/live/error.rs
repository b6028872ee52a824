//! The errors of evaluations and rolls.

use std::cell::Cell;

use cairn_bundle::inputs::Input;
use cairn_bundle::limits::MISSES_MAX;
use cairn_bundle::pity::PityError;
use cairn_sdk::{ScopeError, Value};
use cairn_types::suggest;
use cairn_types::text::with_sources;
use thiserror::Error;

/// Maximum number of errors listed for one request. The rest are only counted.
const LISTED_MAX: usize = 8;

/// Maximum number of suggestions per batch. Each compares an unknown name with every known name.
const HINTS_MAX: usize = 32;

/// Number of suggestions that a batch has used.
#[derive(Debug, Default)]
pub(super) struct Hints(Cell<usize>);

impl Hints {
    /// Computes a suggestion, unless the batch has used them all.
    pub(super) fn suggest(&self, hint: impl FnOnce() -> String) -> String {
        match self.0.replace(self.0.get() + 1) {
            ..HINTS_MAX => hint(),
            _ => "send this request alone to get a suggestion".to_owned(),
        }
    }
}

/// The failure of one request, which does not affect the rest of its batch.
#[derive(Debug, Error)]
#[error("{message}")]
pub struct EvalError {
    code: &'static str,
    message: String,
    hint: Option<String>,
    field: Option<String>,
}

impl EvalError {
    fn new(code: &'static str, message: String) -> EvalError {
        EvalError { code, message, hint: None, field: None }
    }

    /// A stable, machine-readable code such as `unknown-trigger` or `out-of-range`.
    pub fn code(&self) -> &str {
        self.code
    }

    pub fn hint(&self) -> Option<String> {
        self.hint.clone()
    }

    /// The path of the invalid field in the request, such as `.context.level`.
    pub fn field(&self) -> Option<String> {
        self.field.clone()
    }

    pub(super) fn at(mut self, field: impl Into<String>) -> EvalError {
        self.field = Some(field.into());
        self
    }

    /// An unknown name, with a suggestion from `known`.
    pub(super) fn unknown<'a>(
        hints: &Hints,
        code: &'static str,
        kind: &str,
        name: &str,
        known: impl IntoIterator<Item = &'a str> + Clone,
    ) -> EvalError {
        let truncated: String = name.chars().take(128).collect();
        let mut error = EvalError::new(code, format!("no {kind} `{truncated}` in this version"));
        error.hint = Some(hints.suggest(|| suggest::hint(name, known)));
        error
    }

    /// Adds a hint with the most similar known name, or a list of the known names.
    pub(super) fn with_suggestion<'a>(
        mut self,
        hints: &Hints,
        name: &str,
        known: impl IntoIterator<Item = &'a str> + Clone,
    ) -> EvalError {
        self.hint = Some(hints.suggest(|| suggest::hint(name, known)));
        self
    }

    pub(super) fn wrong_type(name: &str, expected: &str, actual: &str) -> EvalError {
        let mut error =
            EvalError::new("wrong-type", format!("`{name}` must be {expected}, not {actual}"));
        error.hint = Some(format!("pass {expected}"));
        error
    }

    /// A value outside its field's range, in the field's own unit.
    pub(super) fn out_of_range(name: &str, value: &Value, min: &Value, max: &Value) -> EvalError {
        let (value, min, max) = (value.written(), min.written(), max.written());
        let message = format!("`{name}` is {value}, must be {min} to {max}");
        let mut error = EvalError::new("out-of-range", message);
        error.hint = Some(format!("use a value from {min} to {max}"));
        error
    }

    /// Merges the errors of one request, keeping the first code and field, and up to [`LISTED_MAX`] messages.
    /// Returns `None` if there are no errors.
    pub(super) fn merge(errors: Vec<EvalError>) -> Option<EvalError> {
        let more = errors.len().saturating_sub(LISTED_MAX);
        let mut errors = errors.into_iter().take(LISTED_MAX);
        let mut merged = errors.next()?;
        let mut hints: Vec<String> = merged.hint.take().into_iter().collect();
        for error in errors {
            merged.message.push_str("; ");
            merged.message.push_str(&error.message);
            hints.extend(error.hint.filter(|hint| !hints.contains(hint)));
        }
        if more > 0 {
            merged.message.push_str(&format!("; and {more} more"));
        }
        merged.hint = (!hints.is_empty()).then(|| hints.join("; "));
        Some(merged)
    }

    /// Required trigger fields that the request omits.
    pub(super) fn missing(names: &[&str]) -> EvalError {
        let quoted: Vec<String> = names.iter().map(|name| format!("`{name}`")).collect();
        let message = match names.len() {
            1 => format!("the field {} is missing", quoted.join(", ")),
            count => format!("{count} fields are missing: {}", quoted.join(", ")),
        };
        let mut error = EvalError::new("missing-field", message);
        let first = names.first().unwrap_or(&"field");
        error.hint = Some(format!(
            "set each of them in the context, as in {{\"{first}\": …}}; on the command line, use \
             `--context`"
        ));
        error.field = names.first().map(|name| format!(".context.{name}"));
        error
    }

    pub(super) fn missing_trigger() -> EvalError {
        let message = "the request specifies neither a trigger nor a rule".to_owned();
        let mut error = EvalError::new("missing-trigger", message);
        error.hint =
            Some("specify the `trigger` that occurred, or one `rule` to evaluate".to_owned());
        error
    }

    /// An invalid zone or shard name.
    pub(super) fn scope(error: &ScopeError) -> EvalError {
        let mut converted = EvalError::new("bad-scope", error.to_string());
        converted.hint =
            Some("use the name that agents and games are started with; \"\" means none".to_owned());
        converted
    }

    pub(super) fn from_sdk(error: &cairn_sdk::Error) -> EvalError {
        use cairn_sdk::Error as Sdk;
        let (code, hint) = cairn_sdk::socket::classify(error);
        let mut converted = EvalError::new(code, with_sources(error));
        converted.hint = hint;
        converted.field = match error {
            Sdk::OutOfRange { name, .. } | Sdk::Value { name, .. } | Sdk::Unset { name, .. } => {
                Some(format!(".context.{name}"))
            }
            Sdk::Omitted { input: Input::Counter(_), name, .. } => {
                Some(format!(".counters.{name}"))
            }
            Sdk::Omitted { input: Input::Context, .. } => Some(".trigger".to_owned()),
            Sdk::Omitted { name, .. } => Some(format!(".{name}")),
            _ => None,
        };
        converted
    }

    pub fn from_pity(error: &PityError) -> EvalError {
        let mut converted = EvalError::new("out-of-range", error.to_string());
        match error {
            PityError::TooMany { table, entry, .. } => {
                converted.hint = Some(format!(
                    "pass the value that the last roll returned, from 0 to {MISSES_MAX}"
                ));
                converted.field = Some(format!(".pity.{table}.{entry}"));
            }
            // Restoring counters never causes these errors: unknown names are returned to the caller.
            PityError::NoTable { .. } | PityError::NoEntry { .. } => {}
        }
        converted
    }
}

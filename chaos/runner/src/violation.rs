//! A violation of an invariant, and the known limit that may explain it.

use std::fmt;

/// The code of every kind of violation; see `docs/chaos.md`.
pub(crate) const CODES: [&str; 33] = [
    "I1",
    "I1.stored_cursor",
    "I2",
    "I3",
    "I4",
    "I5",
    "I9",
    "I10",
    "I10.unserved",
    "I16",
    "C1.wrong_value",
    "C1.no_game_host",
    "C1.unnamed",
    "C5.undone",
    "C5.revoked_key",
    "C9.harm_passed",
    "C9.false_rollback",
    "C9.false_hold",
    "C10.wrong_target",
    "C10.not_refused",
    "C11.game_down",
    "C11.wrong_version",
    "C11.crashes",
    "C11.host",
    "C11.unlisted",
    "C11.timer",
    "C11.doctor",
    "C11.check_passes",
    "C11.false_alarm",
    "healing.release",
    "healing.timers",
    "requests",
    "rollouts",
];

#[derive(Clone, Debug)]
pub struct Finding {
    /// The invariant's id, which may be followed by a dot and the kind of violation.
    pub code: String,
    pub message: String,
    /// With one, the violation is counted but does not fail its run.
    pub limit: Option<&'static Limit>,
}

impl Finding {
    #[must_use]
    pub fn new(code: &str, message: String) -> Finding {
        Finding { code: code.to_owned(), message, limit: None }
    }

    #[must_use]
    pub fn invariant(&self) -> &str {
        self.code.split('.').next().unwrap_or_default()
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(limit) = self.limit {
            write!(f, "{limit}: ")?;
        }
        // The messages of the simulation's checkers begin with their invariant.
        match self.message.starts_with(&format!("{} ", self.code)) {
            true => f.write_str(&self.message),
            false => write!(f, "{}: {}", self.code, self.message),
        }
    }
}

/// An exception to the guarantees that the manual admits.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Limit {
    pub name: &'static str,
    /// Its page in `docs/` and the anchor of its section, as in `backup.md#limits`.
    pub section: &'static str,
    /// Words by which it is found there.
    pub quote: &'static str,
}

impl Limit {
    pub(crate) const fn new(
        name: &'static str,
        section: &'static str,
        quote: &'static str,
    ) -> Limit {
        Limit { name, section, quote }
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "known limit {} (docs/{})", self.name, self.section)
    }
}

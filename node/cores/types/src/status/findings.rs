//! Keeps a status's findings and its released lists of messages consistent.

use super::Status;
use crate::health::{Code, Finding, Severity};

impl Status {
    /// Returns whether the agent has yet to hear from its fleet, which may then have newer records.
    pub fn may_lack_records(&self) -> bool {
        self.awaits_members
            || self.findings.iter().any(|one| one.known_code() == Some(Code::NoHosts))
    }

    /// Sets the findings, and the lists of their messages.
    pub fn set_findings(&mut self, findings: Vec<Finding>) {
        [self.problems, self.game_warnings, self.warnings] = Severity::ALL.map(|severity| {
            let all = findings.iter().filter(|one| one.severity == severity);
            all.map(|one| one.message.clone()).collect()
        });
        self.findings = findings;
    }
}

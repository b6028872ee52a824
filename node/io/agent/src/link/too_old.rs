//! The agents that the handshake has recently refused because of their release.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use cairn_gossip::Hello;
use cairn_types::health::{Code, Finding};

use super::LinkError;
use super::refusals::FOREIGN_TTL;

/// Maximum number of listed agents. Further agents are still refused.
const LISTED_MAX: usize = 256;

/// The latest finding about each agent by name, with its time.
type Listed = BTreeMap<String, (Finding, Instant)>;

#[derive(Default)]
pub(super) struct TooOld(Mutex<Listed>);

impl TooOld {
    /// Records `error` if it shows that the sender of `hello` is too old.
    pub(super) fn record(&self, hello: &Hello, error: &LinkError) {
        let (LinkError::TooOld { name }, Some(fix)) = (error, error.hint()) else { return };
        let mut listed = self.recent();
        if listed.len() < LISTED_MAX || listed.contains_key(name) {
            let cause = format!("a node at {} is refused: {error}", hello.addr);
            let finding = Finding::with_fix(Code::MemberTooOld, &cause, fix).on_node(name);
            listed.insert(name.clone(), (finding, Instant::now()));
        }
    }

    pub(super) fn findings(&self) -> Vec<Finding> {
        self.recent().values().map(|(finding, _)| finding.clone()).collect()
    }

    fn recent(&self) -> MutexGuard<'_, Listed> {
        let mut listed = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        listed.retain(|_, (_, at)| at.elapsed() < FOREIGN_TTL);
        listed
    }
}

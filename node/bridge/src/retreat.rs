//! `helm rollback` to a revision whose version is quarantined: the bridge undoes the object's latest release.
//!
//! The bridge sees only specs, so the object's status records the versions that it has named.

use cairn_gossip::directive::Kind;
use cairn_types::channels::{Channel, Step};

use super::{Report, Request, Site, WRITER};
use cairn_control::command::Change;

/// Stands for a spec with an override, from which no rollback returns.
const OVERRIDDEN: &str = "(override)";

/// Returns the object's recent versions, latest first, for the first status of a generation. `stored` is the
/// list in its last status.
pub fn recent_versions(stored: &[String], request: &Request) -> Vec<String> {
    let named = if request.is_override { OVERRIDDEN } else { request.version.as_str() };
    // Only the generation that changed the version is a return.
    let is_same = stored.first().is_some_and(|latest| latest == named);
    let earlier = stored.iter().skip(is_same.into()).take(if is_same { 1 } else { 2 });
    std::iter::once(named.to_owned()).chain(earlier.cloned()).collect()
}

impl Request {
    /// Returns whether the object has returned from the live version to its preceding one, which is
    /// quarantined. `recent` are this generation's [`recent_versions`].
    pub fn may_retreat(&self, recent: &[String], current: &Channel) -> bool {
        let [named, left, preceding] = recent else { return false };
        named == preceding
            && current.version.as_ref() == Some(left)
            && current.quarantined.iter().any(|one| one.version == *named)
    }

    /// Returns the rollback of the live version, if that is this object's own release. On a channel that
    /// requires approval, an operator releases for the object. `history` is newest first.
    ///
    /// # Errors
    /// A tentative report while the agent lacks that part of the history.
    pub fn retreat(
        &self,
        site: &Site,
        current: &Channel,
        history: &[Step],
    ) -> Result<Option<Change>, Report> {
        let known = history.iter().skip_while(|step| step.generation > current.generation);
        let mut since = known.take_while(|step| Some(step.digest) == current.digest);
        let start = since.find(|step| step.kind != Some(Kind::Continuation));
        let start = start.filter(|step| step.kind.is_some()).ok_or_else(|| {
            Report::tentative("Converging", "the bridge's agent lacks the channel's history")
        })?;
        let is_own = start.writer == WRITER
            && site.origin(start).is_some_and(|origin| {
                (&origin.name, &origin.uid) == (&self.origin.name, &self.origin.uid)
            });
        let is_release = start.kind == Some(Kind::Release) && (is_own || current.needs_approval);
        let target = current.previous().filter(|_| is_release);
        // Setting `freeze` explicitly allows the change on a frozen channel.
        let freeze = Some(current.frozen);
        Ok(target.map(|target| Change { freeze, ..Change::to(target.clone(), WRITER) }))
    }
}

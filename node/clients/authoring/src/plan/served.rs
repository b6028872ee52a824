//! The versions that a release replaces. Every review takes them from here.

use cairn_client::compare::Downloads;
use cairn_gossip::BundleRef;
use cairn_types::channels::Channel;
use cairn_types::failure::Failure;

use crate::version::Version;

/// A version that some of a channel's hosts serve.
pub struct Served<'a> {
    pub version: &'a BundleRef,
    /// During a rollout, the heading of the changes for these hosts.
    pub heading: Option<String>,
}

impl Served<'_> {
    pub async fn download(&self, downloads: &Downloads<'_>) -> Result<Version, Failure> {
        let contents = downloads.get(self.version).await?;
        let revision = downloads.revision(self.version).await?;
        Ok(Version { revision, ..Version::of(self.version, contents) })
    }
}

/// Returns the last fully rolled-out version and then, during a rollout, that of the canaries.
pub fn versions(current: &Channel) -> Vec<Served<'_>> {
    let Some(newest) = current.versions.first() else { return Vec::new() };
    let Some(rollout) = &current.rollout else {
        return vec![Served { version: newest, heading: None }];
    };
    let both = [(&rollout.from, "baseline's hosts"), (newest, "canaries")];
    Vec::from(both.map(|(version, hosts)| Served {
        version,
        heading: Some(format!("For the {hosts}, which have {}", version.version)),
    }))
}

/// Names the rollout that a release would replace.
pub fn rollout_notice(current: &Channel) -> Option<String> {
    let (rollout, canary) = current.rollout.as_ref().zip(current.version.as_ref())?;
    let state = if rollout.paused { "paused" } else { "running" };
    Some(format!(
        "the rollout of {canary} on {} is {state} at step {} of {}; hosts that still have {} \
         also get whatever this version keeps from {canary}",
        current.channel,
        rollout.step,
        rollout.steps.len(),
        rollout.from.version
    ))
}

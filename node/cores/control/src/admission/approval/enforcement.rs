//! Checks that an approval rule is in effect.

use cairn_bundle::trust::Keyring;
use cairn_gossip::BundleRef;
use cairn_types::channels::Channel;
use cairn_types::status::{KeysStatus, Status};

use crate::command::line;

/// Begins the message of every finding about an approval rule.
pub(crate) const PREFIX: &str = "approval rule:";

/// Refuses a release if the operator's `own` key list is newer than the controller's, and only it has a rule for
/// the channel. Either the list was never sent, or the controller was restored from an older backup.
pub fn check_installed(
    own: &Keyring,
    controller: &KeysStatus,
    current: &Channel,
    target: &BundleRef,
) -> Result<(), String> {
    let (serial, channel) = (own.list().serial, &current.channel);
    let is_newer = own.cluster() == controller.cluster && serial > controller.serial;
    let is_missing = own.approvals().rule(channel).is_some() && !current.needs_approval;
    let was_live = line::is_earlier(current, &target.digest)
        || current.stable_versions().first().is_some_and(|live| live.digest == target.digest);
    if is_newer && is_missing && !was_live {
        return Err(format!(
            "key list {serial} requires a second person on {channel}, but the controller has list {}",
            controller.serial
        ));
    }
    Ok(())
}

/// Returns the problems and warnings of a status that concern approval rules.
pub fn findings(status: &Status) -> impl Iterator<Item = &String> {
    status.problems.iter().chain(&status.warnings).filter(|text| text.starts_with(PREFIX))
}

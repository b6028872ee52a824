//! Whether the leader may roll back a frozen channel. A node of release 0.11 would reject that directive, and
//! every record that contains it.

use cairn_types::release::Release;
use cairn_types::text::name_list;

use crate::fleet::{Fleet, LiveNodes, Member};
use crate::report::Report;

/// The first release that accepts the directive.
const RELEASE_MIN: Release = Release { major: 0, minor: 12 };

/// Returns the condition that keeps the leader from rolling back, if there is one.
pub(super) fn obstacle(fleet: &Fleet, own: &Report, is_discovering: bool) -> Option<String> {
    if is_discovering {
        return Some("until every member's release is known".to_owned());
    }
    let live_nodes = LiveNodes::of(fleet, own);
    // A host that is down may be restarting.
    let may_return = |member: &Member| !member.is_ephemeral && !live_nodes.replaces(member);
    let may_reject = |member: &&Member| match &member.report {
        Some(report) if report.release() >= Some(RELEASE_MIN) => false,
        Some(_) => member.live.is_some() && !member.is_leaving() || may_return(member),
        None => member.live.is_some(),
    };
    let names = Vec::from_iter(fleet.all().filter(may_reject).map(Member::name));
    (!names.is_empty()).then(|| format!("until {RELEASE_MIN} runs on {}", name_list(&names)))
}

#[cfg(test)]
mod tests {
    use cairn_gossip::NodeId;

    use super::*;
    use crate::report::LEVEL;

    #[test]
    fn only_an_older_member_that_runs_or_may_return_is_an_obstacle() {
        let node = NodeId([1; 16]);
        for (level, is_ephemeral, is_down, expected) in [
            (LEVEL, false, false, false),
            (LEVEL, false, true, false),
            (9, false, false, true),
            (9, false, true, true),
            (9, true, false, true),
            (9, true, true, false),
        ] {
            let (name, addr) = ("vm".to_owned(), "vm:7601".to_owned());
            let report = Report { name, addr, level, ..Report::default() };
            let fleet = Fleet::of_live([(node, report, is_ephemeral)].into_iter());
            let fleet = if is_down { fleet.with_down(node) } else { fleet };
            assert_eq!(
                obstacle(&fleet, &Report::default(), false).as_deref(),
                expected.then_some("until 0.12 runs on vm"),
                "{level} {is_ephemeral} {is_down}"
            );
            assert!(obstacle(&fleet, &Report::default(), true).is_some());
        }
    }
}

//! Dials members from this host, to find out which paths work.

use std::time::Duration;

use cairn_agent::link::{self, Path};
use cairn_trust::tls::{CredentialFiles, Credentials};
use cairn_types::status::{MemberStatus, Status};
use cairn_types::text::{name_list, plural};
use futures::future::join_all;

use super::Check;

const CHECK: &str = "network";
/// Maximum number of members to dial. Controllers come first, then the agent's peers.
const DIALS_MAX: usize = 64;
/// The agent's own timeout for a handshake.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Returns no check if there is no other member.
pub(super) async fn run(status: &Status, files: Option<CredentialFiles>) -> Option<Check> {
    let mut members: Vec<&MemberStatus> =
        status.members.iter().filter(|member| member.alive).collect();
    members.sort_by_key(|member| (!member.controller, !member.connected));
    members.first()?;
    let Some((cluster, Ok(credentials))) =
        files.map(|files| (files.cluster, Credentials::open(files)))
    else {
        return Some(Check::skipped(CHECK, "the agent's credentials are not readable"));
    };
    let test = async |member: &MemberStatus| match member.addr.parse() {
        Ok(addr) => link::test_path((&member.node, &addr), &credentials, cluster, TIMEOUT).await,
        Err(_) => Path::Unreachable,
    };
    let paths = join_all(members.iter().take(DIALS_MAX).map(|member| test(member))).await;
    Some(describe(&members, &paths))
}

/// `paths` has the results for the first of the `members`.
fn describe(members: &[&MemberStatus], paths: &[Path]) -> Check {
    let with = |result: Path| {
        let tested = members.iter().zip(paths).filter(|(_, path)| **path == result);
        Vec::from_iter(tested.map(|(member, _)| member.label()))
    };
    let (working, small) = (with(Path::Working).len(), with(Path::SmallFramesOnly));
    let sample = if paths.len() < members.len() {
        format!(" (a sample of {})", members.len())
    } else {
        String::new()
    };
    let connected = members.iter().filter(|member| member.connected).count();
    let unreachable = match &with(Path::Unreachable)[..] {
        [] => String::new(),
        names => format!(", but not {}", name_list(names)),
    };
    let found = format!(
        "this host can dial {} of {}{sample}{unreachable}, and the agent is connected to {connected}",
        working + small.len(),
        plural(paths.len(), "member")
    );
    if small.is_empty() {
        return Check::ok(CHECK, found);
    }
    let cause =
        format!("{found}; the path to {} passes small frames but no large ones", name_list(&small));
    let fix = "lower the interface's MTU, clamp the TCP MSS on the tunnel, or allow ICMP \"fragmentation needed\"";
    if working > 0 {
        Check::ok(CHECK, format!("{cause}: {fix}"))
    } else {
        Check::finding(CHECK, cause, fix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_host_without_any_path_for_large_frames_has_a_finding() {
        let member = MemberStatus {
            name: Some("control".into()),
            connected: true,
            ..MemberStatus::default()
        };
        for (paths, is_finding, text) in [
            (
                [Path::Working, Path::Unreachable],
                false,
                "can dial 1 of 2 members (a sample of 3), but not control",
            ),
            ([Path::Unreachable, Path::Unreachable], false, "can dial 0 of 2 members"),
            (
                [Path::Working, Path::SmallFramesOnly],
                false,
                "the path to control passes small frames",
            ),
            (
                [Path::Unreachable, Path::SmallFramesOnly],
                true,
                "the path to control passes small frames",
            ),
        ] {
            let check = describe(&[&member; 3], &paths);
            assert!(
                check.is_finding() == is_finding && format!("{check:?}").contains(text),
                "{check:?}"
            );
        }
    }
}

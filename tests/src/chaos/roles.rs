//! Finds the hosts that a step names by role. Roles move, so they are resolved when the step begins.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::future::join_all;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::fleet::{ASK_AGAIN, Fleet};
use super::scenario::Role;

/// For a role to be filled: an election, or the rollouts that are ahead in the queue.
const ROLE_TIMEOUT: Duration = Duration::from_secs(180);
/// For one status. An agent that is frozen never answers, and has no role then.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// Waits until every role is filled, and returns the hosts. `version` is that of the latest release.
pub(super) async fn resolve(fleet: &Fleet, roles: &[Role], version: &str) -> Result<BTreeSet<u8>> {
    let filled = async {
        loop {
            let status = async |host| {
                Some((host, timeout(STATUS_TIMEOUT, fleet.status(host)).await.ok()?.ok()?))
            };
            let statuses = join_all((0..fleet.count()).map(status)).await;
            let statuses: Vec<_> = statuses.into_iter().flatten().collect();
            if let Some(hosts) = roles.iter().map(|role| find(*role, &statuses, version)).collect()
            {
                return hosts;
            }
            sleep(ASK_AGAIN).await;
        }
    };
    let filled = timeout(ROLE_TIMEOUT, filled).await;
    filled.with_context(|| format!("no host has the roles {roles:?} after {ROLE_TIMEOUT:?}"))
}

fn find(role: Role, statuses: &[(u8, Value)], version: &str) -> Option<u8> {
    let leads = |status: &Value| status["coordinator"]["leader"] == status["node"];
    let has_role = |status: &Value| match role {
        Role::Leader => leads(status),
        Role::Canary => {
            status["channels"][0]["active"] == version && status["trials"][0]["included"] == true
        }
    };
    let candidates = statuses.iter().filter(|(_, status)| has_role(status));
    // The leader is the last choice for a canary, so that both roles together name two hosts.
    candidates.min_by_key(|(_, status)| leads(status)).map(|(host, _)| *host)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_canary_serves_the_new_version_and_is_the_leader_only_if_no_other_does() {
        let status = |host: u8, active: &str| {
            let (channels, trials) = (json!([{ "active": active }]), json!([{ "included": true }]));
            let coordinator = json!({ "leader": 1 });
            let status = json!({
                "node": host, "coordinator": coordinator, "channels": channels, "trials": trials,
            });
            (host, status)
        };
        let statuses = [status(0, "old"), status(1, "new"), status(2, "new")];
        assert_eq!(find(Role::Leader, &statuses, "new"), Some(1));
        assert_eq!(find(Role::Canary, &statuses, "new"), Some(2));
        assert_eq!(find(Role::Canary, &statuses[..2], "new"), Some(1));
        assert_eq!(find(Role::Canary, &statuses[..1], "new"), None);
    }
}

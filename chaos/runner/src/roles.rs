//! Finds the hosts that a step names by role. Roles move, so they are resolved when the step begins.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::future::join_all;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use crate::fleet::Fleet;
use crate::host::{Host, POLL_INTERVAL};
use crate::scenario::Role;

/// Timeout for a role to be filled. Covers an election, or the rollouts that are ahead in the queue.
const ROLE_TIMEOUT: Duration = Duration::from_secs(180);
/// Timeout for one status request. A suspended agent never responds, and so gets no role.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// Waits until every role is filled, and returns the hosts. `version` is that of the latest release.
pub(crate) async fn resolve(fleet: &Fleet, roles: &[Role], version: &str) -> Result<BTreeSet<u8>> {
    let filled = async {
        loop {
            let status = async |host: &Host| {
                Some((host.number, timeout(STATUS_TIMEOUT, host.status()).await.ok()?.ok()?))
            };
            let statuses = join_all(fleet.hosts().iter().map(status)).await;
            let statuses: Vec<_> = statuses.into_iter().flatten().collect();
            if let Some(hosts) = roles.iter().map(|role| find(*role, &statuses, version)).collect()
            {
                return hosts;
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    let filled = timeout(ROLE_TIMEOUT, filled).await;
    filled.with_context(|| format!("no host has the roles {roles:?} after {ROLE_TIMEOUT:?}"))
}

fn find(role: Role, statuses: &[(u8, Value)], version: &str) -> Option<u8> {
    let is_leader = |status: &Value| status["coordinator"]["leader"] == status["node"];
    let has_role = |status: &Value| match role {
        Role::Leader => is_leader(status),
        Role::Canary => {
            status["channels"][0]["active"] == version && status["trials"][0]["included"] == true
        }
    };
    let candidates = statuses.iter().filter(|(_, status)| has_role(status));
    // The leader is the last choice for a canary, so that both roles together name two hosts.
    candidates.min_by_key(|(_, status)| is_leader(status)).map(|(host, _)| *host)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn canary_role_prefers_a_non_leader() {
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

//! Waits until the coordinator has stored a change that took effect through gossip.

use std::time::{Duration, Instant};

use cairn_cli::output;
use cairn_client::Client;
use cairn_types::durability::StateKind;
use cairn_types::status::Status;

/// Timeout for the coordinator's confirmation.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Timeout for the controller to report that a version exceeds the etcd budget.
const BUDGET_TIMEOUT: Duration = Duration::from_secs(1);

const POLL_PERIOD: Duration = Duration::from_millis(20);

/// Returns whether the coordinator has stored the agent's decisions of this kind, and warns if not.
/// The decision is in effect either way, so this never fails a command.
pub(super) async fn confirm(client: &Client, kind: StateKind) -> bool {
    let started = Instant::now();
    let holder = client.address();
    let cause = loop {
        let Status { durability, coordinator, joining, awaits_members, .. } =
            match client.with_timeout(TIMEOUT).read("/v1/status").await {
                Ok(status) => status,
                Err(failure) => break failure.message,
            };
        // An agent that lacks the decision has nothing pending either.
        if client.address() != holder {
            break format!("{holder} failed before it confirmed that");
        }
        let Some(durability) = durability else { break format!("{holder} does not report that") };
        if !durability.pending.contains(&kind) {
            return true;
        }
        if let Some(error) = durability.error {
            break error;
        } else if !coordinator.reachable && (!joining || awaits_members) {
            break "the coordinator is unreachable".to_owned();
        } else if started.elapsed() >= TIMEOUT {
            break "the coordinator has not confirmed it".to_owned();
        }
        tokio::time::sleep(POLL_PERIOD).await;
    };
    output::note(&format!(
        "warning: not durable yet: {}. It is in effect, but only on the agents' disks until the coordinator \
         stores it; `cairn status` shows when",
        cairn_types::text::sanitize(&cause)
    ));
    false
}

/// Warns if a newly live version is not in etcd. Waits only if the fleet exceeds its etcd budget.
pub(super) async fn warn_over_budget(client: &Client, mut status: Status) {
    let started = Instant::now();
    while let Some(durability) =
        status.durability.filter(|one| one.content.is_some_and(|content| content.over_budget > 0))
    {
        if durability.pending.contains(&StateKind::Content) {
            return output::note(
                "warning: not durable yet: a live version is only on the agents' disks; raise --etcd-budget",
            );
        }
        tokio::time::sleep(POLL_PERIOD).await;
        match client.read("/v1/status").await {
            Ok(next) if started.elapsed() < BUDGET_TIMEOUT => status = next,
            _ => return,
        }
    }
}

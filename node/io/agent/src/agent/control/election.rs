//! Leader election. A node is a candidate only while it watches the coordinator; all other nodes learn the
//! leader through membership gossip.

use std::sync::Arc;

use cairn_control::fleet::election::Candidacy;
use cairn_coordinator::{Coordinator, Leadership};
use cairn_gossip::NodeId;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use tokio::sync::watch;

/// One node's part in the election.
struct Campaign {
    coordinator: Option<Arc<dyn Coordinator>>,
    node: NodeId,
    candidacy: watch::Receiver<Candidacy>,
    /// The coordinator's campaign, while this node is a candidate. Dropping it resigns.
    running: Option<BoxStream<'static, Leadership>>,
}

/// Streams leadership changes until the agent stops.
pub(crate) fn campaign(
    coordinator: Option<Arc<dyn Coordinator>>,
    node: NodeId,
    mut candidacy: watch::Receiver<Candidacy>,
) -> BoxStream<'static, Leadership> {
    // Report the initial state too.
    candidacy.mark_changed();
    let campaign = Campaign { coordinator, node, candidacy, running: None };
    stream::unfold(campaign, |mut campaign| async move {
        let update = campaign.next().await?;
        Some((update, campaign))
    })
    .boxed()
}

impl Campaign {
    async fn next(&mut self) -> Option<Leadership> {
        loop {
            let changed = match &mut self.running {
                None => self.candidacy.changed().await,
                Some(running) => tokio::select! {
                    update = running.next() => return update,
                    changed = self.candidacy.changed() => changed,
                },
            };
            changed.ok()?;
            let candidacy = *self.candidacy.borrow_and_update();
            match candidacy {
                Candidacy::Candidate if self.running.is_some() => {}
                Candidacy::Candidate => {
                    self.running =
                        self.coordinator.as_ref().map(|one| one.campaign(self.node.to_string()));
                }
                Candidacy::Follower(leader) => {
                    self.running = None;
                    return Some(match leader {
                        Some(leader) => Leadership::Follower { leader: leader.to_string() },
                        None => {
                            Leadership::Lost { reason: "no member reports being the leader".into() }
                        }
                    });
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use cairn_coordinator::embedded::Embedded;

    use super::*;

    #[tokio::test]
    async fn node_campaigns_only_while_it_watches() {
        let (own, other) = (NodeId([1; 16]), NodeId([2; 16]));
        let coordinator = Embedded::in_memory();
        let (tx, candidacy) = watch::channel(Candidacy::Follower(None));
        let mut updates = campaign(Some(coordinator.clone()), own, candidacy);
        assert!(matches!(updates.next().await, Some(Leadership::Lost { .. })));
        tx.send_replace(Candidacy::Follower(Some(other)));
        let follows = Leadership::Follower { leader: other.to_string() };
        assert_eq!(updates.next().await, Some(follows.clone()));
        tx.send_replace(Candidacy::Candidate);
        assert!(matches!(updates.next().await, Some(Leadership::Leader { .. })));

        // The node resigns when it becomes a follower.
        let mut next = coordinator.campaign(other.to_string());
        assert!(matches!(next.next().await, Some(Leadership::Follower { .. })));
        tx.send_replace(Candidacy::Follower(Some(other)));
        assert_eq!(updates.next().await, Some(follows));
        assert!(matches!(next.next().await, Some(Leadership::Leader { .. })));
        drop(tx);
        assert_eq!(updates.next().await, None);
    }
}

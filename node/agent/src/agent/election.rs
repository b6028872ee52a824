//! Leader election. A node is a candidate only while it watches the coordinator; all other nodes learn the
//! leader through membership gossip.

use std::sync::Arc;

use cairn_control::election::Candidacy;
use cairn_coordinator::{Coordinator, Leadership};
use cairn_gossip::NodeId;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use tokio::sync::watch;

/// One node's part in the election.
struct Campaign {
    coordinator: Option<Arc<dyn Coordinator>>,
    node: NodeId,
    standing: watch::Receiver<Candidacy>,
    /// While it stands. Dropping it resigns.
    running: Option<BoxStream<'static, Leadership>>,
}

/// Who leads, from now on. Ends with the agent.
pub(super) fn campaign(
    coordinator: Option<Arc<dyn Coordinator>>,
    node: NodeId,
    mut standing: watch::Receiver<Candidacy>,
) -> BoxStream<'static, Leadership> {
    // What stands now is news, too.
    standing.mark_changed();
    let campaign = Campaign { coordinator, node, standing, running: None };
    stream::unfold(campaign, |mut campaign| async move {
        let told = campaign.next().await?;
        Some((told, campaign))
    })
    .boxed()
}

impl Campaign {
    async fn next(&mut self) -> Option<Leadership> {
        loop {
            let changed = match &mut self.running {
                None => self.standing.changed().await,
                Some(running) => tokio::select! {
                    told = running.next() => return told,
                    changed = self.standing.changed() => changed,
                },
            };
            changed.ok()?;
            let standing = *self.standing.borrow_and_update();
            match standing {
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
    async fn a_node_stands_only_while_it_watches() {
        let (own, other) = (NodeId([1; 16]), NodeId([2; 16]));
        let coordinator = Embedded::in_memory();
        let (tell, standing) = watch::channel(Candidacy::Follower(None));
        let mut told = campaign(Some(coordinator.clone()), own, standing);
        assert!(matches!(told.next().await, Some(Leadership::Lost { .. })));
        tell.send_replace(Candidacy::Follower(Some(other)));
        let follows = Leadership::Follower { leader: other.to_string() };
        assert_eq!(told.next().await, Some(follows.clone()));
        tell.send_replace(Candidacy::Candidate);
        assert!(matches!(told.next().await, Some(Leadership::Leader { .. })));

        // Told to leave it to others, it resigns.
        let mut next = coordinator.campaign(other.to_string());
        assert!(matches!(next.next().await, Some(Leadership::Follower { .. })));
        tell.send_replace(Candidacy::Follower(Some(other)));
        assert_eq!(told.next().await, Some(follows));
        assert!(matches!(next.next().await, Some(Leadership::Leader { .. })));
        drop(tell);
        assert_eq!(told.next().await, None);
    }
}

//! Decides whether this node fires timers. Pure.

use cairn_coordinator::Leadership;

/// Time without a known leader before the lowest live node takes over. Twice a normal failover: an early
/// takeover would be harmless, but wasteful.
pub const FALLBACK_AFTER_MS: i64 = 6_000;

/// This node's view of the leader election.
#[derive(Debug)]
pub struct LeaderState {
    /// `None` while no leader is known.
    elected: Option<bool>,
    /// Monotonic time since which no leader has been known.
    lost_since_ms: i64,
}

impl LeaderState {
    #[must_use]
    pub fn new(now_ms: i64) -> LeaderState {
        LeaderState { elected: None, lost_since_ms: now_ms }
    }

    /// Applies an election result from the coordinator.
    pub fn update(&mut self, leadership: &Leadership, now_ms: i64) {
        match leadership {
            Leadership::Leader { .. } => self.elected = Some(true),
            Leadership::Follower { .. } => self.elected = Some(false),
            Leadership::Lost { .. } => {
                if self.elected.take().is_some() {
                    self.lost_since_ms = now_ms;
                }
            }
        }
    }

    #[must_use]
    pub fn is_elected(&self) -> bool {
        self.elected == Some(true)
    }

    /// Returns whether another node is the elected leader.
    #[must_use]
    pub fn is_follower(&self) -> bool {
        self.elected == Some(false)
    }

    /// Returns whether there has been no leader for long enough that the lowest live node takes over.
    #[must_use]
    pub fn needs_fallback(&self, now_ms: i64) -> bool {
        self.elected.is_none() && now_ms.saturating_sub(self.lost_since_ms) >= FALLBACK_AFTER_MS
    }

    /// Returns whether this node is the elected leader or the fallback leader.
    #[must_use]
    pub fn is_leader(&self, lowest: bool, now_ms: i64) -> bool {
        self.elected.unwrap_or_else(|| lowest && self.needs_fallback(now_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lowest_node_leads_only_without_elected_leader() {
        let lost = || Leadership::Lost { reason: "gone".to_owned() };
        let mut state = LeaderState::new(0);
        assert!(!state.is_leader(true, FALLBACK_AFTER_MS - 1));
        assert!(state.is_leader(true, FALLBACK_AFTER_MS));
        assert!(!state.is_leader(false, FALLBACK_AFTER_MS));
        state.update(&Leadership::Follower { leader: "b".to_owned() }, 10_000);
        assert!(!state.is_leader(true, 1_000_000));
        state.update(&lost(), 1_000_000);
        state.update(&lost(), 1_005_000);
        assert!(!state.is_leader(true, 1_005_999), "counted from the first loss");
        assert!(state.is_leader(true, 1_006_000));
        state.update(&Leadership::Leader { term: 2 }, 1_006_001);
        assert!(state.is_leader(false, 1_006_001));
        state.update(&lost(), 1_006_002);
        assert!(!state.is_leader(true, 1_006_003), "a lost leadership ends at once");
    }
}

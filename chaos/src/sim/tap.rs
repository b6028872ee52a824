//! The events that the control-plane mode takes over from the simulated shell.

use cairn_core::Output;
use cairn_gossip::{Body, Input, Peer};

/// A node event that is intercepted for the control plane.
#[derive(Debug)]
pub(super) enum Tapped {
    /// An output of the core that the control-plane shell performs.
    Output(Box<Output>),
    /// A connection to a peer began or ended.
    Link(Peer),
    /// A peer sent a digest heartbeat, so its kill switches have already arrived.
    Heartbeat(Peer),
    /// Any other frame arrived, which may have moved the next poll.
    Frame,
}

impl Tapped {
    /// Whether the control-plane shell performs this output.
    pub(super) fn intercepts(output: &Output) -> bool {
        use cairn_gossip::Output::{
            BundleStored, ChannelChanged, NoticeApplied, NoticeRefused, NoticeRevoked,
        };
        matches!(
            output,
            Output::Stage { .. }
                | Output::Activate { .. }
                | Output::Rejected { .. }
                | Output::Gossip(
                    BundleStored { .. }
                        | ChannelChanged { .. }
                        | NoticeApplied(_)
                        | NoticeRevoked(_)
                        | NoticeRefused { .. }
                )
        )
    }

    /// Returns the control-plane event for a network input, if any.
    pub(super) fn of(input: &Input) -> Option<Tapped> {
        match input {
            Input::Connected { peer, .. } | Input::Disconnected { peer } => {
                Some(Tapped::Link(*peer))
            }
            Input::Received { from, frame } if matches!(frame.body, Body::Heartbeat { .. }) => {
                Some(Tapped::Heartbeat(*from))
            }
            Input::Received { .. } => Some(Tapped::Frame),
            _ => None,
        }
    }
}

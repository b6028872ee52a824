//! The events that the control-plane mode takes over from the simulated shell.

use cairn_core::Output;
use cairn_gossip::{Body, Input, Peer};

/// Something that happened at a node and concerns its control plane.
#[derive(Debug)]
pub(super) enum Tapped {
    /// An output of the core that the control-plane shell performs.
    Output(Box<Output>),
    /// A connection to a peer began or ended.
    Link(Peer),
    /// A peer sent a digest heartbeat, which follows its kill switches.
    Pulse(Peer),
}

impl Tapped {
    /// Whether the control-plane shell performs this output.
    pub(super) fn takes(output: &Output) -> bool {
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

    /// What the control-plane shell needs to know about an input from the network.
    pub(super) fn of(input: &Input) -> Option<Tapped> {
        match input {
            Input::Connected { peer, .. } | Input::Disconnected { peer } => {
                Some(Tapped::Link(*peer))
            }
            Input::Received { from, frame } if matches!(frame.body, Body::Heartbeat { .. }) => {
                Some(Tapped::Pulse(*from))
            }
            _ => None,
        }
    }
}

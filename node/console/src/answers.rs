//! The agent's responses that the console displays: those behind `cairn status`, `rollout`, `history` and
//! `kill`.

use cairn_types::channels::{Channel, Progress, Step};
use cairn_types::kills::KillStatus;
use cairn_types::status::Status;

/// Everything that is asked about one channel.
#[derive(Clone, Debug)]
pub struct Answers {
    /// `GET /v1/status`.
    pub status: Status,
    /// The channels to offer: the agent's own, or the fleet's if it has none.
    pub channels: Vec<String>,
    /// `GET /v1/channels/…`.
    pub channel: Channel,
    /// `GET /v1/channels/…/rollout`, while a release in steps is under way.
    pub progress: Option<Progress>,
    /// `GET /v1/channels/…/history`, newest first.
    pub history: Vec<Step>,
    /// `GET /v1/kills?channel=…`.
    pub kills: Vec<KillStatus>,
    /// The same: what can be switched off.
    pub rules: Vec<String>,
}

//! The API responses that the console displays, as used by `cairn status`, `rollout`, `history` and `kill`.

use cairn_types::channels::{Channel, Progress, Step};
use cairn_types::kills::KillStatus;
use cairn_types::status::Status;

/// The API responses of one poll of a channel.
#[derive(Clone, Debug)]
pub struct Responses {
    /// `GET /v1/status`.
    pub status: Status,
    /// The selectable channels: those that the agent serves, or the whole fleet's if it serves none.
    pub channels: Vec<String>,
    /// `GET /v1/channels/…`.
    pub channel: Channel,
    /// `GET /v1/channels/…/rollout`, during a staged rollout.
    pub progress: Option<Progress>,
    /// `GET /v1/channels/…/history`, newest first.
    pub history: Vec<Step>,
    /// The kills and unkills of the same response.
    pub kill_history: Vec<cairn_types::kills::KillEvent>,
    /// `GET /v1/kills?channel=…`.
    pub kills: Vec<KillStatus>,
    /// The rules and fragments that can be disabled, also from `/v1/kills`.
    pub rules: Vec<String>,
    /// The parameters whose overrides can be disabled.
    pub params: Vec<String>,
}

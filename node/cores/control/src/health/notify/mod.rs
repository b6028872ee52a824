//! Notifications: what controllers post to a webhook, which of them posts, and when.
//!
//! Every controller derives the same [`Message`]s from the signed records. A webhook's [`Outbox`] holds the
//! undelivered ones, and the ids of recent ones. It is a signed notice, so every node stores it, etcd archives
//! it, and it needs no leader. It names one sender, which another [`Notifier`] replaces when it is gone.
//!
//! A message leaves the outbox only after its response, so a crash or a partition can repeat it. Gossip keeps
//! only the latest outbox; a controller that knows more than it merges the two and writes the result.

mod message;
mod notifier;
mod outbox;
mod retry;
#[cfg(test)]
mod tests;
mod watch;

pub use message::{Event, Id, Message};
pub use notifier::{Actions, Notifier, View};
pub use outbox::Outbox;
pub use retry::Response;

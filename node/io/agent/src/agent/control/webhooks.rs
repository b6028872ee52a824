//! Writes the outboxes and makes the posts that [`cairn_control::health::notify`] decides.

use std::sync::Arc;

use cairn_bundle::key::SecretKey;
use cairn_control::Control;
use cairn_control::health::notify::{Actions, Notifier, Outbox, Response, View};
use cairn_gossip::{Input, Notice, Replica, Time};
use cairn_outbound::webhook::Webhook;
use cairn_trust::identity::Verifier;
use cairn_types::clock::wall_ms;
use cairn_types::health::{Code, Finding};

use crate::agent::interface::completion::Completion;
use crate::agent::interface::effects::Effects;

/// The configured webhooks. Each has at most one post in flight, in a task of its own.
pub(crate) struct Webhooks {
    all: Vec<(Webhook, Notifier)>,
    verifier: Arc<Verifier>,
}

impl Webhooks {
    pub(crate) fn new(
        webhooks: &[Webhook],
        replica: &Replica,
        verifier: Arc<Verifier>,
        now: Time,
    ) -> Webhooks {
        let notifier = |name: &str| Notifier::new(name.to_owned(), replica.own(), wall_ms(), now);
        let all = webhooks.iter().map(|one| (one.clone(), notifier(&one.name))).collect();
        Webhooks { all, verifier }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(crate) fn outboxes(&self) -> impl Iterator<Item = &Outbox> {
        self.all.iter().map(|(_, notifier)| notifier.outbox())
    }

    pub(crate) fn configured(&self) -> Vec<Webhook> {
        self.all.iter().map(|(webhook, _)| webhook.clone()).collect()
    }

    /// Returns the fleet's outboxes that have no live sender.
    pub(crate) fn orphans(&self, replica: &Replica) -> Vec<Outbox> {
        self.stored(replica).filter(|outbox| !is_sender_alive(outbox, replica)).collect()
    }

    fn stored(&self, replica: &Replica) -> impl Iterator<Item = Outbox> {
        replica.notices(Notice::OUTBOX).filter_map(|one| self.verifier.outbox(one).ok())
    }

    /// Reads the stored outboxes, channels and kill switches, after one of them has changed.
    pub(crate) fn observe(&mut self, replica: &Replica, control: &Control) {
        let messages = control.messages(replica);
        for (webhook, notifier) in &mut self.all {
            let stored = replica.notice(Notice::OUTBOX, &webhook.name);
            if let Some(Ok(outbox)) = stored.map(|notice| self.verifier.outbox(notice)) {
                notifier.on_stored(outbox, wall_ms());
            }
            notifier.observe(&messages, wall_ms());
        }
    }

    pub(crate) fn poll(
        &mut self,
        replica: &Replica,
        control: &Control,
        is_synchronized: bool,
        key: &SecretKey,
        fx: &mut Effects,
    ) {
        let stalls = control.stalls(replica);
        for (index, (webhook, notifier)) in self.all.iter_mut().enumerate() {
            notifier.observe(&stalls, wall_ms());
            if let Some((all, least)) = control.findings(fx.now()).zip(webhook.findings) {
                notifier.observe_findings(all, least, fx.now(), wall_ms());
            }
            let view = View {
                is_synchronized,
                is_sender_alive: is_sender_alive(notifier.outbox(), replica)
                    || control.defers_to_sender(notifier.outbox()),
                has_outbox: replica.notice(Notice::OUTBOX, &webhook.name).is_some(),
            };
            let Actions { write, post } = notifier.poll(view, fx.now());
            if let Some(outbox) = write {
                fx.input(Input::Notice(cairn_trust::outbox::sign(&outbox, key)));
            }
            let Some(message) = post else { continue };
            let signer = self.verifier.signer(&message.key).map(|signer| signer.to_string());
            let webhook = webhook.clone();
            fx.spawn(async move {
                let response = webhook.post(&message, signer.as_deref()).await;
                Some(Completion::Posted { webhook: index, response })
            });
        }
    }

    pub(crate) fn on_response(&mut self, index: usize, response: &Response, now: Time) {
        let Some((webhook, notifier)) = self.all.get_mut(index) else { return };
        match notifier.on_response(response, now, wall_ms()) {
            None => tracing::info!(webhook = webhook.name, "notification delivered"),
            Some(cause) => tracing::warn!(webhook = webhook.name, cause, "notification failed"),
        }
    }

    /// Returns the findings about the deliveries of the webhooks that have a live sender.
    pub(crate) fn findings(&self, replica: &Replica, has_key: bool) -> Vec<Finding> {
        let keyless = self.outboxes().filter(|_| !has_key).map(|Outbox { webhook, .. }| {
            let message = format!(
                "this controller cannot post to webhook {webhook}: it has no valid controller.key"
            );
            Finding::new(Code::WebhookFailing, message, "put a valid one into its trust directory")
        });
        self.stored(replica)
            .filter(|outbox| is_sender_alive(outbox, replica))
            .flat_map(|outbox| outbox.findings(wall_ms()))
            .chain(keyless)
            .collect()
    }
}

fn is_sender_alive(outbox: &Outbox, replica: &Replica) -> bool {
    outbox.sender.is_some_and(|sender| {
        sender == replica.own()
            || replica.member(&sender.node).is_some_and(|one| one.peer == sender)
    })
}

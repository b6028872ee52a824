//! Routes a publish into this node's stream, or to a [host](crate::events::forward).

use super::Core;
use crate::interface::effects::Effects;
use crate::interface::input::Publish;
use crate::records::event::Event;
use crate::types::id::{Peer, starts};
use crate::wire::frame::Forward;

impl Core {
    /// Handles a publish from a local client.
    pub(super) fn publish(&mut self, mut publish: Publish, fx: &mut Effects<'_>) {
        if fx.config.is_ephemeral {
            publish.has_fleet_key =
                publish.has_fleet_key && !self.has_node_scoped_copy(&publish.event);
            self.events.forwarder.publish(publish, fx);
        } else {
            self.write([publish], fx);
        }
    }

    /// Whether this node forwarded the event before its upgrade from release 0.5, which scoped every
    /// idempotency key to one node.
    fn has_node_scoped_copy(&self, event: &Event) -> bool {
        starts(self.own.boot) > 1 && event.key.is_none() && {
            let mut copy = event.clone();
            copy.mark_forwarded(self.own.node, &[]);
            copy.scoped_key().is_some_and(|key| self.events.log.contains_key(&key))
        }
    }

    /// Publishes the events that an ephemeral node forwarded.
    pub(super) fn on_forward(
        &mut self,
        from: Peer,
        forward: Forward,
        trace: Option<&str>,
        fx: &mut Effects<'_>,
    ) {
        if forward.is_first && !fx.config.defects.forward_unordered.is_on() {
            self.events.publisher.depend_on_log(&self.events.log);
        }
        let publishes = self.events.forward_host.accept(from, forward, trace, fx);
        self.write(publishes, fx);
    }

    fn write(&mut self, publishes: impl IntoIterator<Item = Publish>, fx: &mut Effects<'_>) {
        for publish in publishes {
            let limits = &fx.config.retention;
            if self.events.log.is_full(limits.log_events_max, limits.log_bytes_max)
                && !self.events.publisher.is_retry(&publish, &self.events.log)
            {
                self.trim(fx);
            }
            let logs = (&self.events.log, &self.events.journal.staged);
            self.events.publisher.publish(
                publish,
                logs,
                |dot| self.sync.anti_entropy.holders(dot),
                fx,
            );
        }
    }
}

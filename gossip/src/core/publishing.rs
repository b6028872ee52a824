//! Routes a publish into this node's stream, or to a [host](crate::forward).

use super::Core;
use crate::frame::Forward;
use crate::fx::Fx;
use crate::id::Peer;
use crate::input::Publish;
use crate::member::Member;

impl Core {
    /// A local client publishes.
    pub(super) fn publish(&mut self, publish: Publish, fx: &mut Fx<'_>) {
        let own = if fx.config.is_ephemeral {
            self.forwarder.publish(publish, fx)
        } else {
            Some(publish)
        };
        self.write(own, fx);
    }

    /// An ephemeral node publishes through this one.
    pub(super) fn host(
        &mut self,
        guest: Peer,
        forward: Forward,
        trace: Option<&str>,
        fx: &mut Fx<'_>,
    ) {
        let publishes = self.guests.forwarded(guest, forward, trace, fx);
        self.write(publishes, fx);
    }

    pub(super) fn set_hosts(&mut self, hosts: Option<Vec<Member>>, fx: &mut Fx<'_>) {
        let own = self.forwarder.set_hosts(hosts, fx);
        self.write(own, fx);
    }

    fn write(&mut self, publishes: impl IntoIterator<Item = Publish>, fx: &mut Fx<'_>) {
        for publish in publishes {
            if self.log.is_full(fx.config.log_events_max, fx.config.log_bytes_max) {
                self.trim(fx);
            }
            let logs = (&self.log, &self.journal.staged);
            self.publisher.publish(publish, logs, |dot| self.anti.holders(dot), fx);
        }
    }
}

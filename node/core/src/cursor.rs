//! The durable cursors of named consumers.
//!
//! Only acks advance a cursor, and an ack is confirmed after the fsync of the cursor that covers it. Each
//! consumer has at most one write in flight; acks that arrive during it are merged into the next write.

use std::collections::BTreeMap;

use cairn_gossip::Cursor;

use crate::config::Defects;
use crate::error::ConsumerError;
use crate::input::{SessionId, Ticket};
use crate::output::{Output, Write};

/// Whoever waits for a cursor to be durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Waiting {
    /// An ack, to be answered.
    Ack(u64),
    /// A new consumer's session, to be opened.
    Open(SessionId),
}

#[derive(Debug, Default)]
struct Consumer {
    /// What is durable or on its way there.
    at: Cursor,
    in_flight: Option<Ticket>,
    /// Waiting for the write in flight.
    written: Vec<Waiting>,
    /// Waiting for the write after it.
    next: Vec<Waiting>,
}

/// All cursors of this node.
#[derive(Debug)]
pub(crate) struct Cursors {
    known: BTreeMap<String, Consumer>,
    /// By transaction in flight: whose cursor it carries.
    writes: BTreeMap<Ticket, String>,
    consumers_max: usize,
    acks_waiting_max: usize,
    defects: Defects,
}

impl Cursors {
    pub(crate) fn new(
        stored: BTreeMap<String, Cursor>,
        consumers_max: usize,
        acks_waiting_max: usize,
        defects: Defects,
    ) -> Cursors {
        let known = stored.into_iter().map(|(name, at)| {
            let consumer = Consumer { at, ..Consumer::default() };
            (name, consumer)
        });
        Cursors {
            known: known.collect(),
            writes: BTreeMap::new(),
            consumers_max,
            acks_waiting_max,
            defects,
        }
    }

    /// Where a consumer is; `None` for one that never was here.
    pub(crate) fn get(&self, name: &str) -> Option<&Cursor> {
        self.known.get(name).map(|cursor| &cursor.at)
    }

    /// Lives of epochs below `floor` are forgotten. Who had seen all of them goes on from there, durably;
    /// the cursors of the others stay, so that they are told when they come back.
    pub(crate) fn raise(
        &mut self,
        floor: u32,
        has_all: impl Fn(&Cursor) -> bool,
        tickets: &mut u64,
        out: &mut Vec<Output>,
    ) {
        let mut raised = Vec::new();
        for (name, consumer) in self.known.iter_mut().filter(|(_, consumer)| has_all(&consumer.at))
        {
            consumer.at.raise(floor);
            // What is written already carries less: then the next ack says it.
            raised.extend(consumer.in_flight.is_none().then(|| name.clone()));
        }
        raised.iter().for_each(|name| self.write(name, tickets, out));
    }

    /// Every name and cursor, in order of names.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &Cursor)> {
        self.known.iter().map(|(name, cursor)| (name.as_str(), &cursor.at))
    }

    /// Moves a consumer to `at` and makes that durable; `waiting` is told afterwards.
    ///
    /// # Errors
    /// When a limit is reached; the cursor is unchanged.
    pub(crate) fn advance(
        &mut self,
        name: &str,
        at: Cursor,
        waiting: Waiting,
        tickets: &mut u64,
        out: &mut Vec<Output>,
    ) -> Result<(), ConsumerError> {
        if !self.known.contains_key(name) && self.known.len() >= self.consumers_max {
            return Err(ConsumerError::TooManyConsumers { max: self.consumers_max });
        }
        let cursor = self.known.entry(name.to_owned()).or_default();
        if cursor.next.len() >= self.acks_waiting_max {
            return Err(ConsumerError::TooManyAcks {
                name: name.to_owned(),
                max: self.acks_waiting_max,
            });
        }
        cursor.at = at;
        cursor.next.push(waiting);
        if cursor.in_flight.is_none() {
            self.write(name, tickets, out);
        }
        Ok(())
    }

    /// Hands over one write of the consumer's newest cursor.
    fn write(&mut self, name: &str, tickets: &mut u64, out: &mut Vec<Output>) {
        let Some(cursor) = self.known.get_mut(name) else {
            return;
        };
        *tickets += 1;
        let ticket = Ticket(*tickets);
        cursor.in_flight = Some(ticket);
        cursor.written = std::mem::take(&mut cursor.next);
        let mut writes = vec![Write::Cursor { name: name.to_owned(), cursor: cursor.at.clone() }];
        if self.defects.cursor_in_memory {
            writes.clear();
        }
        self.writes.insert(ticket, name.to_owned());
        if self.defects.ack_before_fsync {
            let early = cursor.written.extract_if(.., |waiting| matches!(waiting, Waiting::Ack(_)));
            out.extend(early.filter_map(|waiting| match waiting {
                Waiting::Ack(request) => Some(Output::Acked { request, result: Ok(()) }),
                Waiting::Open(_) => None,
            }));
        }
        out.push(Output::Persist { ticket, writes });
    }

    /// A transaction is durable. Returns who waited for it, `None` when it was not a cursor's.
    pub(crate) fn persisted(
        &mut self,
        ticket: Ticket,
        tickets: &mut u64,
        out: &mut Vec<Output>,
    ) -> Option<Vec<Waiting>> {
        let name = self.writes.remove(&ticket)?;
        let cursor = self.known.get_mut(&name)?;
        cursor.in_flight = None;
        let told = std::mem::take(&mut cursor.written);
        if !cursor.next.is_empty() {
            self.write(&name, tickets, out);
        }
        Some(told)
    }
}

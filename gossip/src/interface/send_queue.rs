//! The send queue for one peer, shared by the agent and the simulation.

use std::collections::VecDeque;

use crate::interface::output::Class;

/// A byte-bounded priority queue of frames: by [`Class`], and first in, first out within a class.
#[derive(Debug)]
pub struct SendQueue<T> {
    /// Each class's frames with their sizes.
    classes: [VecDeque<(T, usize)>; 4],
    bytes: usize,
}

impl<T> Default for SendQueue<T> {
    fn default() -> SendQueue<T> {
        SendQueue { classes: Default::default(), bytes: 0 }
    }
}

impl<T> SendQueue<T> {
    /// Queues a frame, or returns false if that would exceed `bytes_max`. A directive is always accepted: it
    /// evicts the oldest frames of the lowest priority, which anti-entropy repairs later.
    #[must_use]
    pub fn push(&mut self, class: Class, frame: T, bytes: usize, bytes_max: usize) -> bool {
        while self.bytes + bytes > bytes_max {
            if class != Class::Directive {
                return false;
            }
            let evicted = self.classes.iter_mut().rev().find_map(VecDeque::pop_front);
            let Some((_, evicted_bytes)) = evicted else { break };
            self.bytes -= evicted_bytes;
        }
        self.bytes += bytes;
        self.classes[class as usize].push_back((frame, bytes));
        true
    }

    /// Dequeues from the most urgent class whose next frame has at most `bytes_max` bytes.
    pub fn pop(&mut self, bytes_max: usize) -> Option<T> {
        let fits = |(_, bytes): &mut (T, usize)| *bytes <= bytes_max;
        let (frame, bytes) = self.classes.iter_mut().find_map(|class| class.pop_front_if(fits))?;
        self.bytes -= bytes;
        Some(frame)
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

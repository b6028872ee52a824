//! Keeps apart the threads that share a handle.
//!
//! The handle's lock ends with each call, but a caller reads its result later. So each thread has its own results.

use std::sync::{Arc, Weak};

use cairn_sdk::{Backend, Version};

use crate::answer::Answer;

thread_local! {
    /// Identifies this thread for as long as it runs.
    static THREAD: Arc<()> = Arc::new(());
}

/// The memory that the results of one thread, or of one evaluation object, point to.
#[derive(Default)]
pub(crate) struct Caller {
    pub(crate) thread: Weak<()>,
    version: Option<Arc<Version>>,
    pub(crate) answer: Answer,
    /// The digest and schema hash of `version`, formatted on first use.
    pub(crate) hashes: Option<[String; 2]>,
    pub(crate) backend: Option<Backend>,
}

impl Caller {
    /// Keeps `version` mapped for the next result, even if another thread ticks. Earlier results become invalid.
    #[inline]
    pub(crate) fn hold(&mut self, version: &Arc<Version>) {
        if !self.version.as_ref().is_some_and(|held| Arc::ptr_eq(held, version)) {
            (self.version, self.hashes, self.backend) = (Some(Arc::clone(version)), None, None);
        }
    }
}

#[derive(Default)]
pub(crate) struct Callers {
    pub(crate) current: Caller,
    /// The other threads that have used the handle, until they end.
    parked: Vec<Caller>,
}

impl Callers {
    /// Makes the calling thread the current one. In an exit handler it has no identity, and continues as the last.
    #[inline]
    pub(crate) fn enter(&mut self) {
        let _ = THREAD.try_with(|thread| {
            if self.current.thread.as_ptr() != Arc::as_ptr(thread) {
                self.switch(Arc::downgrade(thread));
            }
        });
    }

    #[cold]
    fn switch(&mut self, thread: Weak<()>) {
        // The handle's last result stays, even if its thread has ended: this call's arguments may point into it.
        self.parked.retain(|caller| caller.thread.strong_count() > 0);
        let next = match self.parked.iter().position(|caller| caller.thread.ptr_eq(&thread)) {
            Some(at) => self.parked.swap_remove(at),
            None => Caller { thread, ..Caller::default() },
        };
        self.parked.push(std::mem::replace(&mut self.current, next));
    }
}

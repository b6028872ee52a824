//! An evaluator that stays on its version while its reader moves on, for the evaluation objects of the C library.

use std::mem::ManuallyDrop;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use crate::fork::{Section, lock};
use crate::{Error, Evaluator, Result, Version};

/// The version that a reader got with its last tick.
#[derive(Debug)]
pub(crate) struct Ticked {
    /// Never 0.
    revision: AtomicU64,
    live: Mutex<Arc<Version>>,
}

impl Ticked {
    pub(crate) fn new(live: &Arc<Version>) -> Ticked {
        Ticked { revision: AtomicU64::new(1), live: Mutex::new(Arc::clone(live)) }
    }

    /// Call this in a section.
    pub(crate) fn set(&self, live: &Arc<Version>) {
        *lock(&self.live) = Arc::clone(live);
        self.revision.fetch_add(1, Ordering::Release);
    }
}

/// Evaluates one version under its reader's latest kill switches, on any thread. It may outlive the reader, and
/// shares its sandboxes like a pin.
#[derive(Debug)]
pub struct Detached {
    /// `None` only while it is dropped.
    evaluator: Option<Evaluator>,
    ticked: Arc<Ticked>,
    /// The revision whose kill switches the evaluator has, or 0.
    revision: u64,
}

impl Drop for Detached {
    fn drop(&mut self) {
        // Freeing machine code takes a lock.
        let evaluator = ManuallyDrop::new(self.evaluator.take());
        if let Ok(_section) = Section::checked() {
            drop(ManuallyDrop::into_inner(evaluator));
        }
    }
}

impl Detached {
    pub(crate) fn new(evaluator: Evaluator, ticked: &Arc<Ticked>) -> Detached {
        Detached { evaluator: Some(evaluator), ticked: Arc::clone(ticked), revision: 0 }
    }

    #[inline]
    pub(crate) fn follow(&mut self, ticked: &Arc<Ticked>) {
        if !Arc::ptr_eq(&self.ticked, ticked) {
            (self.ticked, self.revision) = (Arc::clone(ticked), 0);
        }
    }

    /// Returns the evaluator. Costs one atomic load unless the reader has ticked to a change.
    ///
    /// # Errors
    /// `Forked`, in the child of a fork only.
    #[inline]
    pub fn evaluator(&mut self) -> Result<&mut Evaluator> {
        let revision = self.ticked.revision.load(Ordering::Acquire);
        if revision != self.revision {
            self.follow_kills()?;
            self.revision = revision;
        }
        match &mut self.evaluator {
            Some(evaluator) => Ok(evaluator),
            None => Err(Error::Forked),
        }
    }

    #[cold]
    fn follow_kills(&mut self) -> Result<()> {
        let _section = Section::checked()?;
        let live = Arc::clone(&lock(&self.ticked.live));
        let Some(evaluator) = &mut self.evaluator else { return Ok(()) };
        let own = evaluator.version();
        let off = match live.digest == own.digest {
            true => live.kills().clone(),
            false => live.kills().with_rules_of(live.fragments()),
        };
        if off != *own.kills() {
            evaluator.adopt(&Arc::new(own.under(off)));
        }
        Ok(())
    }
}

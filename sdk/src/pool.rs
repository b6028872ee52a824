//! The instances that the pins of one version share.
//!
//! A pin claims a slot for the length of one evaluation, and never waits for another evaluation. If all slots are in
//! use it adds one, so there are at most as many as threads have evaluated at the same instant.

use std::sync::{Arc, Mutex};

use crate::fork::{Section, lock};
use crate::instances::{Instances, Layout};
use crate::runner::Sandbox;
use crate::{Backend, Code, Result, Version};

/// Everything that instances are built from, so that a pool needs no files.
pub(crate) struct Blueprint {
    pub(crate) code: Code,
    #[cfg(feature = "wasmtime")]
    pub(crate) engine: Option<crate::Engine>,
}

impl Blueprint {
    pub(crate) fn sandbox(&self) -> Sandbox {
        #[cfg(feature = "wasmtime")]
        if let Some(engine) = &self.engine {
            return Sandbox::new(engine);
        }
        Sandbox::none()
    }
}

pub(crate) struct Pool {
    blueprint: Blueprint,
    pub(crate) layout: Layout,
    pub(crate) backend: Backend,
    /// The version's own parameter page.
    page: Arc<[i64]>,
    slots: Mutex<Vec<Arc<Mutex<Slot>>>>,
}

struct Slot {
    instances: Instances,
    /// The page that was last written.
    page: Arc<[i64]>,
}

impl Pool {
    pub(crate) fn new(version: &Version, blueprint: Blueprint) -> Pool {
        Pool {
            layout: Layout::of(version),
            backend: Backend::of(version, &blueprint.code),
            page: version.page().values[..].into(),
            slots: Mutex::default(),
            blueprint,
        }
    }

    /// Returns a slot that was free a moment ago. One that was in use during a fork stays claimed in the child.
    #[cold]
    fn free_slot(&self, version: &Version) -> Result<Arc<Mutex<Slot>>> {
        let _section = Section::checked()?;
        if let Some(free) = lock(&self.slots).iter().find(|slot| slot.try_lock().is_ok()) {
            return Ok(Arc::clone(free));
        }
        let Pool { blueprint, layout, page, .. } = self;
        let instances = Instances::new(blueprint.sandbox(), version, layout, &blueprint.code)?;
        let slot = Arc::new(Mutex::new(Slot { instances, page: Arc::clone(page) }));
        lock(&self.slots).push(Arc::clone(&slot));
        Ok(slot)
    }
}

/// One evaluator's access to a pool.
pub(crate) struct Share {
    pool: Arc<Pool>,
    /// The slot of the last evaluation, so that concurrent pins settle on different ones.
    slot: Arc<Mutex<Slot>>,
    pub(crate) page: Arc<[i64]>,
}

impl Share {
    pub(crate) fn new(pool: &Arc<Pool>, version: &Version) -> Result<Share> {
        let slot = pool.free_slot(version)?;
        Ok(Share { pool: Arc::clone(pool), slot, page: Arc::clone(&pool.page) })
    }

    /// Lends `run` a set of instances that hold this evaluator's page.
    #[inline(never)]
    pub(crate) fn lend<T>(
        &mut self,
        version: &Version,
        run: impl FnOnce(&mut Instances) -> Result<T>,
    ) -> Result<T> {
        loop {
            if let Ok(mut slot) = self.slot.try_lock() {
                if !Arc::ptr_eq(&slot.page, &self.page) {
                    slot.instances.write_page(&self.page);
                    slot.page = Arc::clone(&self.page);
                }
                return run(&mut slot.instances);
            }
            self.slot = self.pool.free_slot(version)?;
        }
    }
}

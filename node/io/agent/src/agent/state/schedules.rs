//! Reads the schedules of stored versions, which this node need not serve.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cairn_bundle::content::chunk;
use cairn_bundle::image::{self, Image};
use cairn_merkle::Digest;
use cairn_store::Store;
use cairn_trust::identity::Verifier;
use cairn_types::schedule::Schedule;

/// Maximum number of cached schedules, enough for a busy day's releases. The oldest is evicted first.
const CACHED_MAX: usize = 64;

pub(crate) struct Schedules {
    store: Store,
    verifier: Arc<Verifier>,
    cached: Mutex<VecDeque<(Digest, Arc<Schedule>)>>,
    /// Held while an image is built, so that only one version's content is in memory.
    building: Mutex<()>,
    is_prefetching: AtomicBool,
}

impl Schedules {
    pub(crate) fn new(store: Store, verifier: Arc<Verifier>) -> Schedules {
        let (cached, building, is_prefetching) = Default::default();
        Schedules { store, verifier, cached, building, is_prefetching }
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<(Digest, Arc<Schedule>)>> {
        self.cached.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn find(&self, version: Digest) -> Option<Arc<Schedule>> {
        self.lock().iter().find(|(known, _)| *known == version).map(|(_, one)| one.clone())
    }

    /// Returns a schedule that has been read. Otherwise starts to read it, for a later call.
    pub(crate) fn cached(self: &Arc<Schedules>, version: Digest) -> Option<Arc<Schedule>> {
        let known = self.find(version);
        if known.is_none() && !self.is_prefetching.swap(true, Ordering::AcqRel) {
            let this = self.clone();
            tokio::task::spawn_blocking(move || {
                this.read(version);
                this.is_prefetching.store(false, Ordering::Release);
            });
        }
        known
    }

    /// Returns `None` unless the version is stored. Blocks on the disk.
    pub(crate) fn read(&self, version: Digest) -> Option<Arc<Schedule>> {
        let _building = self.building.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = self.find(version) {
            return Some(known);
        }
        let envelope = self.store.envelope(&version).ok()??;
        let mut manifest = self.verifier.open_envelope(&version, &envelope).ok()?;
        if !chunk::has_targeting(&manifest) {
            chunk::detach(&mut manifest);
        }
        let blob = |digest: &Digest| self.store.fragment(digest).ok()?.map(Vec::from);
        let image = Image::open(image::build(&manifest, &blob).ok()?).ok()?;
        let schedule = Arc::new(Schedule::of(&image));
        let mut cached = self.lock();
        cached.push_front((version, schedule.clone()));
        cached.truncate(CACHED_MAX);
        Some(schedule)
    }
}

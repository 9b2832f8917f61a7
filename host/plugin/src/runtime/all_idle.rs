//! Drops the idle instances of all versions, when other instances need the room or the memory.

use std::sync::Weak;

use parking_lot::Mutex;

/// A version's list of idle instances.
pub(super) trait HasIdleInstances: Send + Sync {
    fn drop_all(&self);
}

#[derive(Default)]
pub(crate) struct AllIdleInstances(Mutex<Vec<Weak<dyn HasIdleInstances>>>);

impl AllIdleInstances {
    pub(super) fn add(&self, version: Weak<dyn HasIdleInstances>) {
        let mut versions = self.0.lock();
        versions.retain(|other| other.strong_count() > 0 && !other.ptr_eq(&version));
        versions.push(version);
    }

    pub(super) fn drop_all(&self) {
        let versions = Vec::from_iter(self.0.lock().iter().filter_map(Weak::upgrade));
        versions.iter().for_each(|version| version.drop_all());
    }
}

//! The life cycle that publishers and consumers share.

use std::sync::{Mutex, MutexGuard, TryLockError};
use std::time::Duration;

use crate::failure::{Failure, Result};

/// Stores a new handle, or null if that fails.
///
/// # Safety
/// `out` is null or writable.
pub(super) unsafe fn open<T>(out: *mut *mut T, make: impl FnOnce() -> Result<T>) -> Result<()> {
    if out.is_null() {
        return Err(Failure::refused("the output pointer for the handle is null"));
    }
    // SAFETY: `out` is writable.
    unsafe { out.write(std::ptr::null_mut()) };
    let handle = Box::into_raw(Box::new(make()?));
    // SAFETY: `out` is writable.
    unsafe { out.write(handle) };
    Ok(())
}

/// # Safety
/// `handle` is null, or comes from [`open`] and is not closed while it is borrowed.
pub(super) unsafe fn borrow<'a, T>(handle: *mut T) -> Result<&'a T> {
    // SAFETY: The caller guarantees it.
    unsafe { handle.as_ref() }.ok_or_else(|| Failure::refused("the handle is null"))
}

/// # Safety
/// `handle` is null, or comes from [`open`] and has no other user, now or later.
pub(super) unsafe fn take<T>(handle: *mut T) -> Option<T> {
    // SAFETY: The caller guarantees it.
    (!handle.is_null()).then(|| *unsafe { Box::from_raw(handle) })
}

/// Locks the value that the last result points into.
pub(super) fn lock_last<T>(slot: &Mutex<T>) -> Result<MutexGuard<'_, T>> {
    match slot.try_lock() {
        Ok(slot) => Ok(slot),
        Err(TryLockError::Poisoned(slot)) => Ok(slot.into_inner()),
        Err(TryLockError::WouldBlock) => Err(Failure::refused("another thread polls this handle")),
    }
}

pub(super) fn millis(ms: u32) -> Duration {
    Duration::from_millis(ms.into())
}

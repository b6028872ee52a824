//! Detects calls from exit handlers and static destructors, without installing a handler.
//!
//! `exit` destroys the calling thread's thread-local values before it runs either.

struct Sentinel;

impl Drop for Sentinel {
    // Only a value with a destructor becomes inaccessible.
    fn drop(&mut self) {}
}

thread_local! {
    static SENTINEL: Sentinel = const { Sentinel };
}

/// Makes [`has_begun`] work on this thread.
pub(crate) fn watch() {
    has_begun();
}

/// Whether this thread is exiting or has called `exit`.
pub(crate) fn has_begun() -> bool {
    SENTINEL.try_with(|_| ()).is_err()
}

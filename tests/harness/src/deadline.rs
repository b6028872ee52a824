//! The lock that runs tests with deadlines one at a time.
//!
//! Failure detection, leases and command timeouts run on the real clock. Two clusters that compete
//! for the same cores miss those deadlines although neither has a bug.

use std::fs::File;

/// Keeps other tests with deadlines waiting until it is dropped.
#[derive(Debug)]
#[must_use = "the lock is released when the guard is dropped"]
pub struct Guard {
    _locked: File,
}

/// Blocks until no other test with deadlines runs.
///
/// Call it first in the test, so that the guard outlives everything the test starts. It is a file
/// lock on the directory of the test binaries: it excludes threads (`cargo test`) and processes
/// (nextest) alike, and a test that fails or is killed releases it. It is not reentrant.
pub fn lock() -> Guard {
    let binary = std::env::current_exe().expect("the path of the test binary");
    let directory = binary.parent().expect("the test binary is in a directory");
    let locked = File::open(directory).and_then(|file| file.lock().map(|()| file));
    let locked = locked.unwrap_or_else(|error| panic!("lock {}: {error}", directory.display()));
    Guard { _locked: locked }
}

#[cfg(test)]
mod tests {
    use std::fs::{File, TryLockError};

    use super::lock;

    #[test]
    fn the_lock_is_exclusive_within_a_process_and_survives_a_failed_test() {
        let failed = std::thread::spawn(|| {
            let _serial = lock();
            panic!("this thread fails on purpose");
        });
        assert!(failed.join().is_err());

        let _serial = lock();
        let other = File::open(std::env::current_exe().unwrap().parent().unwrap()).unwrap();
        assert!(matches!(other.try_lock_shared(), Err(TryLockError::WouldBlock)));
    }
}

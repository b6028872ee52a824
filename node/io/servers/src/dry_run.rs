//! A dry run of opening a server's directory, for `cairn config`. It writes nothing.

use std::fs::{File, TryLockError};
use std::io::ErrorKind;

use cairn_store::StoreError;

use crate::config::{Layout, Server};
use crate::root::{Root, lock_error};
use crate::{site, versions};

/// Fails as [`Deployer::open`](crate::Deployer::open) would, except for a lock file that `is_own` accepts.
pub fn dry_run(server: &Server, is_own: &dyn Fn(&File) -> bool) -> Result<(), StoreError> {
    let (home, name) = match &server.layout {
        Layout::None => return Ok(()),
        // The agent retries all other faults of an instance after it has started.
        Layout::Instance(one) => (one.directory.clone(), site::LOCK),
        Layout::Current { root } => {
            let home = root.join(&server.channel);
            versions::read_history(&home.join(versions::HISTORY))?;
            cairn_store::check_writable_dir(&home)?;
            let link = home
                .ancestors()
                .take_while(|dir| *dir != root.as_path())
                .find(|dir| dir.is_symlink());
            if let Some(link) = link {
                let failed = StoreError::io("create the directory", link);
                return Err(failed(ErrorKind::AlreadyExists.into()));
            }
            if home.join(versions::LOCK).symlink_metadata().is_ok() {
                Root::open(&home)?.open_file(versions::LOCK)?;
            }
            (home, versions::LOCK)
        }
    };
    let Ok(lock) = Root::open(&home).and_then(|home| home.open_file(name)) else { return Ok(()) };
    match lock.try_lock_shared() {
        Err(held @ TryLockError::WouldBlock) if !is_own(&lock) => {
            Err(lock_error(held, home.join(name)))
        }
        _ => Ok(()),
    }
}

//! A dry run of opening a state directory, for `cairn config`. It writes nothing.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use cairn_gossip::NodeId;
use rustix::fs::Access;

use crate::dir::{self, DIRS};
use crate::error::StoreError;
use crate::journal::Journal;
use crate::node_key::{self, IdentityError};

/// Fails as opening the directory and its store would. Damage that a start repairs is not an error, nor is
/// the lock of a running agent, whose database is not read.
pub fn dry_run(root: &Path) -> Result<(), StoreError> {
    check_writable_dir(root)?;
    if !root.exists() {
        return Ok(());
    }
    dir::check_modes_at_open(root)?;
    DIRS.iter().chain(&["code"]).try_for_each(|name| check_writable_dir(&root.join(name)))?;
    let database = root.join("cairn.redb");
    for path in [&root.join("lock"), &database].into_iter().filter(|path| path.exists()) {
        File::options().read(true).write(true).open(path).map_err(StoreError::io("open", path))?;
    }
    let (identity, is_key_damaged) = match node_key::load(root) {
        Ok(identity) => (identity, false),
        Err(IdentityError::Malformed { .. }) => (None, true),
        Err(IdentityError::Store(error)) => return Err(error),
    };
    if !database.exists() || dir::is_locked(root) {
        return Ok(());
    }
    let node = identity.map_or_else(|| NodeId(rand::random()), |identity| identity.node());
    let recover = || {
        let journal = Journal::open_overlay(&database)?;
        if is_key_damaged {
            journal.commit(|tx| tx.retire_node(None))?;
        }
        journal.recover(root, node).map(drop)
    };
    // redb panics on some corruption.
    match catch_unwind(AssertUnwindSafe(recover)).unwrap_or(Ok(())) {
        Err(error) if error.is_corruption() || matches!(error, StoreError::Retired { .. }) => {
            Ok(())
        }
        result => result,
    }
}

/// Checks that this user can write in the directory `path`, or create it with its parents.
pub fn check_writable_dir(path: &Path) -> Result<(), StoreError> {
    let check = || -> io::Result<()> {
        let absolute = std::path::absolute(path)?;
        let is_missing =
            |dir: &Path| dir.symlink_metadata().is_err_and(|e| e.kind() == ErrorKind::NotFound);
        let nearest = absolute.ancestors().find(|dir| !is_missing(dir)).unwrap_or(path);
        Ok(rustix::fs::access(nearest.join("."), Access::WRITE_OK | Access::EXEC_OK)?)
    };
    check().map_err(StoreError::io(if path.is_dir() { "write to" } else { "create" }, path))
}

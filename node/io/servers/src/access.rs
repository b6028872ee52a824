//! The owner, group and mode that new files and folders get.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};

use cairn_core::files::Ownership;

/// The end of a message about files that are, or would be, exposed.
pub(crate) const REMEDY: &str = "the agent cannot keep the owner; run `chown USER:GROUP` and `chmod g+r,o=` on \
    each such file, with the server's user and a group of both the server and the agent";

/// The permissions of a new file, and of the folders that are created for it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Access {
    pub(crate) file_mode: u32,
    pub(crate) folder_mode: u32,
    pub(crate) user: Option<u32>,
    pub(crate) group: Option<u32>,
    /// The owner and group that an adopted file keeps, in place of those above.
    pub(crate) adopted: Option<(u32, u32)>,
    pub(crate) has_secret: bool,
}

impl Access {
    pub(crate) const PRIVATE: Access = Access {
        file_mode: 0o600,
        folder_mode: 0o700,
        user: None,
        group: None,
        adopted: None,
        has_secret: false,
    };
    pub(crate) const READ_ONLY: Access =
        Access { file_mode: 0o444, folder_mode: 0o755, ..Access::PRIVATE };

    pub(crate) fn apply(&self, file: &File) -> io::Result<()> {
        let Some((user, group)) = self.adopted else { return self.set(file, self.file_mode) };
        if self.has_secret && (user, group) == (0, 0) {
            tracing::warn!(
                "only root can read a file with a secret; if the server is not root, give it the directory"
            );
        }
        let mode = self.keep(file, Ownership { mode: self.file_mode, user, group })?;
        file.set_permissions(Permissions::from_mode(mode))
    }

    pub(crate) fn is_adopted_private(&self) -> bool {
        self.adopted.is_some() && self.file_mode & 0o004 == 0
    }

    /// Returns whether [`Access::apply`] would expose an adopted file. Only a trial on an empty `file` shows which
    /// owners the system permits.
    pub(crate) fn would_expose(&self, file: &File) -> io::Result<bool> {
        let Some((user, group)) = self.adopted else { return Ok(false) };
        let wanted = Ownership { mode: self.file_mode, user, group };
        let now = self.assign(file, wanted)?;
        Ok(wanted.is_exposed_by(now.mode, now.group, self.has_secret))
    }

    /// Returns the mode that [`Access::apply`] has left on a file whose permissions are `now`.
    pub(crate) fn expected_mode(&self, now: Option<Ownership>) -> u32 {
        match self.adopted.zip(now) {
            Some(((user, group), now))
                if (user, group) != (now.user, now.group)
                    && now.user == rustix::process::geteuid().as_raw() =>
            {
                let wanted = Ownership { mode: self.file_mode, user, group };
                wanted.mode_under(now.user, now.group, is_member(user, now.group))
            }
            _ => self.file_mode,
        }
    }

    pub(crate) fn apply_to_folder(&self, folder: &File) -> io::Result<()> {
        self.set(folder, self.folder_mode)
    }

    fn set(&self, file: &File, mode: u32) -> io::Result<()> {
        // Only a member of the group may assign it. The server can read a world-readable file regardless.
        if self.group.is_some()
            && let Err(error) = fchown(file, self.user, self.group)
            && mode & 0o004 == 0
            && Some(file.metadata()?.gid()) != self.group
        {
            tracing::warn!(%error, self.group, "cannot give a private file its directory's group");
        }
        file.set_permissions(Permissions::from_mode(mode))
    }

    /// Gives a file as much of `wanted` as the agent may. Returns its owners, and a mode with which the server can
    /// read it.
    fn assign(&self, file: &File, wanted: Ownership) -> io::Result<Ownership> {
        if fchown(file, Some(wanted.user), Some(wanted.group)).is_ok() {
            return Ok(wanted);
        }
        if let Err(error) =
            fchown(file, None, Some(wanted.group)).or_else(|_| fchown(file, None, self.group))
        {
            tracing::debug!(%error, "the file keeps the agent's group");
        }
        let (user, group) = file.metadata().map(|found| (found.uid(), found.gid()))?;
        Ok(Ownership {
            mode: wanted.mode_under(user, group, is_member(wanted.user, group)),
            user,
            group,
        })
    }

    /// Like [`Access::assign`], but returns only the mode, and never exposes a secret.
    fn keep(&self, file: &File, wanted: Ownership) -> io::Result<u32> {
        let now = self.assign(file, wanted)?;
        if self.has_secret && wanted.gains_readers(now.mode, now.group) {
            let reason = format!("its secret would gain readers: {REMEDY}");
            return Err(io::Error::new(ErrorKind::PermissionDenied, reason));
        }
        if now != wanted {
            let [former, now] =
                [wanted, now].map(|one| format!("{}:{} {:04o}", one.user, one.group, one.mode));
            tracing::warn!(
                former,
                now,
                "cannot keep the ownership of a file; it stays readable for the server"
            );
        }
        Ok(now.mode)
    }
}

/// Returns whether a user is in a group. One that `/etc/passwd` lacks, as in a container, is presumed to be in any
/// group but the agent's own.
fn is_member(user: u32, group: u32) -> bool {
    let [passwd, groups] =
        ["/etc/passwd", "/etc/group"].map(|path| fs::read_to_string(path).unwrap_or_default());
    let Some(account) = find_entry(&passwd, user) else {
        return group != rustix::process::getegid().as_raw();
    };
    let members = find_entry(&groups, group).map_or("", |entry| entry[3]);
    account[3] == group.to_string() || members.split(',').any(|name| name == account[0])
}

/// Returns the first four fields of the line with this id.
fn find_entry(table: &str, id: u32) -> Option<[&str; 4]> {
    let mut entries =
        table.lines().filter_map(|line| Vec::from_iter(line.split(':')).first_chunk().copied());
    entries.find(|entry: &[&str; 4]| entry[2].parse() == Ok(id))
}

//! The owner, group and mode that new files and folders get.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};

use cairn_core::files::Ownership;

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

    /// Gives a file as much of `wanted` as the agent may. Returns a mode with which the server can read it.
    fn keep(&self, file: &File, wanted: Ownership) -> io::Result<u32> {
        let Err(error) = fchown(file, Some(wanted.user), Some(wanted.group)) else {
            return Ok(wanted.mode);
        };
        if let Err(error) =
            fchown(file, None, Some(wanted.group)).or_else(|_| fchown(file, None, self.group))
        {
            tracing::debug!(%error, "the file keeps the agent's group");
        }
        let (user, group) = file.metadata().map(|found| (found.uid(), found.gid()))?;
        if (user, group) == (wanted.user, wanted.group) {
            return Ok(wanted.mode);
        }
        let mode = wanted.mode_under(user, group, is_member(wanted.user, group));
        let former = format!("{}:{} {:04o}", wanted.user, wanted.group, wanted.mode);
        if self.has_secret && wanted.gains_readers(mode, group) {
            let reason = format!(
                "its secret would gain readers; run `chown {}:GROUP` and `chmod g+r` on it, with a group of \
                 both the server and the agent",
                wanted.user
            );
            return Err(io::Error::new(ErrorKind::PermissionDenied, reason));
        }
        let now = format!("{user}:{group} {mode:04o}");
        tracing::warn!(%error, former, now, "cannot keep the ownership of a file; it stays readable for the server");
        Ok(mode)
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

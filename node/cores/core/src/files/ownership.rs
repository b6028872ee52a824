//! The permissions of a file that the server had before Cairn managed it.

use serde::{Deserialize, Serialize};

const READ: u32 = 0o4;
const READ_EXECUTE: u32 = 0o5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ownership {
    /// The permission bits, without setuid and setgid.
    pub mode: u32,
    pub user: u32,
    pub group: u32,
}

impl Ownership {
    /// Returns the permissions that an adopted file keeps, given the `mode` setting. The server may have read
    /// it as one of the others, so a file that loses their access gets the `directory`'s owner and group, unless they are root.
    #[must_use]
    pub fn kept(self, setting: Option<u32>, has_secret: bool, directory: Ownership) -> Ownership {
        let mode = setting.unwrap_or(self.mode) & if has_secret { 0o770 } else { 0o777 };
        if self.mode & READ == 0 || mode & READ != 0 {
            return Ownership { mode, ..self };
        }
        let group_bits = if setting.is_none() { (self.mode & READ_EXECUTE) << 3 } else { 0 };
        let unless_root = |id, own| if id == 0 { own } else { id };
        Ownership {
            mode: mode | group_bits,
            user: unless_root(directory.user, self.user),
            group: unless_root(directory.group, self.group),
        }
    }

    /// Returns a mode with which the former owner and group can still read the file, although it belongs to
    /// `user` and `group`. `is_member` says whether the former owner is in `group`.
    #[must_use]
    pub fn mode_under(self, user: u32, group: u32, is_member: bool) -> u32 {
        let [owner, mut members, mut others] = [6, 3, 0].map(|shift| self.mode >> shift & 0o7);
        if group != self.group {
            if is_member { members |= others } else { others |= members & READ_EXECUTE }
        }
        if user != self.user && self.user != 0 {
            if is_member { members |= owner } else { others |= owner & READ_EXECUTE }
        }
        owner << 6 | members << 3 | others
    }

    /// Returns whether `mode` and `group` let anyone read who could not before, apart from the new owner.
    #[must_use]
    pub fn gains_readers(self, mode: u32, group: u32) -> bool {
        let before = if group == self.group { self.mode } else { self.mode & !0o070 };
        self.mode & READ == 0 && mode & !before & 0o044 != 0
    }

    /// Returns whether `mode` and `group` expose a file: one with a secret to any new reader, and another to everyone.
    #[must_use]
    pub fn is_exposed_by(self, mode: u32, group: u32, has_secret: bool) -> bool {
        self.gains_readers(mode, group) && (has_secret || mode & READ != 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIRECTORY: Ownership = Ownership { mode: 0o770, user: 1, group: 1 };

    fn file(mode: u32) -> Ownership {
        Ownership { mode, user: 2, group: 2 }
    }

    #[test]
    fn a_file_keeps_its_permissions_unless_that_would_lock_out_the_server() {
        let directory = |mode| Ownership { mode, ..DIRECTORY };
        for (mode, setting, has_secret, expected) in [
            (0o755, None, false, file(0o755)),
            (0o600, None, true, file(0o600)),
            (0o600, Some(0o664), false, file(0o664)),
            (0o644, None, true, directory(0o640)),
            (0o705, None, true, directory(0o750)),
            (0o644, Some(0o600), false, directory(0o600)),
        ] {
            assert_eq!(file(mode).kept(setting, has_secret, DIRECTORY), expected, "{mode:o}");
        }
        let etc = Ownership { mode: 0o755, user: 0, group: 0 };
        assert_eq!(file(0o644).kept(None, true, etc), file(0o640));
    }

    #[test]
    fn the_former_owner_can_read_a_file_that_belongs_to_the_agent() {
        for (mode, group, is_member, expected, gains_readers) in [
            (0o640, 2, true, 0o660, false),
            (0o600, 2, true, 0o660, true),
            (0o755, 3, false, 0o755, false),
            (0o640, 1, true, 0o660, true),
            (0o750, 3, false, 0o755, true),
        ] {
            let actual = file(mode).mode_under(3, group, is_member);
            assert_eq!(actual, expected, "{mode:o}");
            assert_eq!(file(mode).gains_readers(actual, group), gains_readers, "{mode:o}");
        }
    }

    #[test]
    fn a_shared_group_exposes_only_a_secret() {
        for (before, after, expected) in
            [(0o600, 0o660, [false, true]), (0o600, 0o604, [true; 2]), (0o644, 0o644, [false; 2])]
        {
            let actual = [false, true].map(|secret| file(before).is_exposed_by(after, 2, secret));
            assert_eq!(actual, expected, "{before:o} to {after:o}");
        }
    }
}

//! The file descriptor budget. Each listener gets a share of the process's limit, and the rest is reserved
//! for the files and sockets that the agent opens itself.

use rustix::process::{Resource, getrlimit, setrlimit};

/// Listeners and links that take a share each, and one share that nobody takes.
const SHARES: u64 = 6;
/// macOS reports no hard limit, yet may refuse more than this. Its default is 256.
const MACOS_OPEN_MAX: u64 = 10_240;

/// Raises the limit as far as this user may. The usual one of 1,024 is for programs that use `select`.
pub fn raise_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    let ceiling = if cfg!(target_os = "macos") { MACOS_OPEN_MAX } else { u64::MAX };
    let wanted = limit.maximum.unwrap_or(u64::MAX).min(ceiling);
    if limit.current.is_some_and(|current| current < wanted) {
        limit.current = Some(wanted);
        // What is refused leaves the limit as it was, and the shares smaller.
        let _ = setrlimit(Resource::Nofile, limit);
    }
}

/// How many of the connections that somebody would like to have there is room for.
pub fn share(wanted: usize) -> usize {
    let limit = getrlimit(Resource::Nofile).current;
    let share = limit.map_or(wanted, |limit| usize::try_from(limit / SHARES).unwrap_or(wanted));
    wanted.min(share)
}

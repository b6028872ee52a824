//! The file descriptor budget. Each listener gets a share of the process's limit, and the rest is reserved
//! for the files and sockets that the agent opens itself.

use rustix::process::{Resource, getrlimit, setrlimit};

/// Number of shares: one for each listener and link pool, plus one in reserve.
const SHARES: u64 = 6;
/// macOS reports no hard limit, yet may refuse more than this. Its default is 256.
const MACOS_OPEN_MAX: u64 = 10_240;

/// Raises the soft limit to the hard limit. The usual 1,024 exists only for programs that use `select`.
pub fn raise_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    let ceiling = if cfg!(target_os = "macos") { MACOS_OPEN_MAX } else { u64::MAX };
    let target = limit.maximum.unwrap_or(u64::MAX).min(ceiling);
    if limit.current.is_some_and(|current| current < target) {
        limit.current = Some(target);
        // On failure the old limit stays, and the shares are smaller.
        let _ = setrlimit(Resource::Nofile, limit);
    }
}

/// Caps a connection limit at one share of the descriptor budget.
pub fn share(requested: usize) -> usize {
    let limit = getrlimit(Resource::Nofile).current;
    let share =
        limit.map_or(requested, |limit| usize::try_from(limit / SHARES).unwrap_or(requested));
    requested.min(share)
}

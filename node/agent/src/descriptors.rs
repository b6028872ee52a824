//! The file descriptor budget. Each listener gets a share of the process's limit, and the rest is reserved
//! for the files and sockets that the agent opens itself.

use rustix::process::{Resource, getrlimit, setrlimit};

/// Listeners and links that take a share each, and one share that nobody takes.
const SHARES: u64 = 6;

/// Raises the limit as far as this user may. The usual one of 1,024 is for programs that use `select`.
pub fn raise_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum {
        limit.current = limit.maximum;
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

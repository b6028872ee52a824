//! The harness for plain `#[test]` functions. Every failure panics at the caller's line.

mod cli;
mod http;
mod poll;
mod process;

use std::sync::LazyLock;

use anyhow::Result;
use tokio::runtime::{Builder, Runtime};

use crate::output::or_panic;

pub use cli::{Blocking, Cli};
pub use poll::until;
pub use process::Process;

/// Keeps reading the output of servers between calls.
static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("start a runtime")
});

/// Runs `future` on a new thread, because the caller's may belong to another runtime.
#[track_caller]
fn block_on<T: Send>(future: impl Future<Output = Result<T>> + Send) -> T {
    let joined = std::thread::scope(|scope| scope.spawn(|| RUNTIME.block_on(future)).join());
    or_panic(joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
}

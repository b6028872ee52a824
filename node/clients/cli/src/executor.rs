//! The async runtime that commands run on.

use cairn_types::failure::Failure;
use tokio::runtime::{Builder, Runtime};

/// Each worker costs an agent memory, and its event loop is one task anyway.
const AGENT_WORKERS_MAX: usize = 4;

/// Returns the runtime of an agent. `TOKIO_WORKER_THREADS` overrides its number of workers.
pub fn for_agent() -> Result<Runtime, Failure> {
    let mut builder = Builder::new_multi_thread();
    if std::env::var_os("TOKIO_WORKER_THREADS").is_none() {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        builder.worker_threads(cores.min(AGENT_WORKERS_MAX));
    }
    build(&mut builder)
}

pub fn runtime() -> Result<Runtime, Failure> {
    build(&mut Builder::new_multi_thread())
}

/// Returns a runtime without worker threads, which starts sooner and hands no response between threads.
pub fn single_threaded() -> Result<Runtime, Failure> {
    build(&mut Builder::new_current_thread())
}

fn build(builder: &mut Builder) -> Result<Runtime, Failure> {
    builder
        .enable_all()
        .build()
        .map_err(|error| Failure::internal(format!("cannot start the runtime: {error}")))
}

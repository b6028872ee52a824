//! The async runtime that commands run on.

use cairn_types::failure::Failure;
use tokio::runtime::{Builder, Runtime};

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

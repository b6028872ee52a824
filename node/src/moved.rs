//! Modules that have moved, re-exported at their former paths.

pub use cairn_agent::{controller, descriptors, link, telemetry};
pub use cairn_coordinator as coordinator;
pub use cairn_runtime::{live, stage};
pub use cairn_sources as sources;
pub use cairn_store as store;
pub use cairn_trust::{
    directory as trust, identity, kill, timer_checkpoint as handled, tls as secure, token,
};
pub use cairn_types::{duration, exit, failure, size, suggest, text};

pub mod agent {
    pub use cairn_agent::agent::*;
    pub use cairn_runtime::stage::Compile;
    pub use cairn_types::status::*;
}
pub mod api {
    pub use cairn_api::*;
    pub use cairn_runtime::live::input_value as value;
    pub use cairn_types::{host, number, problem, query};
}
pub use crate::serving::{node, service, settings as config};
pub use cairn_authoring::{compile, diagnostics, github, sarif};
pub use cairn_client as client;
pub use cairn_console as console;
pub use cairn_lsp as lsp;

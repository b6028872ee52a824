//! Agent processes with OpenTelemetry settings.

use std::path::Path;

use cairn_harness::blocking::Cli;
use cairn_harness::files;
use cairn_harness::http::Request;
use tempfile::TempDir;

use crate::cairn;
use crate::servers::launch::{self, Server};

/// Returns the CLI in `home`, without inherited `OTEL_*` variables.
pub(super) fn isolated(home: &Path) -> Cli {
    cairn().dir(home).env_clear()
}

/// Creates a directory that holds a new trust directory, `keys`.
pub(super) fn home() -> TempDir {
    let home = tempfile::tempdir().unwrap();
    isolated(home.path()).ok("keys new keys");
    home
}

/// Starts an agent for `hunt/prod`. The names in `otel` lack the prefix `OTEL_`.
pub(super) fn start_agent(home: &Path, name: &str, flags: &str, otel: &[(&str, &str)]) -> Server {
    // A file, unlike a pipe, holds each line as soon as the agent has logged it.
    let log = home.join(format!("{name}.log"));
    files::write(&log, "");
    let mut cli = isolated(home).log(log).env("OTEL_BSP_SCHEDULE_DELAY", "20");
    for (name, value) in otel {
        cli = cli.env(format!("OTEL_{name}"), value);
    }
    let agent =
        launch::agent(home, &cli).args("--gossip 127.0.0.1:0 --channel hunt/prod --log info");
    Server::agent(home, &agent.args(&["--name", name, "--state", name]).args(flags))
}

/// Returns a request that publishes an event, which records a `publish` span.
pub(super) fn event(agent: &Server) -> Request {
    agent.request("POST /v1/events").body(r#"{"topic":"t","payload":1}"#)
}

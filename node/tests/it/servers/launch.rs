//! Starts `cairn agent` and `cairn dev` with their files in a test's directory.

use std::path::Path;

use cairn_harness::blocking::{Cli, Process};
use cairn_harness::http::Request;
use serde_json::Value;

use crate::cairn;

/// A server that is ready for requests. Dropping it kills the process.
pub(super) struct Server {
    pub(super) process: Process,
    /// The API of its first node.
    pub(super) api: String,
    /// The CLI with that address and the cluster's keys.
    pub(super) cli: Cli,
}

impl Server {
    /// Starts a command that [`agent`] or [`solo`] returned for `home`.
    #[track_caller]
    pub(super) fn agent(home: &Path, command: &Cli) -> Server {
        let process = command.serve("");
        let api = process.ready_file()["api"].as_str().unwrap().to_owned();
        Server { process, cli: cairn().agent(&api).keys(home.join("keys")), api }
    }

    #[track_caller]
    pub(super) fn dev(home: &Path, rules: impl AsRef<Path>, flags: &str) -> Server {
        let process = dev(home, rules).serve(flags);
        let ready = process.ready_file();
        let api = apis(&ready).remove(0);
        Server { process, cli: cairn().agent(&api).keys(ready["keys"].as_str().unwrap()), api }
    }

    pub(super) fn request(&self, line: &str) -> Request {
        Request::new(&self.api, line)
    }
}

/// Adds `agent`, an API address, a ready file and `home/keys` to `program`. Creates missing keys.
pub(super) fn agent(home: &Path, program: &Cli) -> Cli {
    if !home.join("keys").exists() {
        cairn().dir(home).ok("keys new keys");
    }
    let agent = program.args("agent --api 127.0.0.1:0 --trust").arg(home.join("keys"));
    agent.arg("--ready-file").arg(home.join("ready.json"))
}

/// The command for an agent named `solo`, with an embedded coordinator and `home/state`.
pub(super) fn solo(home: &Path, channel: &str) -> Cli {
    let flags = format!("--embedded --gossip 127.0.0.1:0 --name solo --channel {channel} --state");
    agent(home, &cairn()).args(&flags).arg(home.join("state"))
}

/// The command for `cairn dev`, with its temporary files in `home/tmp`.
pub(super) fn dev(home: &Path, rules: impl AsRef<Path>) -> Cli {
    std::fs::create_dir_all(home.join("tmp")).unwrap();
    let dev = cairn().dir(home).env("TMPDIR", home.join("tmp")).arg("dev").arg(rules.as_ref());
    dev.arg("--ready-file").arg(home.join("ready.json"))
}

/// The API addresses in a ready file of `cairn dev`.
pub(super) fn apis(ready: &Value) -> Vec<String> {
    let nodes = ready["nodes"].as_array().unwrap();
    nodes.iter().map(|node| node["api"].as_str().unwrap().to_owned()).collect()
}

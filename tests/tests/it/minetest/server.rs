//! One Minetest server, set up as the example's README describes.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use cairn_harness::{Cli, Process, files};
use cairn_tests::check::items;
use serde_json::Value;

use crate::namespace::Namespace;

pub(super) const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/minetest");
const SECRETS: &str = "[password]\nvalue = \"sesame\"\nfiles = [\"config/minetest.conf\"]\n";

pub(super) struct Server {
    pub(super) world: PathBuf,
    pub(super) start_count: u32,
    serve: Cli,
    process: Option<Process>,
}

impl Server {
    /// Copies the example to `host`, for the agent with the directory `state`.
    pub(super) fn install(
        namespace: &Namespace,
        host: &Path,
        state: &Path,
        port: usize,
    ) -> Result<Server> {
        let world = host.join("world");
        files::copy(EXAMPLE, host);
        files::copy(host.join("mod"), world.join("worldmods/cairn"));
        files::write(world.join("worldmods/digger/mod.conf"), "name = digger\n");
        files::write(world.join("worldmods/digger/init.lua"), include_str!("digger.lua"));
        files::write(host.join("secrets.toml"), SECRETS);
        fs::set_permissions(host.join("secrets.toml"), fs::Permissions::from_mode(0o600))?;
        replace(&host.join("instances.toml"), "30000", &port.to_string())?;
        replace(&host.join("instances.toml"), "../state", &state.to_string_lossy())?;

        files::copy(Path::new(EXAMPLE).join("../../sdk/c/include"), host.join("sdk/include"));
        fs::create_dir(host.join("sdk/lib"))?;
        let library = cairn_harness::artifacts::c_library("so")?;
        symlink(library, host.join("sdk/lib/libcairn.so"))?;

        let minetest = std::env::var_os("CAIRN_MINETEST")
            .context("CAIRN_MINETEST is not set: `cargo xtask tools` prints its value")?;
        let serve = namespace.enter().arg(host.join("serve.sh")).log(world.join("server.log"));
        let serve = serve.env("CAIRN_MINETEST", minetest).env("HOME", host);
        Ok(Server { world, start_count: 0, serve, process: None })
    }

    /// Starts the server unless it is running.
    pub(super) fn supervise(&mut self) -> Result<()> {
        if let Some(process) = &mut self.process
            && process.try_wait()?.is_none()
        {
            return Ok(());
        }
        self.clear_report()?;
        self.process = Some(self.serve.spawn(&[&self.world])?);
        self.start_count += 1;
        Ok(())
    }

    /// Sends SIGKILL and waits for the exit.
    pub(super) fn kill(&mut self) {
        self.process = None;
    }

    /// The latest report of `digger.lua`.
    pub(super) fn report(&self) -> Result<Value> {
        self.read("report.json")
    }

    pub(super) fn clear_report(&self) -> Result<()> {
        Ok(fs::write(self.world.join("report.json"), "{}")?)
    }

    /// The scheduled instants of the saved bosses, in seconds and in order of arrival.
    pub(super) fn bosses(&self) -> Result<Vec<u64>> {
        let saved = self.read("bosses.json")?;
        let second = |boss: &Value| Some(boss["instant_ms"].as_f64()? as u64 / 1000);
        items(&saved["queue"]).iter().map(|boss| second(boss).context("no instant")).collect()
    }

    fn read(&self, file: &str) -> Result<Value> {
        let bytes = fs::read(self.world.join(file)).with_context(|| format!("read {file}"))?;
        Ok(serde_json::from_slice(&bytes)?)
    }
}

impl Drop for Server {
    /// The test runner shows this output only if the test has failed.
    fn drop(&mut self) {
        let log = fs::read_to_string(self.world.join("server.log")).unwrap_or_default();
        let lines: Vec<_> = log.lines().collect();
        let tail = lines[lines.len().saturating_sub(40)..].join("\n");
        eprintln!("--- {}:\n{tail}", self.world.display());
    }
}

/// Replaces text that the file must contain.
pub(super) fn replace(file: &Path, old: &str, new: &str) -> Result<()> {
    let text = fs::read_to_string(file)?;
    ensure!(text.contains(old), "{} no longer contains {old}", file.display());
    Ok(fs::write(file, text.replace(old, new))?)
}

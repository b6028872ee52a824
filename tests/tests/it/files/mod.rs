//! Plain files on real processes: `--files`, `--instances` and their commands.

mod adoption;
mod commands;
mod instances;
mod nginx;
mod probes;
mod recovery;
mod restarts;
mod secrets;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use crate::control::fixture::{Cluster, PROD, eventually};

const RULESET: &str = "ruleset \"hunt\" {\n  dialect = 1\n  context = \"hunt@1\"\n}\n";
const CANARY: &str = "--steps label=node-1,100% --bake 100ms --reason test";

/// The commands of [`Cluster::add_scripted`]. `$STEP` is `check` or `reload`.
const SCRIPT: &str = r#"echo "$STEP $(cat config/motd)" >> "$HOST.calls"
test ! -e "$HOST.$STEP" || . "$HOST.$STEP""#;

impl Cluster {
    /// Publishes a version of `hunt` that has only these files, in the block `config`. `server.cfg` is a template.
    async fn publish_config(&self, version: &str, files: &[(&str, &str)]) -> Result<()> {
        let folder = self.path(version);
        fs::create_dir_all(folder.join("config"))?;
        let has_template = files.iter().any(|(name, _)| *name == "server.cfg");
        let templates = if has_template { "templates = [\"server.cfg\"]" } else { "" };
        let block = format!("files \"config\" {{\n  from = \"config\"\n  {templates}\n}}\n");
        fs::write(folder.join("hunt.rules.hcl"), format!("{RULESET}{block}"))?;
        for (name, text) in files {
            fs::write(folder.join("config").join(name), text)?;
        }
        self.cli(0)?.ok(&format!("publish {version} --version {version}")).await.map(drop)
    }

    /// Publishes the versions 1.0.0, 2.0.0 and so on, each with one of these texts in the file `motd`.
    async fn publish_motds(&self, motds: &[&str]) -> Result<()> {
        for (major, motd) in (1..).zip(motds) {
            self.publish_config(&format!("{major}.0.0"), &[("motd", motd)]).await?;
        }
        Ok(())
    }

    /// A file or directory that belongs to an agent's host.
    fn host_path(&self, agent: usize, extension: &str) -> PathBuf {
        self.path(format!("host-{agent}.{extension}"))
    }

    fn current_link(&self, agent: usize) -> PathBuf {
        self.host_path(agent, "files").join(PROD).join("current")
    }

    fn motd(&self, agent: usize) -> Result<String> {
        Ok(fs::read_to_string(self.current_link(agent).join("config/motd"))?)
    }

    /// Adds an agent with `--files`, these two commands and a timeout.
    async fn add_with_files(
        &mut self,
        agent: usize,
        [check, reload]: [String; 2],
        timeout: &str,
    ) -> Result<()> {
        let settings = [
            format!("CAIRN_FILES={}", self.host_path(agent, "files").display()),
            format!("CAIRN_CHECK_FILES={check}"),
            format!("CAIRN_ON_ACTIVATE={reload}"),
            format!("CAIRN_COMMAND_TIMEOUT={timeout}"),
        ];
        self.add_agent(&[PROD], &settings.each_ref().map(String::as_str)).await
    }

    /// Adds an agent whose commands log their calls, and then do what [`Cluster::set_script`] has set.
    async fn add_scripted(&mut self, agent: usize, timeout: &str) -> Result<()> {
        let host = self.path(format!("host-{agent}"));
        let command = |step| format!("HOST='{}' STEP={step}\n{SCRIPT}", host.display());
        self.add_with_files(agent, ["check", "reload"].map(command), timeout).await
    }

    /// Adds an agent with instances of [`PROD`], each given as its name and further settings. An instance
    /// installs the block `config` into the directory of its name.
    async fn add_instances(&mut self, instances: &[(&str, &str)]) -> Result<()> {
        let table = |(name, settings): &(&str, &str)| {
            format!(
                "[instance.{name}]\nchannel = '{PROD}'\ndirectory = '{name}'\nblock = 'config'\n{settings}\n"
            )
        };
        let file = self.path("instances.toml");
        fs::write(&file, instances.iter().map(table).collect::<String>())?;
        self.add_agent(&[], &[&format!("CAIRN_INSTANCES={}", file.display())]).await
    }

    fn assert_file(&self, path: impl AsRef<Path>, expected: &str) -> Result<()> {
        let path = self.path(path);
        let found = fs::read_to_string(&path).ok();
        ensure!(found.as_deref() == Some(expected), "{path:?} has {found:?}, not {expected:?}");
        Ok(())
    }

    /// Restarts agent 1, and waits until its files are installed and any reload has ended.
    async fn restart_host(&mut self) -> Result<()> {
        self.agents[1].stop().await?;
        self.launch(1).await?;
        await_channel(self, "/progress", "active").await
    }

    fn set_script(&self, agent: usize, step: &str, set_script: &str) -> Result<()> {
        let draft = self.host_path(agent, "draft");
        fs::write(&draft, set_script)?;
        Ok(fs::rename(draft, self.host_path(agent, step))?)
    }

    /// The calls of an agent's commands since the last use of this function.
    fn take_calls(&self, agent: usize) -> Result<String> {
        let path = self.host_path(agent, "calls");
        let calls = if path.exists() { fs::read_to_string(&path)? } else { String::new() };
        fs::write(path, "")?;
        Ok(calls.trim_end().replace('\n', ", "))
    }

    fn assert_calls(&self, agent: usize, expected: &str) -> Result<()> {
        let calls = self.take_calls(agent)?;
        ensure!(calls == expected, "node-{agent} ran {calls:?}, not {expected:?}");
        Ok(())
    }

    /// Makes an agent's next reload wait in a child process, until that is killed or the test ends.
    fn hang_next_reload(&self, agent: usize) -> Result<()> {
        let script = r#"rm "$HOST.reload"
            (while test -e "$HOST.calls"; do sleep 0.1; done) & echo $! > "$HOST.child"; wait"#;
        self.set_script(agent, "reload", script)
    }

    /// Waits until a reload hangs, and returns the id of its child process.
    async fn await_hang(&self, agent: usize) -> Result<u32> {
        let path = self.host_path(agent, "child");
        let child = eventually(async || Ok(fs::read_to_string(&path)?.trim().parse()?)).await?;
        fs::remove_file(path)?;
        Ok(child)
    }
}

async fn await_exit(process: u32) -> Result<()> {
    eventually(async || {
        // A zombie has no command line.
        let line = fs::read(format!("/proc/{process}/cmdline")).unwrap_or_default();
        ensure!(line.is_empty(), "process {process} is still running");
        Ok(())
    })
    .await
}

/// Waits until a field of agent 1's channel status has a value.
async fn await_channel(cluster: &Cluster, pointer: &str, value: &str) -> Result<()> {
    eventually(async || {
        let channel = &cluster.status(1).await?["channels"][0];
        ensure!(channel.pointer(pointer).is_some_and(|found| found == value), "{channel}");
        Ok(())
    })
    .await
}

/// The regular files below `directory` that contain `text`.
fn files_containing(directory: &Path, text: &str) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let (path, kind) = (entry.path(), entry.file_type()?);
        if kind.is_dir() {
            found.extend(files_containing(&path, text)?);
        } else if kind.is_file() && String::from_utf8_lossy(&fs::read(&path)?).contains(text) {
            found.push(path);
        }
    }
    Ok(found)
}

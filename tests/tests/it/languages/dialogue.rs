//! A driver of the shared cases that answers one request at a time.

use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

use anyhow::{Context, Result, ensure};

use super::Project;

pub(super) struct Dialogue {
    child: Child,
    responses: Lines<BufReader<ChildStdout>>,
}

impl Dialogue {
    pub(super) fn start(project: &Project, driver: Command) -> Result<Dialogue> {
        Dialogue::start_in(Path::new(project.ready_field("/nodes/0/state")?), project, driver)
    }

    /// Like [`Dialogue::start`], with another state directory.
    pub(super) fn start_in(
        state: &Path,
        project: &Project,
        mut driver: Command,
    ) -> Result<Dialogue> {
        driver.arg(state).arg(project.ready_field("/channel")?);
        let mut child = driver.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let responses = BufReader::new(child.stdout.take().context("no output")?).lines();
        Ok(Dialogue { child, responses })
    }

    pub(super) fn send(&mut self, request: &str) -> Result<String> {
        writeln!(self.child.stdin.as_mut().context("no input")?, "{request}")?;
        Ok(self.responses.next().context("the driver has exited")??)
    }

    /// Closes the driver's input, and requires a successful exit.
    pub(super) fn finish(mut self) -> Result<()> {
        let status = self.child.wait()?;
        ensure!(status.success(), "the driver exited with {status}");
        Ok(())
    }
}

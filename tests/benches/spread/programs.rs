//! Programs that publish each line that they read, and print the number of each message that they get.

use std::io::Write as _;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result};
use cairn_harness::Cli;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::mpsc;

use crate::machine::Machine;
use crate::messages::{Messages, Publisher};

const GOSSIP_PORT: usize = 7_000;

/// Starts `count` nodes of a program that takes its own address and that of one which runs.
pub(crate) async fn start(program: &Path, count: usize) -> Result<(Machine, Messages)> {
    let mut machine = Machine::new()?;
    let (tell, arrived) = mpsc::unbounded_channel();
    let mut publisher = None;
    let address = |number: usize| format!("127.0.0.1:{}", GOSSIP_PORT + number);
    for number in 0..count {
        let command = machine.on_fleet().arg(program).args(&[address(number), address(0)]);
        let mut node = spawn(&command, &tell).await?;
        if publisher.is_none() {
            publisher = Some(self::publisher(&mut node)?);
        }
        machine.node(node.id().context("a node has ended")?);
        machine.keep(node);
    }
    let publisher = publisher.context("no nodes")?;
    Ok((machine, Messages { publisher, arrived, nodes: count }))
}

/// Starts one and waits for its first line; what numbers it prints are told from then on.
pub(crate) async fn spawn(command: &Cli, tell: &mpsc::UnboundedSender<usize>) -> Result<Child> {
    let mut command = Command::from(command.command(""));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::inherit());
    let mut child = command.kill_on_drop(true).spawn()?;
    let mut lines = BufReader::new(child.stdout.take().context("its output")?).lines();
    lines.next_line().await?.context("a program ended before it was ready")?;
    let tell = tell.clone();
    tokio::spawn(async move {
        while let Ok(Some(line)) = lines.next_line().await {
            if let Ok(number) = line.parse() {
                let _ = tell.send(number);
            }
        }
    });
    Ok(child)
}

/// The way in of such a program.
pub(crate) fn publisher(program: &mut Child) -> Result<Publisher> {
    Ok(Publisher::Program(program.stdin.take().context("its input")?))
}

/// Prints a line at once.
pub(crate) fn say(line: impl std::fmt::Display) -> Result<()> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}")?;
    Ok(out.flush()?)
}

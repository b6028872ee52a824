//! Programs that publish each line that they read, and print the number of each message that they get.

use std::io::Write as _;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result};
use cairn_harness::Cli;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::mpsc;

use super::machine::Machine;
use super::messages::{Messages, Publisher};

const GOSSIP_PORT: usize = 7_000;

/// Starts `count` nodes of a program whose arguments are its own address and a seed address.
pub(crate) async fn start(program: &Path, count: usize) -> Result<(Machine, Messages)> {
    let mut machine = Machine::new()?;
    let (sender, deliveries) = mpsc::unbounded_channel();
    let mut publisher = None;
    let address = |number: usize| format!("127.0.0.1:{}", GOSSIP_PORT + number);
    for number in 0..count {
        let command = machine.on_fleet().arg(program).args(&[address(number), address(0)]);
        let mut node = spawn(&command, &sender).await?;
        if publisher.is_none() {
            publisher = Some(self::publisher(&mut node)?);
        }
        machine.add_node(node.id().context("a node has ended")?);
        machine.keep(node);
    }
    let publisher = publisher.context("no nodes")?;
    Ok((machine, Messages { publisher, deliveries, nodes: count }))
}

/// Starts a program and waits for its first line. Then forwards each number that it prints to `sender`.
pub(crate) async fn spawn(command: &Cli, sender: &mpsc::UnboundedSender<usize>) -> Result<Child> {
    let mut command = Command::from(command.command(""));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::inherit());
    let mut child = command.kill_on_drop(true).spawn()?;
    let mut lines = BufReader::new(child.stdout.take().context("no stdout")?).lines();
    lines.next_line().await?.context("a program ended before it was ready")?;
    let sender = sender.clone();
    tokio::spawn(async move {
        while let Ok(Some(line)) = lines.next_line().await {
            if let Ok(number) = line.parse() {
                let _ = sender.send(number);
            }
        }
    });
    Ok(child)
}

/// Returns a publisher that writes to the program's standard input.
pub(crate) fn publisher(program: &mut Child) -> Result<Publisher> {
    Ok(Publisher::Program(program.stdin.take().context("no stdin")?))
}

pub(crate) fn print_line(line: impl std::fmt::Display) -> Result<()> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}")?;
    Ok(out.flush()?)
}

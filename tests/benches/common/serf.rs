//! Serf agents, driven through serf's client protocol: msgpack over TCP.
//!
//! Client traffic must stay off the fleet's measured loopback, so one process on the auxiliary host listens
//! to all agents. It is this binary, started with [`LISTENER`] as its first argument.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context, Result};
use cairn_harness::Cli;
use tokio::io::{AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use super::machine::Machine;
use super::messages::Messages;
use super::programs;

/// The argument that selects listener mode.
pub(crate) const LISTENER: &str = "serf-listener";
/// Serf limits an event and its name to 9 KiB, so longer messages are split.
const PART_BYTES: usize = 8 * 1024;
const SETTINGS: &str = r#"{ "user_event_size_limit": 9216 }"#;
const GOSSIP_PORT: usize = 7_000;
const CLIENT_PORT: usize = 8_000;

/// Returns the command of agent `number`, which joins the first agent with `join_flag`.
pub(crate) fn agent(machine: &Machine, program: &Path, number: usize, join_flag: &str) -> Cli {
    let command = machine
        .on_fleet()
        .arg(program)
        .args(&["agent", "-log-level=err", &format!("-node=node-{number}")])
        .arg(format!("-bind=127.0.0.1:{}", GOSSIP_PORT + number))
        .arg(format!("-rpc-addr={}", client_address(machine, number)));
    if number == 0 { command } else { command.arg(format!("{join_flag}=127.0.0.1:{GOSSIP_PORT}")) }
}

pub(crate) fn client_address(machine: &Machine, number: usize) -> String {
    format!("{}:{}", machine.addresses()[0], CLIENT_PORT + number)
}

/// Starts `count` agents with serf's LAN defaults.
pub(crate) async fn start(program: &Path, count: usize) -> Result<(Machine, Messages)> {
    let mut machine = Machine::new()?;
    let settings = machine.directory().join("settings.json");
    std::fs::write(&settings, SETTINGS)?;
    let mut clients = Vec::new();
    for number in 0..count {
        let command = agent(&machine, program, number, "-join");
        let mut node = command.arg("-config-file").spawn(&[&settings])?;
        node.until(&["agent running"]).await?;
        machine.add_node(node.id());
        machine.keep(node);
        clients.push(client_address(&machine, number));
    }
    let listener =
        machine.on_auxiliary().arg(std::env::current_exe()?).arg(LISTENER).args(&clients);
    let (sender, deliveries) = mpsc::unbounded_channel();
    let mut listener = programs::spawn(&listener, &sender).await?;
    let publisher = programs::publisher(&mut listener)?;
    machine.keep(listener);
    Ok((machine, Messages { publisher, deliveries, nodes: count }))
}

/// Publishes each line of standard input at the first agent, and prints a message's number once for every
/// agent that has received all its parts.
pub(crate) async fn listen(clients: &[String]) -> Result<()> {
    let (sender, mut receiver) = mpsc::unbounded_channel();
    let mut connections = Vec::new();
    for client in clients {
        let mut stream = TcpStream::connect(client.parse::<SocketAddr>()?).await?;
        stream.set_nodelay(true)?;
        stream.write_all(&request("handshake", &[("Version", Value::Number(1))])?).await?;
        let (read, mut write) = stream.into_split();
        write.write_all(&request("stream", &[("Type", Value::Text(b"user:bench"))])?).await?;
        let sender = sender.clone();
        let mut parts = BTreeMap::<usize, usize>::new();
        tokio::spawn(super::messages::listen(BufReader::new(read), move |number| {
            let received = parts.entry(number).or_default();
            *received += 1;
            Ok(sender.send((number, *received))?)
        }));
        connections.push(write);
    }
    let publisher = connections.first_mut().context("no agents")?;
    programs::print_line("ready")?;
    let (read, mut lines) = mpsc::unbounded_channel();
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            let _ = read.send(line);
        }
    });
    let mut parts_count = 1;
    loop {
        tokio::select! {
            line = lines.recv() => {
                let Some(line) = line else { return Ok(()) };
                // Every part repeats the message's prefix.
                let (prefix, rest) = line.split_at_checked(15).context("a message")?;
                let parts: Vec<_> = rest.as_bytes().chunks(PART_BYTES).collect();
                parts_count = parts.len();
                for part in parts {
                    let payload = [prefix.as_bytes(), part].concat();
                    let name = ("Name", Value::Text(b"bench"));
                    let event = [name, ("Payload", Value::Text(&payload)), ("Coalesce", Value::False)];
                    publisher.write_all(&request("event", &event)?).await?;
                }
            }
            Some((number, received)) = receiver.recv() => {
                if received == parts_count {
                    programs::print_line(number)?;
                }
            }
        }
    }
}

enum Value<'a> {
    Text(&'a [u8]),
    Number(u8),
    False,
}

/// Encodes an RPC header and body. Responses are not matched to requests, so the sequence number is constant.
fn request(command: &str, body: &[(&str, Value<'_>)]) -> Result<Vec<u8>> {
    let header = [("Command", Value::Text(command.as_bytes())), ("Seq", Value::Number(1))];
    let mut bytes = Vec::new();
    for map in [&header[..], body] {
        // The msgpack types used: fixmap, str 16, positive fixint and false.
        bytes.push(0x80 | u8::try_from(map.len())?);
        for (name, value) in map {
            text(&mut bytes, name.as_bytes())?;
            match value {
                Value::Text(value) => text(&mut bytes, value)?,
                Value::Number(value) => bytes.push(*value),
                Value::False => bytes.push(0xc2),
            }
        }
    }
    Ok(bytes)
}

fn text(bytes: &mut Vec<u8>, text: &[u8]) -> Result<()> {
    bytes.push(0xda);
    bytes.extend(u16::try_from(text.len())?.to_be_bytes());
    bytes.extend(text);
    Ok(())
}

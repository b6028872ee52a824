//! Messages from one node to a listener on every node, for any node implementation.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use cairn_harness::http::Connection;
use rand::distr::{Alphanumeric, SampleString as _};
use rand::rngs::StdRng;
use serde_json::json;
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::ChildStdin;
use tokio::sync::mpsc;

/// Every message starts with this prefix and a number of [`DIGITS`] digits.
const PREFIX: &[u8] = b"round-";
const DIGITS: usize = 8;
/// A message that has not reached every node by this timeout counts as lost.
const TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) enum Publisher {
    /// A Cairn agent.
    Agent(Connection),
    /// A program that publishes each line that it reads.
    Program(ChildStdin),
}

/// A fleet's publisher, and the deliveries from all its nodes.
pub(crate) struct Messages {
    pub(crate) publisher: Publisher,
    /// The number of each message, once from every node.
    pub(crate) deliveries: mpsc::UnboundedReceiver<usize>,
    pub(crate) nodes: usize,
}

impl Messages {
    /// Publishes message `number` and waits for it at every node; `None` when it is lost.
    ///
    /// The message is random alphanumeric text, so compression gains little.
    pub(crate) async fn broadcast(
        &mut self,
        number: usize,
        bytes: usize,
        rng: &mut StdRng,
    ) -> Result<Option<Duration>> {
        let rest = bytes - PREFIX.len() - DIGITS - 1;
        let message = format!("round-{number:08}-{}", Alphanumeric.sample_string(rng, rest));
        let started = Instant::now();
        let (arrived, nodes) = (&mut self.deliveries, self.nodes);
        let everywhere = async {
            for _ in 0..nodes {
                while arrived.recv().await.context("a listener ended")? != number {}
            }
            Ok::<_, anyhow::Error>(started.elapsed())
        };
        let published = self.publisher.publish(message);
        let both = async { tokio::try_join!(published, everywhere) };
        match tokio::time::timeout(TIMEOUT, both).await {
            Ok(both) => Ok(Some(both?.1)),
            Err(_) => Ok(None),
        }
    }
}

impl Publisher {
    async fn publish(&mut self, message: String) -> Result<()> {
        match self {
            Publisher::Agent(connection) => {
                let body = json!({ "topic": "bench", "payload": message }).to_string();
                connection.send("POST", "/v1/events", &[], body).await?.ok()?;
            }
            Publisher::Program(input) => input.write_all(format!("{message}\n").as_bytes()).await?,
        }
        Ok(())
    }
}

/// Scans a byte stream for messages, and calls `on_message` with each message's number.
pub(crate) async fn listen(
    mut stream: impl AsyncBufRead + Unpin,
    mut on_message: impl FnMut(usize) -> Result<()>,
) -> Result<()> {
    let mut read = Vec::new();
    loop {
        read.clear();
        if stream.read_until(b'-', &mut read).await? == 0 {
            return Ok(());
        }
        if read.ends_with(PREFIX) {
            let mut digits = [0; DIGITS];
            stream.read_exact(&mut digits).await?;
            on_message(std::str::from_utf8(&digits)?.parse()?)?;
        }
    }
}

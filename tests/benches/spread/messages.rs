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

/// Every message begins with this and its number, in so many digits.
const MARK: &[u8] = b"round-";
const DIGITS: usize = 8;
/// What is not everywhere after so long counts as lost.
const PATIENCE: Duration = Duration::from_secs(15);

/// Where messages go in.
pub(crate) enum Publisher {
    /// An agent of Cairn.
    Agent(Connection),
    /// A program that publishes each line that it reads.
    Program(ChildStdin),
}

/// The way in, and the ways out of all nodes.
pub(crate) struct Messages {
    pub(crate) publisher: Publisher,
    /// The number of each message, once from every node.
    pub(crate) arrived: mpsc::UnboundedReceiver<usize>,
    pub(crate) nodes: usize,
}

impl Messages {
    /// Publishes message `number` and waits for it at every node; `None` when it is lost.
    ///
    /// The message is random letters and digits: a fleet that compresses gains little by it.
    pub(crate) async fn spread(
        &mut self,
        number: usize,
        bytes: usize,
        letters: &mut StdRng,
    ) -> Result<Option<Duration>> {
        let rest = bytes - MARK.len() - DIGITS - 1;
        let message = format!("round-{number:08}-{}", Alphanumeric.sample_string(letters, rest));
        let began = Instant::now();
        let (arrived, nodes) = (&mut self.arrived, self.nodes);
        let everywhere = async {
            for _ in 0..nodes {
                while arrived.recv().await.context("a listener ended")? != number {}
            }
            Ok::<_, anyhow::Error>(began.elapsed())
        };
        let published = self.publisher.publish(message);
        let both = async { tokio::try_join!(published, everywhere) };
        match tokio::time::timeout(PATIENCE, both).await {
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

/// Tells the number of each message in a stream of whatever else.
pub(crate) async fn listen(
    mut stream: impl AsyncBufRead + Unpin,
    mut tell: impl FnMut(usize) -> Result<()>,
) -> Result<()> {
    let mut read = Vec::new();
    loop {
        read.clear();
        if stream.read_until(b'-', &mut read).await? == 0 {
            return Ok(());
        }
        if read.ends_with(MARK) {
            let mut digits = [0; DIGITS];
            stream.read_exact(&mut digits).await?;
            tell(std::str::from_utf8(&digits)?.parse()?)?;
        }
    }
}

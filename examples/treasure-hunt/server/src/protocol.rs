//! The players' line protocol: each line is an action, and is answered by a line that begins with `=`. Lines
//! that begin with `*` are fleet-wide announcements.

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

/// Maximum length of a line from a player.
const LINE_BYTES_MAX: u64 = 256;
/// Maximum number of lines queued for a slow player, who is dropped if a reply does not fit.
const LINES_MAX: usize = 64;
/// Maximum number of inputs queued for the next frame. Reading pauses while the queue is full.
pub const INPUTS_MAX: usize = 4_096;

/// An input to the game loop.
#[derive(Debug)]
pub enum Input {
    /// A player connected; carries the sender for outgoing lines.
    Joined(u64, mpsc::Sender<String>),
    /// A player's action, as a trigger name.
    Action(u64, String),
    /// A player disconnected.
    Left(u64),
    /// A message for all players on all servers.
    Announcement(String),
}

/// Accepts player connections forever.
pub async fn accept(listener: TcpListener, inputs: mpsc::Sender<Input>) {
    for player in 1..u64::MAX {
        let Ok((stream, _)) = listener.accept().await else {
            // Out of file descriptors: wait for a player to leave.
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            continue;
        };
        let inputs = inputs.clone();
        tokio::spawn(async move {
            let (lines, outgoing) = mpsc::channel(LINES_MAX);
            let _ = inputs.send(Input::Joined(player, lines)).await;
            // An I/O error counts as a normal disconnect.
            let _ = serve(stream, player, &inputs, outgoing).await;
            let _ = inputs.send(Input::Left(player)).await;
        });
    }
}

async fn serve(
    stream: TcpStream,
    player: u64,
    inputs: &mpsc::Sender<Input>,
    mut outgoing: mpsc::Receiver<String>,
) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    let (read, mut write) = stream.into_split();
    // The writer ends when the game loop drops the player, or a write fails.
    tokio::spawn(async move {
        while let Some(mut line) = outgoing.recv().await {
            line.push('\n');
            if write.write_all(line.as_bytes()).await.is_err() {
                return;
            }
        }
    });
    let mut read = BufReader::new(read);
    loop {
        let mut line = String::new();
        (&mut read).take(LINE_BYTES_MAX).read_line(&mut line).await?;
        if !line.ends_with('\n') {
            return Ok(());
        }
        let _ = inputs.send(Input::Action(player, line.trim().to_owned())).await;
    }
}

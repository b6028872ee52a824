//! The players' line protocol: each line is an action, and is answered by a line that begins with `=`. Lines
//! that begin with `*` are fleet-wide announcements.

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

/// Longest line of a player.
const LINE_BYTES_MAX: u64 = 256;
/// Lines that wait for a player who reads slowly; then he is let go.
const LINES_MAX: usize = 64;
/// What waits for the next frame. More is read from nobody before there is room.
pub const HAPPENS_MAX: usize = 4_096;

/// What the world hears, in the order in which it happens.
#[derive(Debug)]
pub enum Happens {
    /// Somebody came, and gets lines there.
    Joined(u64, mpsc::Sender<String>),
    /// Somebody does something: the name of a trigger.
    Does(u64, String),
    /// Somebody went.
    Left(u64),
    /// Something that all players of all servers hear.
    News(String),
}

/// Lets players in, for ever.
pub async fn welcome(listener: TcpListener, happens: mpsc::Sender<Happens>) {
    for player in 1.. {
        let Ok((stream, _)) = listener.accept().await else {
            // Too many descriptors: some player will leave.
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            continue;
        };
        let happens = happens.clone();
        tokio::spawn(async move {
            let (lines, written) = mpsc::channel(LINES_MAX);
            let _ = happens.send(Happens::Joined(player, lines)).await;
            // Whatever ends a connection, the player is gone.
            let _ = serve(stream, player, &happens, written).await;
            let _ = happens.send(Happens::Left(player)).await;
        });
    }
}

async fn serve(
    stream: TcpStream,
    player: u64,
    happens: &mpsc::Sender<Happens>,
    mut written: mpsc::Receiver<String>,
) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    let (read, mut write) = stream.into_split();
    // Ends when the world lets the player go, or the player does not take what is written.
    tokio::spawn(async move {
        while let Some(mut line) = written.recv().await {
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
        let _ = happens.send(Happens::Does(player, line.trim().to_owned())).await;
    }
}

//! Reads frames from a connection. The length is checked before anything is allocated.

use std::time::Duration;

use cairn_gossip::Frame;
use cairn_gossip::frame::body_length;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::time::timeout;

use super::{LinkError, compression};

/// Maximum size of the buffer that a link keeps between frames. A large fleet's member list is much longer.
const IDLE_BYTES_MAX: usize = 1 << 10;

/// Reads one frame. Returns `None` for a frame kind from a later release.
///
/// The time limit starts at the frame's first byte, so a peer cannot hold resources by trickling data. `body`
/// is reused, so an idle link holds one small allocation.
pub(super) async fn next(
    stream: &mut (impl AsyncRead + Unpin),
    body: &mut Vec<u8>,
    limit: Duration,
) -> Result<Option<Frame>, LinkError> {
    let failed = |source: std::io::Error| match source.kind() {
        std::io::ErrorKind::UnexpectedEof => LinkError::Closed,
        _ => LinkError::Io { action: "read", source },
    };
    if body.capacity() > IDLE_BYTES_MAX {
        *body = Vec::new();
    }
    let mut field = [0; 4];
    stream.read_exact(&mut field[..1]).await.map_err(failed)?;
    let rest = async {
        stream.read_exact(&mut field[1..]).await.map_err(failed)?;
        let length = body_length(field)?;
        body.clear();
        body.resize(length, 0);
        stream.read_exact(body).await.map_err(failed)?;
        Ok(Frame::decode(compression::expand(body)?.as_mut().unwrap_or(body))?)
    };
    let timed_out = |_| LinkError::Timeout { action: "finish a frame", limit };
    timeout(limit, rest).await.map_err(timed_out)?
}

//! Reads frames from a connection. The length is checked before anything is allocated.

use std::time::Duration;

use cairn_gossip::Frame;
use cairn_gossip::frame::body_length;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::time::timeout;

use super::{LinkError, compression};

/// Waits for one frame; `None` for what only a later release understands. Once a frame has begun,
/// all of it has to come `within` a time: who sends a byte now and then holds nothing for long.
/// `body` is reused, so that a quiet link holds one small allocation.
pub(super) async fn next(
    stream: &mut (impl AsyncRead + Unpin),
    body: &mut Vec<u8>,
    within: Duration,
) -> Result<Option<Frame>, LinkError> {
    let failed = |source: std::io::Error| match source.kind() {
        std::io::ErrorKind::UnexpectedEof => LinkError::Closed,
        _ => LinkError::Io { what: "read", source },
    };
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
    let late = |_| LinkError::Timeout { what: "finish a frame", limit: within };
    timeout(within, rest).await.map_err(late)?
}

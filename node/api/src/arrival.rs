//! A long request body, read part by part. It may take any time as long as it progresses.

use std::time::Duration;

use axum::body::Body;
use axum::http::StatusCode;
use bytes::Bytes;
use cairn_types::problem::Problem;
use http_body_util::BodyExt as _;
use tokio::time::{Instant, timeout, timeout_at};

/// The longest pause, and the slowest average rate: a client that stalls must not keep others from publishing.
const PAUSE_MAX: Duration = Duration::from_secs(60);
const BYTES_PER_SECOND_MIN: u64 = 4 << 10;

/// How long a client may go on sending after its request was answered.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// See the [module](self).
pub(super) struct Arrival {
    body: Body,
    unread: Bytes,
    received_bytes: u64,
    limit_bytes: u64,
    /// The time spent waiting for the client.
    waited: Duration,
}

impl Arrival {
    pub(super) fn new(body: Body, limit_bytes: u64) -> Arrival {
        let (unread, waited) = (Bytes::new(), Duration::ZERO);
        Arrival { body, unread, received_bytes: 0, limit_bytes, waited }
    }

    /// The next byte, which stays unread; `None` at the end.
    ///
    /// # Errors
    /// 413 with the limit, 408 when the client stalls, 400 when the connection broke.
    pub(super) async fn peek(&mut self) -> Result<Option<u8>, Problem> {
        while self.unread.is_empty() {
            let earned = Duration::from_secs(self.received_bytes / BYTES_PER_SECOND_MIN);
            let patience = (PAUSE_MAX + earned).saturating_sub(self.waited).min(PAUSE_MAX);
            let started = Instant::now();
            let frame = timeout_at(started + patience, self.body.frame()).await;
            self.waited += started.elapsed();
            let Some(frame) = frame.map_err(|_| self.stalled())? else { return Ok(None) };
            let frame = frame.map_err(|error| {
                let detail = format!("the connection ended early: {error}");
                Problem::bad("broken-body", "incomplete request body", detail)
            })?;
            // Trailers have no meaning here.
            self.unread = frame.into_data().unwrap_or_default();
            self.received_bytes += self.unread.len() as u64;
            if self.received_bytes > self.limit_bytes {
                return Err(Problem::too_large("the body", None, self.limit_bytes));
            }
        }
        Ok(self.unread.first().copied())
    }

    /// The next `count` bytes, or fewer at the end.
    ///
    /// # Errors
    /// As [`Arrival::peek`].
    pub(super) async fn take(&mut self, count: usize) -> Result<Vec<u8>, Problem> {
        let mut bytes = Vec::new();
        while bytes.len() < count && self.peek().await?.is_some() {
            let length = self.unread.len().min(count - bytes.len());
            bytes.extend_from_slice(&self.unread.split_to(length));
        }
        Ok(bytes)
    }

    /// Discards the rest in the background. A client that is still sending would otherwise see a broken
    /// connection in place of the response.
    pub(super) fn drain(mut self) {
        tokio::spawn(timeout(DRAIN_TIMEOUT, async move {
            while let Some(Ok(_)) = self.body.frame().await {}
        }));
    }

    fn stalled(&self) -> Problem {
        Problem::of(StatusCode::REQUEST_TIMEOUT, "upload-slow", "bundle upload timed out")
            .detail(format!(
                "{} bytes arrived in {} s; an upload may pause for {} s, and must average \
                 {BYTES_PER_SECOND_MIN} bytes a second",
                self.received_bytes,
                self.waited.as_secs(),
                PAUSE_MAX.as_secs()
            ))
            .hint("check the connection, and publish again")
    }
}

#[cfg(test)]
mod tests {
    use futures::{StreamExt as _, stream};

    use super::*;

    /// So many parts at once, and then nothing.
    fn pausing(parts: usize) -> Body {
        let parts = stream::repeat(Bytes::from(vec![7; 8_192])).take(parts);
        Body::from_stream(parts.chain(stream::pending()).map(Ok::<_, std::io::Error>))
    }

    #[tokio::test]
    async fn a_body_ends_at_its_limit_or_when_it_has_used_its_time() {
        let mut arrival = Arrival::new(pausing(3), 20_000);
        assert_eq!(arrival.take(10_000).await.unwrap().len(), 10_000);
        let problem = arrival.take(10_000).await.unwrap_err();
        assert_eq!((problem.status, &*problem.detail), (413, "the body is more than 20000 bytes"));

        let mut arrival = Arrival::new(pausing(1), 20_000);
        arrival.waited = PAUSE_MAX + Duration::from_secs(2);
        assert_eq!(arrival.take(10_000).await.unwrap_err().status, 408);
    }
}

//! Incremental reader for large request bodies. There is no overall timeout while the upload makes progress.

use std::time::Duration;

use axum::body::Body;
use axum::http::StatusCode;
use bytes::Bytes;
use cairn_types::problem::Problem;
use http_body_util::BodyExt as _;
use tokio::time::{Instant, timeout, timeout_at};

/// Maximum stall and minimum average rate, so that a slow client cannot block other publishers.
const STALL_MAX: Duration = Duration::from_secs(60);
const BYTES_PER_SECOND_MIN: u64 = 4 << 10;

/// Timeout for draining the rest of the body after the response.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct UploadBody {
    body: Body,
    unread: Bytes,
    received_bytes: u64,
    limit_bytes: u64,
    /// The time spent waiting for the client.
    waited: Duration,
}

impl UploadBody {
    pub(super) fn new(body: Body, limit_bytes: u64) -> UploadBody {
        let (unread, waited) = (Bytes::new(), Duration::ZERO);
        UploadBody { body, unread, received_bytes: 0, limit_bytes, waited }
    }

    /// Returns the next byte without consuming it, or `None` at the end.
    ///
    /// # Errors
    /// 413 if the body exceeds the limit, 408 if the client stalls, 400 if the connection breaks.
    pub(super) async fn peek(&mut self) -> Result<Option<u8>, Problem> {
        while self.unread.is_empty() {
            let credit = Duration::from_secs(self.received_bytes / BYTES_PER_SECOND_MIN);
            let budget = (STALL_MAX + credit).saturating_sub(self.waited).min(STALL_MAX);
            let started = Instant::now();
            let frame = timeout_at(started + budget, self.body.frame()).await;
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

    /// Reads the next `count` bytes, or fewer at the end. Fails like [`UploadBody::peek`].
    pub(super) async fn take(&mut self, count: usize) -> Result<Vec<u8>, Problem> {
        let mut bytes = Vec::new();
        while bytes.len() < count && self.peek().await?.is_some() {
            let length = self.unread.len().min(count - bytes.len());
            bytes.extend_from_slice(&self.unread.split_to(length));
        }
        Ok(bytes)
    }

    /// Discards the rest in the background. A client that is still sending would otherwise see a connection
    /// reset instead of the response.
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
                STALL_MAX.as_secs()
            ))
            .hint("check the connection, and publish again")
    }
}

#[cfg(test)]
mod tests {
    use futures::{StreamExt as _, stream};

    use super::*;

    /// Returns a body that yields `parts` chunks and then stalls.
    fn stalling(parts: usize) -> Body {
        let parts = stream::repeat(Bytes::from(vec![7; 8_192])).take(parts);
        Body::from_stream(parts.chain(stream::pending()).map(Ok::<_, std::io::Error>))
    }

    #[tokio::test]
    async fn enforces_size_limit_and_time_budget() {
        let mut reader = UploadBody::new(stalling(3), 20_000);
        assert_eq!(reader.take(10_000).await.unwrap().len(), 10_000);
        let problem = reader.take(10_000).await.unwrap_err();
        assert_eq!((problem.status, &*problem.detail), (413, "the body is more than 20000 bytes"));

        let mut reader = UploadBody::new(stalling(1), 20_000);
        reader.waited = STALL_MAX + Duration::from_secs(2);
        assert_eq!(reader.take(10_000).await.unwrap_err().status, 408);
    }
}

//! Takes frames from a connection's read buffer.

use axum::http::StatusCode;
use bytes::{Buf as _, Bytes, BytesMut};
use cairn_sdk::socket::frame::{self, BadFrame, ClientFrame, HEADER_BYTES};
use cairn_types::body::BODY_BYTES_MAX;
use cairn_types::evaluate::REQUESTS_COUNT_MAX;
use cairn_types::problem::Problem;

/// Removes the first frame from the buffer, if it is complete, and returns its kind and body.
///
/// # Errors
/// 413 if the declared length exceeds the limit. The rest of the stream is then unreadable.
pub(super) fn split(inbox: &mut BytesMut) -> Result<Option<(u32, Bytes)>, Problem> {
    let Some((length, rest)) = inbox.split_first_chunk::<4>() else { return Ok(None) };
    let length = u32::from_le_bytes(*length);
    if length as usize > BODY_BYTES_MAX {
        return Err(Problem::too_large("the frame", Some(length.into()), BODY_BYTES_MAX as u64));
    }
    let kind = rest.first_chunk::<4>().map_or(0, |kind| u32::from_le_bytes(*kind));
    let total = HEADER_BYTES + length as usize;
    if inbox.len() < total {
        // Reserve space for the whole frame and the next header.
        inbox.reserve(total + HEADER_BYTES - inbox.len());
        return Ok(None);
    }
    let mut frame = inbox.split_to(total).freeze();
    frame.advance(HEADER_BYTES);
    Ok(Some((kind, frame)))
}

/// Decodes a frame's body.
///
/// # Errors
/// 400 for a malformed body or an unknown kind, 413 for too many evaluations.
pub(super) fn read(kind: u32, body: &[u8]) -> Result<ClientFrame<'_>, Problem> {
    frame::read(kind, body, REQUESTS_COUNT_MAX).map_err(|error| match error {
        BadFrame::Malformed(detail) => Problem::bad("bad-frame", "malformed frame", detail)
            .hint("docs/socket.md specifies the frame formats"),
        BadFrame::TooMany => {
            let title = "the batch has too many evaluations";
            Problem::of(StatusCode::PAYLOAD_TOO_LARGE, "too-many", title)
                .detail(format!("the limit is {REQUESTS_COUNT_MAX}"))
                .hint("split the batch")
        }
        BadFrame::UnknownKind => {
            Problem::bad("unknown-kind", "unknown frame kind", kind.to_string())
                .hint("docs/socket.md lists the frame kinds")
        }
    })
}

//! Encodes and decodes frames.

use bytes::Bytes;
use cairn_merkle::decode;

use super::{Body, FLAG_TRACE, FRAME_BYTES_MAX, Frame, KINDS, TRACE_BYTES_MAX};

/// Size of the kind and the flags.
const HEADER_BYTES: usize = 2;

/// An invalid frame from a peer. Local state is unchanged; the connection is closed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The announced length is beyond the limit; nothing was allocated for it.
    #[error("a frame of {actual_bytes} bytes, limit {frame_bytes_max}")]
    TooLarge { actual_bytes: u64, frame_bytes_max: usize },
    /// A frame too short to have a kind and flags.
    #[error("a frame of {actual_bytes} bytes, at least {HEADER_BYTES} are needed")]
    TooShort { actual_bytes: usize },
    /// The kind is known, but the rest of the frame cannot be decoded.
    #[error("a frame of kind {kind} and {actual_bytes} bytes is malformed: {reason}")]
    Malformed { kind: u8, actual_bytes: usize, reason: String },
}

impl FrameError {
    pub fn hint(&self) -> &'static str {
        match self {
            FrameError::TooLarge { .. } | FrameError::TooShort { .. } => {
                "the peer is not a Cairn agent, or a middlebox corrupts the stream"
            }
            FrameError::Malformed { .. } => {
                "the peer is faulty or runs an incompatible release; the agent reconnects"
            }
        }
    }
}

impl Frame {
    /// Encodes the frame, including its length prefix.
    ///
    /// # Errors
    /// The frame exceeds the size limit. The senders in this crate stay below it.
    pub fn encode(&self) -> Result<Bytes, FrameError> {
        let (mut header, mut flags) = (vec![0; 4 + HEADER_BYTES], 0);
        if let Some(trace) = &self.trace {
            let length = u8::try_from(trace.len()).unwrap_or(u8::MAX);
            flags |= FLAG_TRACE;
            header.push(length);
            header.extend(trace.bytes().take(usize::from(length)));
        }
        let fields = header.len() - 1;
        // postcard writes the kind first, so it temporarily takes the header's last byte.
        let last = header.pop().unwrap_or_default();
        let mut bytes = postcard::serialize_with_flavor(&self.body, header).map_err(|error| {
            FrameError::Malformed { kind: 0, actual_bytes: 0, reason: error.to_string() }
        })?;
        let kind = std::mem::replace(&mut bytes[fields], last);
        (bytes[4], bytes[5]) = (kind, flags);
        let length = u32::try_from(bytes.len() - 4).unwrap_or(u32::MAX).to_le_bytes();
        bytes[..4].copy_from_slice(&length);
        body_length(length)?;
        Ok(Bytes::from(bytes))
    }

    /// Decodes the bytes after the length field, overwriting some of them. Returns `None` for an unknown kind
    /// or flag. Never panics, and allocates at most a small multiple of the input size.
    pub fn decode(bytes: &mut [u8]) -> Result<Option<Frame>, FrameError> {
        let actual_bytes = bytes.len();
        if actual_bytes > FRAME_BYTES_MAX {
            return Err(too_large(actual_bytes as u64));
        }
        let [kind, flags, rest @ ..] = &*bytes else {
            return Err(FrameError::TooShort { actual_bytes });
        };
        let (kind, flags) = (*kind, *flags);
        if kind >= KINDS || flags & !FLAG_TRACE != 0 {
            return Ok(None);
        }
        let malformed = |reason: String| FrameError::Malformed { kind, actual_bytes, reason };
        let (mut trace, mut fields) = (None, HEADER_BYTES);
        if flags & FLAG_TRACE != 0 {
            let (length, text) =
                rest.split_first().ok_or_else(|| malformed("no trace context".into()))?;
            let length = usize::from(*length);
            if length > TRACE_BYTES_MAX {
                let reason = format!("trace context of {length} bytes, limit {TRACE_BYTES_MAX}");
                return Err(malformed(reason));
            }
            let text =
                text.get(..length).ok_or_else(|| malformed("truncated trace context".into()))?;
            let text = std::str::from_utf8(text).map_err(|e| malformed(e.to_string()))?;
            trace = Some(text.to_owned());
            fields += 1 + length;
        }
        // postcard reads the kind in front of its fields.
        bytes[fields - 1] = kind;
        let (body, _trailing) = decode::take_from_bytes::<Body>(&bytes[fields - 1..])
            .map_err(|error| malformed(error.to_string()))?;
        Ok(Some(Frame { trace, body }))
    }
}

/// Validates a frame's length field and returns the number of bytes that follow it.
///
/// # Errors
/// [`FrameError::TooLarge`] or [`FrameError::TooShort`], before anything is allocated.
pub fn body_length(field: [u8; 4]) -> Result<usize, FrameError> {
    let actual_bytes = u64::from(u32::from_le_bytes(field));
    match usize::try_from(actual_bytes) {
        Ok(short) if short < HEADER_BYTES => Err(FrameError::TooShort { actual_bytes: short }),
        Ok(length) if length <= FRAME_BYTES_MAX => Ok(length),
        _ => Err(too_large(actual_bytes)),
    }
}

fn too_large(actual_bytes: u64) -> FrameError {
    FrameError::TooLarge { actual_bytes, frame_bytes_max: FRAME_BYTES_MAX }
}

#[cfg(test)]
mod tests {
    use cairn_merkle::Digest;

    use super::*;
    use crate::records::notice::Notice;
    use crate::wire::frame::KEEPALIVE;

    fn decoded(bytes: &[u8]) -> Result<Option<Frame>, FrameError> {
        Frame::decode(&mut bytes[4..].to_vec())
    }

    #[test]
    fn frames_round_trip_with_and_without_a_trace() {
        let bodies = [
            Body::Swim(Bytes::from_static(b"packet")),
            Body::BlobNotFound { digest: Digest::of(b"x") },
            Body::Notice(Notice { kind: 1, body: Bytes::new() }),
        ];
        for (body, trace) in bodies
            .into_iter()
            .flat_map(|body| [None, Some("t"), Some("")].map(|t| (body.clone(), t)))
        {
            let frame = Frame { trace: trace.map(str::to_owned), body };
            let bytes = frame.encode().unwrap();
            assert_eq!(decoded(&bytes), Ok(Some(frame)));
            let length = body_length([bytes[0], bytes[1], bytes[2], bytes[3]]).unwrap();
            assert_eq!(length, bytes.len() - 4);
            for end in 4..bytes.len() {
                assert!(decoded(&bytes[..end]).is_err(), "truncated at {end}");
            }
        }
    }

    #[test]
    fn unknown_fields_kinds_and_flags_are_skipped() {
        let frame = Frame::new(Body::BlobNotFound { digest: Digest::of(b"x") });
        let bytes = frame.encode().unwrap().to_vec();
        let longer = [&bytes[..], b"a later field"].concat();
        assert_eq!(decoded(&longer), Ok(Some(frame)));
        let with = |at: usize, value: u8| {
            let mut bytes = bytes.clone();
            bytes[at] = value;
            decoded(&bytes)
        };
        assert_eq!(with(4, KINDS), Ok(None), "an unknown kind");
        assert_eq!(with(5, 4), Ok(None), "an unknown flag");
        assert_eq!(decoded(&KEEPALIVE), Ok(None));
        // `KINDS` matches the last variant.
        let last = Body::ClockCheck { asked_ms: 0, time_ms: None };
        let last = Frame::new(last).encode().unwrap();
        assert_eq!(last[4], KINDS - 1);
    }
}

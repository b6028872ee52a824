//! Encodes and decodes frames.

use bytes::Bytes;

use super::{Body, FLAG_TRACE, FRAME_BYTES_MAX, Frame, KINDS, TRACE_BYTES_MAX};

/// Kind and flags.
const HEAD_BYTES: usize = 2;

/// Bytes from a peer that are not a frame. Our state is unchanged; the connection is closed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The announced length is beyond the limit; nothing was allocated for it.
    #[error("a frame of {actual_bytes} bytes, limit {frame_bytes_max}")]
    TooLarge {
        /// What its length field says.
        actual_bytes: u64,
        /// [`FRAME_BYTES_MAX`].
        frame_bytes_max: usize,
    },
    /// A frame too short to have a kind and flags.
    #[error("a frame of {actual_bytes} bytes, at least {HEAD_BYTES} are needed")]
    TooShort {
        /// What its length field says.
        actual_bytes: usize,
    },
    /// The kind is known but the rest is not what belongs to it.
    #[error("a frame of kind {kind} and {actual_bytes} bytes is malformed: {reason}")]
    Malformed {
        /// Its kind.
        kind: u8,
        /// Its length.
        actual_bytes: usize,
        /// What the decoder said.
        reason: String,
    },
}

impl FrameError {
    /// What to do about it.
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
    /// The whole frame with its length, ready to be written.
    ///
    /// # Errors
    /// [`FrameError`] when we made a frame that no peer reads: the senders in this crate keep below
    /// the limit.
    pub fn encode(&self) -> Result<Bytes, FrameError> {
        let (mut head, mut flags) = (vec![0; 4 + HEAD_BYTES], 0);
        if let Some(trace) = &self.trace {
            let length = u8::try_from(trace.len()).unwrap_or(u8::MAX);
            flags |= FLAG_TRACE;
            head.push(length);
            head.extend(trace.bytes().take(usize::from(length)));
        }
        let fields = head.len() - 1;
        // The kind is written in front of its fields: there stands the last byte of the head.
        let last = head.pop().unwrap_or_default();
        let mut bytes = postcard::to_extend(&self.body, head).map_err(|error| {
            FrameError::Malformed { kind: 0, actual_bytes: 0, reason: error.to_string() }
        })?;
        let kind = std::mem::replace(&mut bytes[fields], last);
        (bytes[4], bytes[5]) = (kind, flags);
        let length = u32::try_from(bytes.len() - 4).unwrap_or(u32::MAX).to_le_bytes();
        bytes[..4].copy_from_slice(&length);
        body_length(length)?;
        Ok(Bytes::from(bytes))
    }

    /// Decodes what follows the length field; `None` is what a later release may say. The bytes are
    /// used up.
    ///
    /// # Errors
    /// A [`FrameError`] with the values. Never panics, allocates at most a small multiple of
    /// `bytes`.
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
        let (mut trace, mut fields) = (None, HEAD_BYTES);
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
        let (body, _later) = postcard::take_from_bytes::<Body>(&bytes[fields - 1..])
            .map_err(|error| malformed(error.to_string()))?;
        Ok(Some(Frame { trace, body }))
    }
}

/// Checks a frame's length field: how many bytes to read after it.
///
/// # Errors
/// [`FrameError::TooLarge`] or [`FrameError::TooShort`], before anything is allocated.
pub fn body_length(field: [u8; 4]) -> Result<usize, FrameError> {
    let actual_bytes = u64::from(u32::from_le_bytes(field));
    match usize::try_from(actual_bytes) {
        Ok(short) if short < HEAD_BYTES => Err(FrameError::TooShort { actual_bytes: short }),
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
    use crate::frame::SILENCE;
    use crate::notice::Notice;

    fn decoded(bytes: &[u8]) -> Result<Option<Frame>, FrameError> {
        Frame::decode(&mut bytes[4..].to_vec())
    }

    #[test]
    fn frames_round_trip_with_and_without_a_trace() {
        let bodies = [
            Body::Swim(Bytes::from_static(b"packet")),
            Body::BlobNone { digest: Digest::of(b"x") },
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
                assert!(decoded(&bytes[..end]).is_err(), "cut at {end}");
            }
        }
    }

    #[test]
    fn what_a_later_release_says_is_passed_over() {
        let frame = Frame::new(Body::BlobNone { digest: Digest::of(b"x") });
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
        assert_eq!(decoded(&SILENCE), Ok(None));
        // The last kind is known: the count is right.
        let last = Frame::new(Body::Lamport(1)).encode().unwrap();
        assert_eq!(last[4], KINDS - 1);
    }
}

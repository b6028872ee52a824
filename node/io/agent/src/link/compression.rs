//! Compressed frames: with [`FLAG_DEFLATED`], everything after a frame's flags is one DEFLATE stream.
//!
//! Each frame is compressed alone, so frames can be dropped, reordered and compressed on any thread.

use bytes::Bytes;
use cairn_gossip::FrameError;
use cairn_gossip::frame::{FLAG_DEFLATED, FRAME_BYTES_MAX};
use cairn_types::deflate;

/// Compresses an encoded frame, unless that saves too little.
pub(super) fn compress(frame: Bytes) -> Bytes {
    let [_, _, _, _, kind, flags, rest @ ..] = &frame[..] else { return frame };
    let Some(rest) = deflate::compress(rest) else { return frame };
    // The length fits, because the result is shorter than the original frame.
    let length = (2 + rest.len() as u32).to_le_bytes();
    [&length[..], &[*kind, flags | FLAG_DEFLATED], &rest].concat().into()
}

/// Decompresses the bytes after a frame's length field. Returns `None` if they are not compressed.
///
/// # Errors
/// Fails if the data is corrupt or expands beyond the frame size limit.
pub(super) fn expand(body: &[u8]) -> Result<Option<Vec<u8>>, FrameError> {
    let [kind, flags, rest @ ..] = body else { return Ok(None) };
    if flags & FLAG_DEFLATED == 0 {
        return Ok(None);
    }
    let rest = deflate::expand(rest, FRAME_BYTES_MAX - 2).map_err(|error| {
        FrameError::Malformed { kind: *kind, actual_bytes: body.len(), reason: error.to_string() }
    })?;
    Ok(Some([&[*kind, flags & !FLAG_DEFLATED], &rest[..]].concat()))
}

#[cfg(test)]
mod tests {
    use cairn_gossip::{Body, Frame};
    use cairn_merkle::Digest;

    use super::*;

    /// Every later release must decode this frame, even if its compressor produces different bytes.
    #[test]
    fn decodes_golden_protocol_4_frame() {
        let sample = include_bytes!("golden/compressed-4.bin");
        let bytes = Bytes::from(b"level: 1\n".repeat(1_000));
        let body = Body::BlobChunk { digest: Digest([3; 32]), total: 9_000, offset: 0, bytes };
        let mut expanded = expand(&sample[4..]).unwrap().unwrap();
        assert_eq!(Frame::decode(&mut expanded), Ok(Some(Frame::new(body))));
    }

    #[test]
    fn expansion_beyond_frame_limit_is_rejected() {
        let frame =
            |length: usize| compress([&[0, 0, 0, 0, 11, 0], &vec![0; length][..]].concat().into());
        assert_eq!(
            expand(&frame(FRAME_BYTES_MAX - 2)[4..]).unwrap().unwrap().len(),
            FRAME_BYTES_MAX
        );
        let error = expand(&frame(FRAME_BYTES_MAX - 1)[4..]).unwrap_err();
        assert!(error.to_string().contains("more than 65534 bytes"), "{error}");
    }
}

//! A consumer's cursor as text: opaque to clients, valid at any agent.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cairn_gossip::Cursor;
use cairn_gossip::earlier_formats::CursorV1;
use cairn_merkle::decode;
use cairn_types::problem::Problem;

/// Format of the encoded cursor. Format 1, the full version vector of the initial 0.1.0 build, stays
/// readable. Unknown formats are rejected.
const FORMAT: u8 = 2;
/// Maximum length of a cursor, enough for all 16,384 streams.
pub const CURSOR_CHARS_MAX: usize = 512 << 10;

/// Encodes a cursor as base64url, which is safe in paths, queries and headers.
pub fn encode(cursor: &Cursor) -> String {
    // Encoding into memory cannot fail, and `decode` would reject the empty fallback.
    URL_SAFE_NO_PAD
        .encode(postcard::serialize_with_flavor(cursor, vec![FORMAT]).unwrap_or_default())
}

/// Decodes a cursor. Fails with 400 if it is malformed, and 413 if it is too long.
pub fn decode(text: &str) -> Result<Cursor, Problem> {
    let invalid = |reason: &str| {
        Problem::bad("bad-cursor", "invalid cursor", reason).hint(
            "send a cursor exactly as an agent returned it, or omit it to use the stored \
             cursor",
        )
    };
    if text.len() > CURSOR_CHARS_MAX {
        return Err(Problem::too_large(
            "the cursor",
            Some(text.len() as u64),
            CURSOR_CHARS_MAX as u64,
        ));
    }
    let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| invalid("it is not base64url"))?;
    let Some((&format, rest)) = bytes.split_first() else {
        return Err(invalid("it is empty"));
    };
    let read = match format {
        1 => decode::take_from_bytes::<CursorV1>(rest).map(|(old, rest)| (Cursor::from(old), rest)),
        FORMAT => decode::take_from_bytes(rest),
        _ => {
            return Err(invalid(&format!(
                "it has format {format}, but this agent supports 1 to {FORMAT}"
            )));
        }
    };
    match read {
        Ok((cursor, [])) => Ok(cursor),
        Ok((_, rest)) => Err(invalid(&format!("{} trailing bytes", rest.len()))),
        Err(error) => Err(invalid(&error.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use cairn_gossip::{Incarnation, NodeId, Stream, VersionVector};

    use super::*;

    #[test]
    fn decodes_format_1_cursor() {
        let stream =
            Stream { origin: NodeId([7; 16]), incarnation: Incarnation { epoch: 0, boot: 3 } };
        let seen: VersionVector = [(stream, 300)].into_iter().collect();
        // One stream: its origin, incarnation 3, event 300.
        let old = [&[1, 1][..], &[7; 16], &[3, 0xac, 0x02]].concat();
        assert_eq!(decode(&URL_SAFE_NO_PAD.encode(old)), Ok(Cursor::from(&seen)));
    }

    #[test]
    fn malformed_cursor_is_rejected() {
        let empty = encode(&Cursor::new());
        assert_eq!(decode(&empty), Ok(Cursor::new()));
        for text in ["", "AQ", "Ag", "Aw", "!!", &format!("{empty}AAAA")] {
            assert!(decode(text).is_err(), "{text}");
        }
    }
}

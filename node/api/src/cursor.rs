//! A consumer's cursor as text: opaque to clients, valid at any agent.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cairn_gossip::event::format1::OldVector;
use cairn_gossip::{Cursor, VersionVector};
use cairn_types::problem::Problem;

/// Format of the bytes inside. That of the first release, a whole vector, is read for ever; another
/// one is refused, never guessed at.
const FORMAT: u8 = 2;
/// Longest cursor that is read: one of all 16,384 streams fits.
pub const CURSOR_CHARS_MAX: usize = 512 << 10;

/// The cursor as base64url text, which may stand in a path, a query and a header.
pub fn encode(cursor: &Cursor) -> String {
    // Encoding into memory cannot fail; an empty rest would be refused when it is presented.
    URL_SAFE_NO_PAD.encode(postcard::to_extend(cursor, vec![FORMAT]).unwrap_or_default())
}

/// The cursor in a text.
///
/// # Errors
/// 400 for everything that this or another agent did not hand out.
pub fn decode(text: &str) -> Result<Cursor, Problem> {
    let wrong = |reason: &str| {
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
    let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| wrong("it is not base64url"))?;
    let Some((&format, rest)) = bytes.split_first() else {
        return Err(wrong("it is empty"));
    };
    let read = match format {
        1 => postcard::take_from_bytes::<OldVector>(rest)
            .map(|(old, rest)| (Cursor::from(&VersionVector::from(old)), rest)),
        FORMAT => postcard::take_from_bytes(rest),
        _ => {
            return Err(wrong(&format!(
                "it has format {format}, but this agent supports 1 to {FORMAT}"
            )));
        }
    };
    match read {
        Ok((cursor, [])) => Ok(cursor),
        Ok((_, rest)) => Err(wrong(&format!("{} trailing bytes", rest.len()))),
        Err(error) => Err(wrong(&error.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use cairn_gossip::{Incarnation, NodeId, Stream};

    use super::*;

    #[test]
    fn a_cursor_of_the_first_release_is_read() {
        let stream =
            Stream { origin: NodeId([7; 16]), incarnation: Incarnation { epoch: 0, boot: 3 } };
        let seen: VersionVector = [(stream, 300)].into_iter().collect();
        // One stream: its origin, its third life, event 300.
        let old = [&[1, 1][..], &[7; 16], &[3, 0xac, 0x02]].concat();
        assert_eq!(decode(&URL_SAFE_NO_PAD.encode(old)), Ok(Cursor::from(&seen)));
    }

    #[test]
    fn a_foreign_cursor_is_refused() {
        let empty = encode(&Cursor::new());
        assert_eq!(decode(&empty), Ok(Cursor::new()));
        for text in ["", "AQ", "Ag", "Aw", "!!", &format!("{empty}AAAA")] {
            assert!(decode(text).is_err(), "{text}");
        }
    }
}

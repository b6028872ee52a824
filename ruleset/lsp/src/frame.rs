//! Messages on a byte stream: a header with the length, then JSON.

use std::io::{self, BufRead, Read as _, Write};

use lsp_server::Message;
use serde_json::json;

/// Maximum size of a message; larger ones are skipped and answered with an error. It fits the largest
/// compilable document (1 MiB) with every character escaped (`\u0001`), plus overhead. A parsed message can
/// take about ten times as much memory, as with `[0,0,…`.
pub(super) const MESSAGE_BYTES_MAX: u64 = 8 << 20;
/// Maximum length of a header line. A longer one ends the session.
const HEADER_BYTES_MAX: u64 = 4_096;
const HEADER_COUNT_MAX: usize = 32;

/// The result of reading one message.
#[derive(Debug)]
pub(super) enum Frame {
    Message(Message),
    /// An invalid body, with its JSON-RPC error code and message. The stream is still in sync.
    Malformed(i32, String),
}

/// Reads a message header and returns its `Content-Length`, or `None` at the end of the stream.
///
/// # Errors
/// Reading fails, or the header is invalid.
pub(super) fn read_length(from: &mut impl BufRead) -> io::Result<Option<u64>> {
    let mut length: Option<u64> = None;
    let mut lines = 0;
    loop {
        let mut line = Vec::new();
        from.by_ref().take(HEADER_BYTES_MAX).read_until(b'\n', &mut line)?;
        if line.is_empty() && lines == 0 {
            return Ok(None);
        }
        if line.last() != Some(&b'\n') {
            return Err(invalid("the header ends in the middle of a line"));
        }
        let text = String::from_utf8_lossy(&line);
        let text = text.trim();
        if text.is_empty() {
            break;
        }
        lines += 1;
        if lines > HEADER_COUNT_MAX {
            return Err(invalid("the header has more than 32 lines"));
        }
        let (name, value) =
            text.split_once(':').ok_or_else(|| invalid("a line of the header has no colon"))?;
        if name.eq_ignore_ascii_case("content-length") {
            let value = value.trim();
            length = Some(value.parse().map_err(|_| invalid("Content-Length is not a number"))?);
        }
    }
    length.map(Some).ok_or_else(|| invalid("the header has no Content-Length"))
}

/// Reads a message body of `length` bytes.
///
/// # Errors
/// The stream cannot be read, or ends before the message does.
pub(super) fn read_body(from: &mut impl BufRead, length: u64) -> io::Result<Frame> {
    let mut body = from.by_ref().take(length);
    if length > MESSAGE_BYTES_MAX {
        let skipped = io::copy(&mut body, &mut io::sink())?;
        if skipped < length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let reason = format!("a message of {length} bytes, limit {MESSAGE_BYTES_MAX}");
        return Ok(Frame::Malformed(INVALID_REQUEST, reason));
    }
    let mut bytes = Vec::new();
    body.read_to_end(&mut bytes)?;
    if (bytes.len() as u64) < length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    // An array would be read as the fields of a message, in order.
    let object = bytes.trim_ascii_start().first() == Some(&b'{');
    Ok(match serde_json::from_slice(&bytes) {
        Ok(_) if !object => Frame::Malformed(INVALID_REQUEST, "expected a JSON object".to_owned()),
        Ok(message) => Frame::Message(message),
        Err(error) if error.is_data() => {
            Frame::Malformed(INVALID_REQUEST, format!("not a JSON-RPC message: {error}"))
        }
        Err(error) => Frame::Malformed(PARSE_ERROR, format!("not JSON: {error}")),
    })
}

const PARSE_ERROR: i32 = lsp_server::ErrorCode::ParseError as i32;
const INVALID_REQUEST: i32 = lsp_server::ErrorCode::InvalidRequest as i32;

pub(super) fn write(to: &mut impl Write, message: &Message) -> io::Result<()> {
    let mut value = serde_json::to_value(message)?;
    value["jsonrpc"] = json!("2.0");
    write_value(to, &value)
}

/// Responds to an unreadable message. Its id is unknown, so the response has a null id.
pub(super) fn write_malformed(to: &mut impl Write, code: i32, reason: &str) -> io::Result<()> {
    let error = json!({ "code": code, "message": reason });
    write_value(to, &json!({ "jsonrpc": "2.0", "id": null, "error": error }))
}

fn write_value(to: &mut impl Write, value: &serde_json::Value) -> io::Result<()> {
    let text = serde_json::to_string(value)?;
    write!(to, "Content-Length: {}\r\n\r\n{text}", text.len())?;
    to.flush()
}

fn invalid(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// `None` at the end of the stream.
    fn read(from: &mut impl BufRead) -> io::Result<Option<Frame>> {
        read_length(from)?.map(|length| read_body(from, length)).transpose()
    }

    fn frame(body: &str) -> Vec<u8> {
        format!("Content-Length: {}\r\n\r\n{body}", body.len()).into_bytes()
    }

    #[test]
    fn malformed_message_is_skipped() {
        let exit = frame(r#"{"jsonrpc":"2.0","method":"exit"}"#);
        for (bad, code) in [
            ("{", PARSE_ERROR),
            ("[1, 2]", INVALID_REQUEST),
            (r#"{"id": {}}"#, INVALID_REQUEST),
            ("\u{0}", PARSE_ERROR),
        ] {
            let bytes = [frame(bad), exit.clone()].concat();
            let mut bytes = bytes.as_slice();
            assert!(
                matches!(read(&mut bytes).unwrap(), Some(Frame::Malformed(found, _)) if found == code)
            );
            let next = read(&mut bytes).unwrap();
            assert!(matches!(next, Some(Frame::Message(Message::Notification(_)))));
            assert!(read(&mut bytes).unwrap().is_none());
        }
    }

    #[test]
    fn message_size_limit_is_exact() {
        let fill = |length: u64| format!("\"{}\"", "x".repeat(length as usize - 2));
        let at = frame(&fill(MESSAGE_BYTES_MAX));
        let Some(Frame::Malformed(_, reason)) = read(&mut at.as_slice()).unwrap() else { panic!() };
        assert!(reason.contains("not a JSON-RPC message"), "{reason}");
        let over = frame(&fill(MESSAGE_BYTES_MAX + 1));
        let Some(Frame::Malformed(_, reason)) = read(&mut over.as_slice()).unwrap() else {
            panic!()
        };
        assert!(reason.contains("8388609 bytes, limit 8388608"), "{reason}");
        let overstated = b"Content-Length: 18446744073709551615\r\n\r\nx";
        assert!(read(&mut overstated.as_slice()).is_err());
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..200), body in ".{0,40}") {
            let _ = read(&mut bytes.as_slice());
            let _ = read(&mut frame(&body).as_slice());
            let _ = read(&mut [b"Content-Length: ".as_slice(), &bytes].concat().as_slice());
        }
    }
}

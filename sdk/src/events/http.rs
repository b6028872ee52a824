//! The part of HTTP/1.1 that the agent uses, on blocking sockets that another thread can interrupt.

use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::sync::{Arc, Weak};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use serde::Deserialize;

use super::address::Address;
use super::error::Problem;
use super::socket::{Socket, SocketReader};
use super::worker::Cancellation;

const HEAD_BYTES_MAX: usize = 16 << 10;
/// Limits a response body or one message of a stream. The longest cursor has 512 KiB.
pub(super) const MESSAGE_BYTES_MAX: usize = 2 << 20;

/// Escapes text for a path, a query or a header. A valid cursor is unchanged.
pub(super) fn escape(text: &str) -> PercentEncode<'_> {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');
    utf8_percent_encode(text, RESERVED)
}

#[derive(Debug)]
pub(super) struct Failure {
    pub(super) problem: Problem,
    pub(super) is_retryable: bool,
    /// The agent may have carried out the request.
    pub(super) is_ambiguous: bool,
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        let problem = Problem::new("unreachable", format!("the connection failed: {error}"));
        Failure { problem, is_retryable: true, is_ambiguous: true }
    }
}

impl Failure {
    pub(super) fn malformed(reason: impl ToString) -> Failure {
        let problem = Problem::new("bad-response", reason.to_string());
        Failure { problem, is_retryable: true, is_ambiguous: true }
    }

    fn from_response(status: u16, body: &[u8]) -> Failure {
        #[derive(Deserialize)]
        struct Refusal {
            code: String,
            title: String,
            detail: Option<String>,
            hint: Option<String>,
        }
        let problem = match serde_json::from_slice(body) {
            Ok(Refusal { code, title, detail, hint }) => {
                let parts: Vec<_> = [Some(title), detail, hint].into_iter().flatten().collect();
                Problem { code, detail: parts.join("; ") }
            }
            Err(_) => Problem::new("bad-response", format!("HTTP {status}; is this an agent?")),
        };
        let is_ambiguous = match status {
            503 | 507 => matches!(&*problem.code, "stopped" | "bad-response"),
            status => status >= 500,
        };
        Failure { problem, is_retryable: matches!(status, 408 | 429 | 500..), is_ambiguous }
    }
}

pub(super) struct Connection {
    reader: BufReader<SocketReader>,
    host: String,
}

impl Connection {
    pub(super) fn open(address: &Address, cancellation: &Cancellation) -> Result<Self, Failure> {
        let (socket, host) = address.connect().map_err(|detail| Failure {
            problem: Problem::new("unreachable", detail),
            is_retryable: true,
            is_ambiguous: false,
        })?;
        let socket = Arc::new(socket);
        cancellation.register(&socket);
        Ok(Connection { reader: BufReader::new(SocketReader(socket)), host })
    }

    /// Lets another thread interrupt this connection.
    pub(super) fn socket(&self) -> Weak<Socket> {
        Arc::downgrade(&self.reader.get_ref().0)
    }

    /// Sends a request, and returns the body of a successful response. Each header ends with CRLF.
    pub(super) fn request(
        &mut self,
        (method, path): (&str, &str),
        headers: &str,
        body: &str,
    ) -> Result<Body<&mut BufReader<SocketReader>>, Failure> {
        let (host, length) = (&self.host, body.len());
        let request = format!(
            "{method} {path} HTTP/1.1\r\nhost: {host}\r\ncontent-length: {length}\r\n{headers}\r\n{body}"
        );
        self.reader.get_ref().0.write_all(request.as_bytes())?;
        response(&mut self.reader)
    }
}

/// Posts requests, one at a time, on a persistent connection.
pub(super) struct Client<'a> {
    address: &'a Address,
    cancellation: &'a Cancellation,
    idle: Option<Connection>,
}

impl<'a> Client<'a> {
    pub(super) fn new(address: &'a Address, cancellation: &'a Cancellation) -> Client<'a> {
        Client { address, cancellation, idle: None }
    }

    pub(super) fn post(
        &mut self,
        path: &str,
        headers: &str,
        json: &str,
    ) -> Result<Vec<u8>, Failure> {
        // Writing to a connection that the agent has closed would make the outcome ambiguous.
        let idle = self.idle.take().filter(|idle| idle.reader.get_ref().0.is_reusable());
        let mut connection =
            idle.map_or_else(|| Connection::open(self.address, self.cancellation), Ok)?;
        let headers = format!("content-type: application/json\r\n{headers}");
        let body = connection.request(("POST", path), &headers, json)?.read_all()?;
        self.idle = Some(connection);
        Ok(body)
    }
}

/// Appends one whole line to `buffer`, which may grow to `bytes_max`.
pub(super) fn read_line(
    reader: &mut impl BufRead,
    buffer: &mut Vec<u8>,
    bytes_max: usize,
) -> io::Result<()> {
    let limit = bytes_max.saturating_sub(buffer.len());
    match reader.take(limit as u64).read_until(b'\n', buffer)? {
        1.. if buffer.ends_with(b"\n") => Ok(()),
        count if count == limit => Err(too_long(bytes_max)),
        _ => Err(ErrorKind::UnexpectedEof.into()),
    }
}

fn too_long(bytes_max: usize) -> io::Error {
    io::Error::other(format!("a message exceeds {bytes_max} bytes"))
}

fn response<R: BufRead>(mut reader: R) -> Result<Body<R>, Failure> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        read_line(&mut reader, &mut head, HEAD_BYTES_MAX)?;
    }
    let mut headers = [httparse::EMPTY_HEADER; 64];
    let mut parsed = httparse::Response::new(&mut headers);
    parsed.parse(&head).map_err(Failure::malformed)?;
    let header = |name| {
        let found = parsed.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name));
        found.and_then(|header| str::from_utf8(header.value).ok())
    };
    let has_chunks = header("transfer-encoding").is_some();
    let length = header("content-length").filter(|_| !has_chunks).unwrap_or("0");
    let body = Body { reader, remaining: length.parse().map_err(Failure::malformed)?, has_chunks };
    match parsed.code.unwrap_or(0) {
        200 | 201 => Ok(body),
        status => Err(Failure::from_response(status, &body.read_all()?)),
    }
}

/// A response body. Truncation is an error.
pub(super) struct Body<R> {
    reader: R,
    /// Unread bytes of the body, or of its current chunk.
    remaining: u64,
    /// Another chunk follows.
    has_chunks: bool,
}

impl<R: BufRead> Body<R> {
    fn read_all(self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.take(MESSAGE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
        if bytes.len() > MESSAGE_BYTES_MAX { Err(too_long(MESSAGE_BYTES_MAX)) } else { Ok(bytes) }
    }

    fn next_chunk(&mut self) -> io::Result<()> {
        let mut line = Vec::new();
        // The line break that ends the previous chunk comes first.
        while line.trim_ascii().is_empty() {
            read_line(&mut self.reader, &mut line, HEAD_BYTES_MAX)?;
        }
        let size = httparse::parse_chunk_size(line.trim_ascii_start());
        let Ok(httparse::Status::Complete((_, size))) = size else {
            return Err(io::Error::other("invalid chunk size"));
        };
        (self.remaining, self.has_chunks) = (size, size > 0);
        while size == 0 && !line.ends_with(b"\r\n\r\n") {
            read_line(&mut self.reader, &mut line, HEAD_BYTES_MAX)?;
        }
        Ok(())
    }
}

impl<R: BufRead> Read for Body<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.remaining == 0 && self.has_chunks {
            self.next_chunk()?;
        }
        let count = (&mut self.reader).take(self.remaining).read(buffer)?;
        if count == 0 && self.remaining > 0 && !buffer.is_empty() {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        self.remaining -= count as u64;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Result<Vec<u8>, Failure> {
        Ok(response(bytes)?.read_all()?)
    }

    #[test]
    fn truncated_response_is_ambiguous() {
        for rest in [
            "Content-Length: 5\r\n\r\nhello",
            "transfer-encoding: chunked\r\n\r\n2\r\nhe\r\n3\r\nllo\r\n0\r\n\r\n",
        ] {
            let full = format!("HTTP/1.1 200 OK\r\n{rest}").into_bytes();
            assert_eq!(read(&full).unwrap(), b"hello");
            for length in 0..full.len() {
                let failure = read(&full[..length]).unwrap_err();
                assert!(failure.is_retryable && failure.is_ambiguous, "{length}");
            }
        }
        let endless = response(BufReader::new(io::repeat(b'x'))).err().unwrap();
        assert!(endless.problem.detail.contains("exceeds"));
    }

    #[test]
    fn error_responses_are_classified() {
        for (status, code, expected) in [
            (409, "agents-outdated", (false, false)),
            (429, "log-full", (true, false)),
            (503, "unavailable", (true, false)),
            (503, "stopped", (true, true)),
            (504, "outcome-unknown", (true, true)),
            (507, "disk-full", (true, false)),
        ] {
            let body = format!(r#"{{"code": "{code}", "title": "t", "hint": "h"}}"#);
            let failure = Failure::from_response(status, body.as_bytes());
            assert_eq!((failure.is_retryable, failure.is_ambiguous), expected, "{code}");
            assert_eq!(failure.problem, Problem::new(code, "t; h"));
        }
    }
}

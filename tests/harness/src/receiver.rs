//! A webhook receiver on a loopback port.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

/// The secret part of the URL.
pub const SECRET: &str = "hook-secret";

#[derive(Clone, Debug)]
pub struct Request {
    /// The request line and the headers.
    pub head: String,
    pub body: Value,
    /// The status of the response.
    pub status: u16,
}

struct State {
    status: u16,
    requests: Vec<Request>,
}

/// Records requests until it is dropped.
pub struct Receiver {
    address: SocketAddr,
    url_file: NamedTempFile,
    state: Arc<Mutex<State>>,
    _stop: Stop,
}

/// Wakes the thread, which ends because the state is gone.
struct Stop(SocketAddr);

impl Drop for Stop {
    fn drop(&mut self) {
        let _ = TcpStream::connect(self.0);
    }
}

impl Receiver {
    pub fn start() -> Result<Receiver> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let (address, url_file) = (listener.local_addr()?, NamedTempFile::new()?);
        let state = Arc::new(Mutex::new(State { status: 200, requests: Vec::new() }));
        let weak = Arc::downgrade(&state);
        std::thread::spawn(move || {
            while let (Ok((stream, _)), Some(state)) = (listener.accept(), weak.upgrade()) {
                // Tests kill senders in the middle of a request.
                let _ = serve(&stream, &state);
            }
        });
        let receiver = Receiver { address, url_file, state, _stop: Stop(address) };
        std::fs::write(receiver.url_file(), receiver.url())?;
        Ok(receiver)
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn url(&self) -> String {
        format!("http://{}/{SECRET}", self.address)
    }

    pub fn url_file(&self) -> &Path {
        self.url_file.path()
    }

    /// Returns a value for `--webhooks`, with this receiver as `ops`.
    pub fn setting(&self) -> String {
        json!({"ops": {"url_file": self.url_file()}}).to_string()
    }

    /// Sets the status of all further responses.
    pub fn respond(&self, status: u16) {
        lock(&self.state).status = status;
    }

    pub fn requests(&self) -> Vec<Request> {
        lock(&self.state).requests.clone()
    }

    /// Returns the bodies that were answered with success.
    pub fn accepted(&self) -> Vec<Value> {
        self.requests().into_iter().filter(|one| one.status < 300).map(|one| one.body).collect()
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

fn serve(mut stream: &TcpStream, state: &Mutex<State>) -> Result<()> {
    let (mut reader, mut head) = (BufReader::new(stream), String::new());
    while !head.ends_with("\r\n\r\n") {
        ensure!(reader.read_line(&mut head)? > 0, "incomplete request");
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let body = serde_json::from_reader(reader.take(length.unwrap_or("0").parse()?))?;
    let mut state = lock(state);
    let status = state.status;
    state.requests.push(Request { head, body, status });
    Ok(stream
        .write_all(format!("HTTP/1.1 {status} Status\r\ncontent-length: 0\r\n\r\n").as_bytes())?)
}

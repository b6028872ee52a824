//! One output stream of a process.

use tokio::io::{AsyncBufReadExt as _, AsyncRead, BufReader};
use tokio::sync::watch;

/// The lines of a pipe. A task reads them as they arrive, so the process never blocks on writing.
#[derive(Debug)]
pub(crate) struct Capture {
    lines: watch::Receiver<Vec<Vec<u8>>>,
    next_line: usize,
}

impl Capture {
    /// Starts reading. Without a pipe, the stream is empty.
    pub(crate) fn new(pipe: Option<impl AsyncRead + Send + Unpin + 'static>) -> Capture {
        let (sender, lines) = watch::channel(Vec::new());
        if let Some(pipe) = pipe {
            tokio::spawn(async move {
                let (mut pipe, mut line) = (BufReader::new(pipe), Vec::new());
                while let Ok(1..) = pipe.read_until(b'\n', &mut line).await {
                    sender.send_modify(|lines| lines.push(std::mem::take(&mut line)));
                }
            });
        }
        Capture { lines, next_line: 0 }
    }

    /// Skips to the next line that matches `predicate`. Returns `None` at the end of the stream.
    pub(crate) async fn find(&mut self, predicate: impl Fn(&str) -> bool) -> Option<String> {
        loop {
            let index = self.next_line;
            let lines = self.lines.wait_for(|lines| lines.len() > index).await.ok()?;
            let line = String::from_utf8_lossy(&lines[index]).trim_end_matches('\n').to_owned();
            self.next_line += 1;
            if predicate(&line) {
                return Some(line);
            }
        }
    }

    /// Waits for the end of the stream.
    pub(crate) async fn closed(&mut self) {
        while self.lines.changed().await.is_ok() {}
    }

    /// Returns everything that has arrived.
    pub(crate) fn bytes(&self) -> Vec<u8> {
        self.lines.borrow().concat()
    }
}

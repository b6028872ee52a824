//! Compares files without reading them into memory.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read as _};
use std::path::Path;

const BUFFER_BYTES: usize = 64 << 10;

/// Returns whether two files are readable and identical.
pub(crate) fn is_copy(copy: &Path, original: &Path) -> bool {
    let compare = |original: File| {
        let length = original.metadata()?.len();
        equals(copy, length, BufReader::with_capacity(BUFFER_BYTES, original))
    };
    File::open(original).and_then(compare).unwrap_or(false)
}

fn equals(path: &Path, length: u64, mut expected: impl BufRead) -> io::Result<bool> {
    let mut file = File::open(path)?;
    if file.metadata()?.len() != length {
        return Ok(false);
    }
    let mut buffer = vec![0; length.min(BUFFER_BYTES as u64) as usize];
    loop {
        let piece = expected.fill_buf()?;
        let count = piece.len().min(buffer.len());
        file.read_exact(&mut buffer[..count])?;
        if count == 0 || buffer[..count] != piece[..count] {
            return Ok(count == 0);
        }
        expected.consume(count);
    }
}

//! The state file of an embedded coordinator: one format byte, the BLAKE3 hash of the rest, and the state
//! in postcard.
//!
//! The file is replaced atomically: temporary file → fsync → rename → fsync of the directory. A crash at
//! any step leaves either the old file or the new one. A failed fsync is never retried, because the kernel
//! may have dropped the pages that it could not write and would report the second attempt as a success.

use std::fs;
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use cairn_merkle::{Digest, decode};
use cairn_platform::Replacement;

use super::state::Durable;
use crate::CoordinatorError;

const FORMAT: u8 = 1;
const HEADER_BYTES: usize = 1 + 32;
/// Maximum file size. The limit on channels keeps a valid file far smaller.
const FILE_BYTES_MAX: u64 = 512 << 20;

#[derive(Debug)]
pub(super) struct File {
    pub(super) directory: PathBuf,
    path: PathBuf,
    /// Held until drop. The operating system releases the lock if the process dies.
    _lock: fs::File,
}

impl File {
    pub(super) fn open(directory: &Path) -> Result<(File, Durable), CoordinatorError> {
        let mut builder = fs::DirBuilder::new();
        builder.recursive(true).mode(0o700);
        builder.create(directory).map_err(|error| storage(directory, &error.to_string()))?;
        let lock_path = directory.join("coordinator.lock");
        let lock = create(&lock_path).map_err(|error| storage(&lock_path, &error.to_string()))?;
        lock.try_lock().map_err(|error| match error {
            fs::TryLockError::WouldBlock => storage(&lock_path, "held by another process"),
            fs::TryLockError::Error(error) => storage(&lock_path, &error.to_string()),
        })?;
        let path = directory.join("coordinator.state");
        let durable = match read(&path) {
            Ok(Some(bytes)) => match decode(&bytes) {
                Ok(durable) => durable,
                Err(DecodeError::Newer(reason)) => return Err(storage(&path, &reason)),
                // The agents write their records back.
                Err(DecodeError::Damaged(reason)) => {
                    let quarantine = path.with_extension("state.damaged");
                    tracing::error!(
                        reason,
                        aside = %quarantine.display(),
                        "embedded coordinator state is corrupt; file quarantined, agents will \
                         restore the state"
                    );
                    fs::rename(&path, &quarantine)
                        .map_err(|error| storage(&path, &error.to_string()))?;
                    Durable::default()
                }
            },
            Ok(None) => Durable::default(),
            Err(error) => return Err(storage(&path, &error.to_string())),
        };
        Ok((File { directory: directory.to_owned(), path, _lock: lock }, durable))
    }

    /// Fails if [`File::open`] could not read the state.
    pub(super) fn check(directory: &Path) -> Result<(), CoordinatorError> {
        let path = directory.join("coordinator.state");
        let bytes = read(&path).map_err(|error| storage(&path, &error.to_string()))?;
        match bytes.as_deref().map(decode) {
            Some(Err(DecodeError::Newer(reason))) => Err(storage(&path, &reason)),
            _ => Ok(()),
        }
    }

    /// Replaces the file atomically. After an error, either the old or the new state may be on disk.
    pub(super) fn replace(&self, durable: &Durable) -> Result<(), CoordinatorError> {
        let bytes = encode(durable).map_err(|reason| storage(&self.path, &reason))?;
        Replacement::named("coordinator.state.new", &self.path, &bytes)
            .and_then(Replacement::commit_durably)
            .map_err(|error| storage(&self.path, &error.to_string()))
    }
}

/// Creates or truncates a file with mode 0600.
fn create(path: &Path) -> io::Result<fs::File> {
    fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)
}

fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let length = match fs::metadata(path) {
        Ok(metadata) => metadata.len(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    if length > FILE_BYTES_MAX {
        let reason = format!("{length} bytes, limit {FILE_BYTES_MAX}");
        return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
    }
    fs::read(path).map(Some)
}

fn encode(durable: &Durable) -> Result<Vec<u8>, String> {
    let body = postcard::to_vec(durable).map_err(|error| error.to_string())?;
    let mut bytes = Vec::with_capacity(HEADER_BYTES + body.len());
    bytes.push(FORMAT);
    bytes.extend_from_slice(Digest::of(&body).as_bytes());
    bytes.extend_from_slice(&body);
    Ok(bytes)
}

#[derive(Debug, PartialEq)]
enum DecodeError {
    /// The file was written by a later release.
    Newer(String),
    Damaged(String),
}

fn decode(bytes: &[u8]) -> Result<Durable, DecodeError> {
    let damaged = |reason: String| Err(DecodeError::Damaged(reason));
    if bytes.len() < HEADER_BYTES {
        return damaged(format!("{} bytes, at least {HEADER_BYTES} expected", bytes.len()));
    }
    let (header, body) = bytes.split_at(HEADER_BYTES);
    if header[0] != FORMAT {
        return Err(DecodeError::Newer(format!(
            "format {}, but this build supports {FORMAT}",
            header[0]
        )));
    }
    if Digest::of(body).as_bytes() != &header[1..] {
        return damaged("checksum mismatch".to_owned());
    }
    match decode::take_from_bytes(body) {
        Ok((durable, [])) => Ok(durable),
        Ok((_, rest)) => damaged(format!("{} trailing bytes", rest.len())),
        Err(error) => damaged(error.to_string()),
    }
}

pub(super) fn storage(path: &Path, reason: &str) -> CoordinatorError {
    CoordinatorError::Storage { path: path.to_owned(), reason: reason.to_owned() }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn sample() -> Durable {
        let mut durable = Durable { epoch: 3, ..Durable::default() };
        let stored = durable.store(vec![1, 2, 3]);
        durable.channels.insert("hunt/prod".to_owned(), stored);
        durable
    }

    #[test]
    fn golden_file_round_trips() {
        let golden = include_bytes!("../../../../../tests/samples/0.5.1/coordinator.state");
        let durable = decode(golden).unwrap();
        assert_eq!((durable.epoch, durable.versions.len(), durable.channels.len()), (2, 4, 4));
        assert!(durable.versions.contains_key(&("hunt".to_owned(), "1.0.0".to_owned())));
        assert_eq!(durable.channels["hunt/prod"].seq, durable.last_seq);
        assert_eq!(encode(&durable).unwrap(), golden);
    }

    #[test]
    fn every_truncation_and_bit_flip_is_detected() {
        let bytes = encode(&sample()).unwrap();
        assert_eq!(decode(&bytes), Ok(sample()));
        for length in 0..bytes.len() {
            assert!(decode(&bytes[..length]).is_err(), "truncated to {length}");
        }
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(&flipped).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn open_recovers_state_and_locks_the_directory() {
        let directory = tempfile::tempdir().unwrap();
        let (file, found) = File::open(directory.path()).unwrap();
        assert_eq!(found, Durable::default());
        file.replace(&sample()).unwrap();
        for entry in fs::read_dir(directory.path()).unwrap() {
            let mode = entry.unwrap().metadata().unwrap().permissions().mode() & 0o777;
            assert_eq!(mode, 0o600);
        }
        let error = File::open(directory.path()).unwrap_err();
        assert!(error.to_string().contains("held by another process"), "{error}");
        drop(file);
        assert_eq!(File::open(directory.path()).unwrap().1, sample());

        let state = directory.path().join("coordinator.state");
        let mut damaged = encode(&sample()).unwrap();
        damaged.pop();
        fs::write(&state, damaged).unwrap();
        assert_eq!(File::open(directory.path()).unwrap().1, Durable::default());
        assert!(directory.path().join("coordinator.state.damaged").exists());
        fs::write(&state, [FORMAT + 1; HEADER_BYTES]).unwrap();
        let error = File::open(directory.path()).unwrap_err();
        assert!(error.to_string().contains("this build supports"), "{error}");
    }
}

//! `coordinator.versions`: the published versions, which only grow and so are appended instead of rewritten.
//!
//! Each line has the BLAKE3 hash of an encoded [`VersionRecord`], a space and the record, both in hexadecimal. A
//! damaged line costs only its own version, which the agent registers again.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use cairn_merkle::Digest;

use super::file::storage;
use crate::codec::decode;
use crate::{CoordinatorError, VersionRecord};

const FILE: &str = "coordinator.versions";

/// Returns the intact records, oldest first.
pub(super) fn read(directory: &Path) -> Result<Vec<VersionRecord>, CoordinatorError> {
    let path = directory.join(FILE);
    let bytes = match fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => return Err(storage(&path, &error.to_string())),
    };
    let mut records = Vec::new();
    for line in String::from_utf8_lossy(&bytes).lines().filter(|line| !line.is_empty()) {
        match parse(line) {
            // An intact record that does not decode was written by a later release.
            Some(value) => records.push(decode(&value).map_err(|reason| storage(&path, &reason))?),
            None => tracing::warn!(path = %path.display(), "damaged version record skipped"),
        }
    }
    Ok(records)
}

/// Adds an encoded record durably. After an error, it may or may not be on disk.
pub(super) fn append(directory: &Path, value: &[u8]) -> Result<(), CoordinatorError> {
    let path = directory.join(FILE);
    let write = || {
        let mut file = fs::OpenOptions::new().append(true).create(true).mode(0o600).open(&path)?;
        file.write_all(line(value).as_bytes())?;
        file.sync_all()?;
        fs::File::open(directory)?.sync_all()
    };
    write().map_err(|error| storage(&path, &error.to_string()))
}

/// The line break comes first, so that it ends a line that a crash has torn.
fn line(value: &[u8]) -> String {
    format!("\n{} {}", Digest::of(value), base16ct::lower::encode_string(value))
}

fn parse(line: &str) -> Option<Vec<u8>> {
    let (digest, hex) = line.split_once(' ')?;
    let value = base16ct::mixed::decode_vec(hex).ok()?;
    (digest.parse().ok() == Some(Digest::of(&value))).then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::encode;
    use crate::embedded::Embedded;
    use crate::{Coordinator as _, Registered};

    fn record(patch: u32, content: u8) -> VersionRecord {
        VersionRecord {
            ruleset: "hunt".to_owned(),
            version: format!("1.0.{patch}"),
            digest: Digest([content; 32]),
            envelope_bytes: 300,
            published_ms: 1_800_000_000_000,
            head: vec![1, 2, 3],
        }
    }

    fn encoded(patch: u32) -> Vec<u8> {
        encode("version record", &record(patch, 1)).unwrap()
    }

    #[test]
    fn golden_file_round_trips() {
        let (directory, golden) = (tempfile::tempdir().unwrap(), include_str!("versions-1.txt"));
        assert_eq!(line(&encoded(0)) + &line(&encoded(1)), golden);
        fs::write(directory.path().join(FILE), golden).unwrap();
        assert_eq!(read(directory.path()).unwrap(), [record(0, 1), record(1, 1)]);
    }

    #[test]
    fn a_torn_line_costs_only_its_version() {
        let (directory, whole) = (tempfile::tempdir().unwrap(), line(&encoded(0)));
        for length in (0..whole.len()).step_by(17) {
            fs::write(directory.path().join(FILE), &whole[..length]).unwrap();
            append(directory.path(), &encoded(1)).unwrap();
            assert_eq!(read(directory.path()).unwrap(), [record(1, 1)], "{length} bytes");
        }
    }

    #[tokio::test]
    async fn five_thousand_versions_keep_their_numbers_through_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let coordinator = Embedded::open(directory.path()).unwrap();
        for patch in 0..5_000 {
            assert_eq!(
                coordinator.register_version(record(patch, 1)).await,
                Ok(Registered::Created)
            );
        }
        drop(coordinator);
        let coordinator = Embedded::open(directory.path()).unwrap();
        let conflict = Ok(Registered::Conflict { existing: Digest([1; 32]) });
        for patch in 0..5_000 {
            assert_eq!(coordinator.register_version(record(patch, 2)).await, conflict);
        }
    }
}

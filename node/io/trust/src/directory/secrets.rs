//! `cluster.key`: the secrets that let a machine join the cluster.
//!
//! The file has a header line, then one secret of 64 hex digits per line. The first secret authenticates this
//! node; peers may use any of them.
//!
//! The order does not tell the new secret of a rotation from the old one, and released agents reject any
//! other line. So an added secret has 224 random bits and ends with a tag that binds it to its predecessor.

use std::path::{Path, PathBuf};

use cairn_merkle::Digest;
use zeroize::{Zeroize as _, Zeroizing};

use super::error::content;
use super::{CLUSTER_KEY, TrustDirError, files};

/// First line of `cluster.key`.
const HEADER: &str = "cairn cluster secret v1";

/// Maximum number of secrets per file. A rotation needs two; more suggests a tool that only appends.
const SECRETS_MAX: usize = 8;

/// The number of hex digits of an added secret that precede its tag.
const RANDOM_DIGITS: usize = 56;

/// Returns the text of a new `cluster.key` with one secret. The caller must write it with mode 0600.
#[must_use]
pub fn new_cluster_key() -> Zeroizing<String> {
    file_text(&[generate()])
}

/// The secrets of a `cluster.key`, in file order.
pub struct ClusterSecrets {
    path: PathBuf,
    /// Hex-encoded, as in the file.
    secrets: Vec<Zeroizing<String>>,
}

impl ClusterSecrets {
    /// Creates a `cluster.key` with one new secret. Fails if the file exists.
    pub fn create(dir: &Path) -> Result<ClusterSecrets, TrustDirError> {
        let path = dir.join(CLUSTER_KEY);
        let contents = new_cluster_key();
        files::create(&path, contents.as_bytes())?;
        files::sync_dir(dir)?;
        ClusterSecrets::parse(path, contents.as_bytes())
    }

    /// Reads `cluster.key`, which must be private. Returns `None` if the file is missing, as in a directory
    /// from the initial 0.1.0 build.
    pub fn open(dir: &Path) -> Result<Option<ClusterSecrets>, TrustDirError> {
        let path = dir.join(CLUSTER_KEY);
        if !path.exists() {
            return Ok(None);
        }
        let bytes = files::read_secret(&path)?;
        ClusterSecrets::parse(path, &bytes).map(Some)
    }

    /// Parses the content of the `cluster.key` at `path`.
    pub fn parse(path: PathBuf, bytes: &[u8]) -> Result<ClusterSecrets, TrustDirError> {
        // Invalid UTF-8 is reported as a missing header.
        let text = std::str::from_utf8(bytes).unwrap_or_default();
        let secrets = parse_secrets(text).map_err(|reason| content(&path, &reason))?;
        Ok(ClusterSecrets { path, secrets })
    }

    /// Returns a one-way fingerprint of each secret, in order.
    pub fn fingerprints(&self) -> Vec<String> {
        let name = |secret: &Zeroizing<String>| {
            Digest::derive("cairn 2026 cluster secret name v1", &[secret.as_bytes()]).short()
        };
        self.secrets.iter().map(name).collect()
    }

    /// Adds a new secret, which is accepted but not yet presented. Fails if the file is at its limit.
    pub fn add(&mut self) -> Result<(), TrustDirError> {
        if self.secrets.len() == SECRETS_MAX {
            return Err(content(
                &self.path,
                &format!("the limit of {SECRETS_MAX} secrets is reached"),
            ));
        }
        let mut secret = generate();
        let tag = successor_tag(&self.secrets[0], &secret);
        secret.truncate(RANDOM_DIGITS);
        secret.push_str(&tag);
        self.secrets.push(secret);
        self.write()
    }

    /// Returns the fingerprint of the last secret that was added to replace the presented one.
    pub fn successor(&self) -> Option<String> {
        let at = self.secrets.iter().rposition(|one| self.is_successor(one))?;
        Some(self.fingerprints().swap_remove(at))
    }

    fn is_successor(&self, secret: &str) -> bool {
        secret.ends_with(&successor_tag(&self.secrets[0], secret))
    }

    /// Returns the `cluster.key` for a join string: the presented secret and those added to replace it.
    ///
    /// A string outlives the rotation, so an earlier secret in it would be accepted again by each new host.
    pub fn for_new_hosts(&self) -> Zeroizing<String> {
        let successors = self.secrets[1..].iter().filter(|one| self.is_successor(one));
        file_text(&Vec::from_iter(self.secrets[..1].iter().chain(successors).cloned()))
    }

    /// Makes the secret with this fingerprint the one presented to peers; the others are still accepted.
    /// Returns whether the secret exists.
    pub fn make_primary(&mut self, fingerprint: &str) -> Result<bool, TrustDirError> {
        let Some(at) = self.fingerprints().iter().position(|name| name == fingerprint) else {
            return Ok(false);
        };
        self.secrets[..=at].rotate_right(1);
        self.write().map(|()| true)
    }

    /// Removes every secret but the one that is presented.
    pub fn remove_old(&mut self) -> Result<(), TrustDirError> {
        self.secrets.truncate(1);
        self.write()
    }

    fn write(&self) -> Result<(), TrustDirError> {
        files::replace(&self.path, file_text(&self.secrets).as_bytes())
    }
}

/// Parses the hex-encoded secrets of a `cluster.key`. Errors never contain secret material.
///
/// Ignores blank lines, CRLF line endings and a byte order mark, which mail clients and editors may add.
pub(crate) fn parse_secrets(text: &str) -> Result<Vec<Zeroizing<String>>, String> {
    let text = cairn_types::text::without_bom(text);
    let lines = text.lines().map(str::trim).enumerate();
    let mut lines = lines.filter(|(_, line)| !line.is_empty());
    if lines.next().is_none_or(|(_, line)| line != HEADER) {
        return Err(format!("it does not begin with the line {HEADER:?}"));
    }
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let mut secrets = Vec::with_capacity(SECRETS_MAX);
    for (at, line) in lines {
        if line.len() != 64 || !line.bytes().all(is_digit) {
            return Err(format!("line {} is not 64 lowercase hex digits", at + 1));
        }
        if secrets.len() == SECRETS_MAX {
            return Err(format!("it contains more than {SECRETS_MAX} secrets"));
        }
        secrets.push(Zeroizing::new(line.to_owned()));
    }
    match secrets.is_empty() {
        true => Err("it contains no secret".to_owned()),
        false => Ok(secrets),
    }
}

fn file_text(secrets: &[Zeroizing<String>]) -> Zeroizing<String> {
    // Allocate the final size up front: reallocation would leave copies of the secrets in memory.
    let length = HEADER.len() + 1 + secrets.len() * 65;
    let mut text = Zeroizing::new(String::with_capacity(length));
    text.push_str(HEADER);
    text.push('\n');
    for secret in secrets {
        text.push_str(secret);
        text.push('\n');
    }
    text
}

fn successor_tag(predecessor: &str, secret: &str) -> String {
    let parts = [predecessor.as_bytes(), &secret.as_bytes()[..RANDOM_DIGITS]];
    Digest::derive("cairn 2026 cluster secret successor v1", &parts)
        .to_string()
        .split_off(RANDOM_DIGITS)
}

fn generate() -> Zeroizing<String> {
    let mut bytes: [u8; 32] = rand::random();
    let mut text = Zeroizing::new(String::with_capacity(64));
    for byte in bytes {
        for nibble in [byte >> 4, byte & 15] {
            text.extend(char::from_digit(u32::from(nibble), 16));
        }
    }
    bytes.zeroize();
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn successor_is_recognized_from_the_file_alone_until_it_is_presented() {
        let dir = tempfile::tempdir().unwrap();
        let open = || ClusterSecrets::open(dir.path()).unwrap().unwrap();
        ClusterSecrets::create(dir.path()).unwrap().add().unwrap();
        let names = open().fingerprints();
        for (presented, successor) in [(0, Some(&names[1])), (1, None), (0, Some(&names[1]))] {
            assert!(open().make_primary(&names[presented]).unwrap());
            assert_eq!(open().successor().as_ref(), successor);
        }
    }
}

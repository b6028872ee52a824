//! `cluster.key`: the secrets that let a machine join the cluster.
//!
//! Text: a header line, then one secret a line, 64 hex digits each. The first is presented to other
//! nodes, all are accepted.

use std::path::{Path, PathBuf};

use cairn_merkle::Digest;
use zeroize::{Zeroize as _, Zeroizing};

use super::error::content;
use super::{CLUSTER_KEY, TrustDirError, files};

/// First line of `cluster.key`.
const HEADER: &str = "cairn cluster secret v1";

/// Secrets that one file may hold. A rotation needs two; a file with more than eight was appended
/// to by something that never removes.
const SECRETS_MAX: usize = 8;

/// The text of a new `cluster.key` with one secret. Whoever writes it sets mode 0600.
#[must_use]
pub fn new_cluster_key() -> Zeroizing<String> {
    text(&[draw()])
}

/// The secrets of a `cluster.key`, in its order.
pub struct ClusterSecrets {
    path: PathBuf,
    /// Hex digits, as they stand in the file.
    secrets: Vec<Zeroizing<String>>,
}

impl ClusterSecrets {
    /// Makes a `cluster.key` with one new secret.
    ///
    /// # Errors
    /// `Exists`, or what the system says.
    pub fn create(dir: &Path) -> Result<ClusterSecrets, TrustDirError> {
        let path = dir.join(CLUSTER_KEY);
        let made = new_cluster_key();
        files::create(&path, made.as_bytes())?;
        files::sync(dir)?;
        ClusterSecrets::parse(path, &made)
    }

    /// Reads them; none when the directory has no `cluster.key`, as one of the first release.
    ///
    /// # Errors
    /// `Exposed`, or `Content` when the file holds something else.
    pub fn open(dir: &Path) -> Result<Option<ClusterSecrets>, TrustDirError> {
        let path = dir.join(CLUSTER_KEY);
        if !path.exists() {
            return Ok(None);
        }
        let bytes = files::read_secret(&path)?;
        // What is not UTF-8 does not begin with the header either.
        ClusterSecrets::parse(path, std::str::from_utf8(&bytes).unwrap_or_default()).map(Some)
    }

    fn parse(path: PathBuf, text: &str) -> Result<ClusterSecrets, TrustDirError> {
        let secrets = secrets_in(text).map_err(|reason| content(&path, &reason))?;
        Ok(ClusterSecrets { path, secrets })
    }

    /// A name for each secret, in order, that tells nothing about it.
    pub fn fingerprints(&self) -> Vec<String> {
        let name = |secret: &Zeroizing<String>| {
            Digest::derive("cairn 2026 cluster secret name v1", &[secret.as_bytes()]).short()
        };
        self.secrets.iter().map(name).collect()
    }

    /// Adds a new secret, accepted from then on and not presented yet.
    ///
    /// # Errors
    /// `Content` when there is no room for it, or what the system says.
    pub fn add(&mut self) -> Result<(), TrustDirError> {
        if self.secrets.len() == SECRETS_MAX {
            return Err(content(
                &self.path,
                &format!("the limit of {SECRETS_MAX} secrets is reached"),
            ));
        }
        self.secrets.push(draw());
        self.write()
    }

    /// Presents the secret with this fingerprint; the others are accepted still. Says whether there
    /// is such a secret.
    ///
    /// # Errors
    /// What the system says.
    pub fn present(&mut self, fingerprint: &str) -> Result<bool, TrustDirError> {
        let Some(at) = self.fingerprints().iter().position(|name| name == fingerprint) else {
            return Ok(false);
        };
        self.secrets[..=at].rotate_right(1);
        self.write().map(|()| true)
    }

    /// Removes every secret but the one that is presented.
    ///
    /// # Errors
    /// What the system says.
    pub fn remove_old(&mut self) -> Result<(), TrustDirError> {
        self.secrets.truncate(1);
        self.write()
    }

    fn write(&self) -> Result<(), TrustDirError> {
        files::replace(&self.path, text(&self.secrets).as_bytes())
    }
}

/// The secrets in the text of a `cluster.key`, as hex digits. The error tells no digit of one.
///
/// Blank lines, Windows' line ends and its byte order mark say nothing: the file was mailed, or
/// saved by an editor.
pub(crate) fn secrets_in(text: &str) -> Result<Vec<Zeroizing<String>>, String> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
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

fn text(secrets: &[Zeroizing<String>]) -> Zeroizing<String> {
    // Written into its final size: a string that grows leaves copies behind.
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

fn draw() -> Zeroizing<String> {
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

//! The credential files that define cluster membership.

use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;

use cairn_merkle::Digest;
use zeroize::Zeroizing;

use super::error::SecureError;
use super::name::NamePattern;
use crate::directory;

/// Where to find what proves membership.
#[derive(Clone, Debug)]
pub struct CredentialFiles {
    /// The cluster's secrets, `cluster.key`. There may be none.
    pub secret: PathBuf,
    /// Certificates of a company's own authority, shown rather than the secret's. Both are accepted,
    /// so that a cluster can move from one to the other.
    pub pki: Option<PkiFiles>,
    /// The cluster's id. Without a secret and a PKI it stands in for the secret.
    pub cluster: Digest,
}

/// PEM files that a company's authority (cert-manager, SPIFFE, files) made.
#[derive(Clone, Debug)]
pub struct PkiFiles {
    /// This node's certificate, then its issuers up to the authority.
    pub certificate: PathBuf,
    /// Its key.
    pub key: PathBuf,
    /// The authorities that sign agents.
    pub authority: PathBuf,
    /// Which names are agents': an authority signs more than agents.
    pub names: Vec<NamePattern>,
}

/// What the files held.
pub(super) struct Contents {
    pub(super) secrets: Option<Zeroizing<Vec<u8>>>,
    pub(super) pki: Option<PkiContents>,
}

pub(super) struct PkiContents {
    pub(super) certificate: Vec<u8>,
    pub(super) key: Zeroizing<Vec<u8>>,
    pub(super) authority: Vec<u8>,
}

impl Contents {
    pub(super) fn read(files: &CredentialFiles) -> Result<Contents, SecureError> {
        let secrets = match fs::metadata(&files.secret) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            _ => Some(directory::read_secret(&files.secret)?),
        };
        let pki = match &files.pki {
            None => None,
            Some(files) => Some(PkiContents {
                certificate: directory::read(&files.certificate)?,
                key: directory::read_secret(&files.key)?,
                authority: directory::read(&files.authority)?,
            }),
        };
        Ok(Contents { secrets, pki })
    }

    /// Tells whether files changed, without keeping them.
    pub(super) fn digest(&self) -> Digest {
        let secrets: &[u8] = self.secrets.as_deref().map_or(&[], |secrets| secrets);
        let mut parts = vec![secrets];
        if let Some(pki) = &self.pki {
            parts.extend([&pki.certificate[..], &pki.key, &pki.authority]);
        }
        Digest::derive("cairn 2026 credential files v1", &parts)
    }
}

//! The credential files that define cluster membership.

use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;

use cairn_merkle::Digest;
use zeroize::Zeroizing;

use super::error::CredentialError;
use super::name::NamePattern;
use crate::directory;

#[derive(Clone, Debug)]
pub struct CredentialFiles {
    /// The path of `cluster.key`, which need not exist.
    pub secret: PathBuf,
    /// Certificates from an external CA, presented in preference to those derived from the secret. Both kinds
    /// are accepted, so that a cluster can migrate between them.
    pub pki: Option<PkiFiles>,
    /// The cluster id, from which a fallback secret is derived if there is neither a secret nor a PKI.
    pub cluster: Digest,
}

/// PEM files from an external CA, such as cert-manager or SPIFFE.
#[derive(Clone, Debug)]
pub struct PkiFiles {
    /// This node's certificate, followed by its intermediates.
    pub certificate: PathBuf,
    pub key: PathBuf,
    /// The CAs that issue agent certificates.
    pub authority: PathBuf,
    /// Patterns for agent names, since the CAs may also certify other services.
    pub names: Vec<NamePattern>,
}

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
    pub(super) fn read(files: &CredentialFiles) -> Result<Contents, CredentialError> {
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

    /// Returns a digest for detecting changes without retaining the contents.
    pub(super) fn digest(&self) -> Digest {
        let secrets: &[u8] = self.secrets.as_deref().map_or(&[], |secrets| secrets);
        let mut parts = vec![secrets];
        if let Some(pki) = &self.pki {
            parts.extend([&pki.certificate[..], &pki.key, &pki.authority]);
        }
        Digest::derive("cairn 2026 credential files v1", &parts)
    }
}

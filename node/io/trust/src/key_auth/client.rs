//! The client's side of key authentication.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use cairn_bundle::key::SecretKey;
use cairn_bundle::trust::{Keyring, Refusal, Role, SignedKeyList, Succession, succession};
use cairn_merkle::Digest;
use cairn_platform::{Readers, Replacement};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

use super::error::KeyAuthError;
use super::message::{self, CLIENT_DOMAIN, CONTROLLER_DOMAIN, Greeting, KEYS_MAX, Proof};
use crate::directory;
use crate::tls::{HttpsClient, KEY_ALPN};

/// A client's signing keys, and the newest key list that it has seen.
pub struct KeyClient {
    keys: Vec<SecretKey>,
    known_lists: Option<PathBuf>,
    newest: Mutex<Option<SignedKeyList>>,
}

impl KeyClient {
    /// Uses up to four keys. The directory `known_lists` keeps each cluster's newest key list for later
    /// commands, so that a revoked `controller.key` cannot return with an old list.
    pub fn new(mut keys: Vec<SecretKey>, known_lists: Option<PathBuf>) -> KeyClient {
        keys.truncate(KEYS_MAX);
        KeyClient { keys, known_lists, newest: Mutex::default() }
    }

    /// Verifies that `host` is a controller of `cluster`, then authenticates. The caller must apply a timeout.
    pub async fn connect(
        &self,
        host: &str,
        stream: TcpStream,
        cluster: &Digest,
    ) -> Result<TlsStream<TcpStream>, KeyAuthError> {
        let connector = HttpsClient::for_key_auth()?;
        let mut tls = connector.connect(host, stream).await?;
        if tls.get_ref().1.alpn_protocol() != Some(KEY_ALPN) {
            return Err(KeyAuthError::Unsupported);
        }
        let binding = message::binding(&**tls.get_ref().1)?;
        let greeting: Greeting = message::read(&mut tls).await?;
        self.verify(&greeting, cluster, &binding)?;
        let proofs: Vec<_> =
            self.keys.iter().map(|key| Proof::sign(key, CLIENT_DOMAIN, &binding)).collect();
        message::write(&mut tls, &proofs).await?;
        Ok(tls)
    }

    pub(super) fn verify(
        &self,
        greeting: &Greeting,
        cluster: &Digest,
        binding: &[u8; 32],
    ) -> Result<(), KeyAuthError> {
        let presented = Keyring::open(&greeting.root, &greeting.list)?;
        if presented.cluster() != *cluster {
            return Err(KeyAuthError::OtherCluster {
                expected: *cluster,
                actual: presented.cluster(),
            });
        }
        // An outdated list alone is no error, because `keys send` must reach a controller that lags behind.
        let keyring = self.remember(presented)?;
        let key = match &greeting.proof {
            Some(proof) => {
                proof.verify(CONTROLLER_DOMAIN, binding).ok_or(KeyAuthError::BadSignature)?
            }
            None if greeting.is_controller => return Err(KeyAuthError::NoKey),
            None => return Err(KeyAuthError::NotController),
        };
        let mut entries = keyring.list().entries.iter();
        match entries.any(|entry| entry.key == key && entry.roles.contains(&Role::Controller)) {
            true => Ok(()),
            false => Err(KeyAuthError::NotListed { key: key.id(), serial: keyring.list().serial }),
        }
    }

    /// Returns the newest of `keyring` and the lists seen before, and keeps it.
    fn remember(&self, mut keyring: Keyring) -> Result<Keyring, KeyAuthError> {
        let mut newest = self.newest.lock().unwrap_or_else(PoisonError::into_inner);
        let file =
            self.known_lists.as_ref().map(|dir| dir.join(format!("{}.list", keyring.cluster())));
        let saved =
            file.as_ref().and_then(|file| SignedKeyList::decode(&directory::read(file).ok()?).ok());
        for known in newest.iter().chain(&saved) {
            match succession(&keyring, known) {
                Succession::Accept(newer) => keyring = *newer,
                Succession::Refused(Refusal::Forked) => {
                    let known = file.map_or("memory".to_owned(), |file| file.display().to_string());
                    return Err(KeyAuthError::Forked { known });
                }
                // A damaged file is replaced.
                Succession::Older | Succession::Refused(_) => {}
            }
        }
        if let Some(file) = file.filter(|_| saved.as_ref() != Some(keyring.signed())) {
            // A CI job's home directory may be read-only.
            let _ = save(&file, keyring.signed());
        }
        *newest = Some(keyring.signed().clone());
        Ok(keyring)
    }
}

fn save(path: &Path, list: &SignedKeyList) -> io::Result<()> {
    let dir = path.parent().unwrap_or(path);
    fs::create_dir_all(dir)?;
    Replacement::new(path, &list.encode(), Readers::Owner)?.commit()
}

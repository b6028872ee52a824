//! Loads the signing keys of a command, and converts key directory errors to command failures.

use std::path::Path;

use cairn_bundle::key::SecretKey;
use cairn_bundle::trust::Role;
use cairn_trust::directory::{self, TrustDirError};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

/// Loads the key that signs as `role`. A key that both publishes and operates may have either file name.
pub fn signing_key(dir: &Path, role: Role) -> Result<SecretKey, Failure> {
    let shared = || {
        let other = if role == Role::Publisher { Role::Operator } else { Role::Publisher };
        let key = directory::secret(dir, other).ok()?;
        // Without a key list here, the agent checks the role.
        let Ok(keyring) = directory::open_with(dir, None) else { return Some(key) };
        let has_role = keyring
            .list()
            .entries
            .iter()
            .any(|entry| entry.key == key.public() && entry.roles.contains(&role));
        has_role.then_some(key)
    };
    let key = if has_file(dir, role) { None } else { shared() };
    key.map_or_else(|| directory::secret(dir, role).map_err(|error| to_failure(&error)), Ok)
}

/// Loads the keys that authenticate to a controller. Exit code 2 if there is none.
pub fn credentials(dir: Option<&Path>) -> Result<Vec<SecretKey>, Failure> {
    const HINT: &str = "pass --keys (CAIRN_KEYS) a directory that contains your operator.key, publisher.key or bridge.key";
    let dir = dir.ok_or_else(|| {
        Failure::usage("an address with a fingerprint needs a signing key").hint(HINT)
    })?;
    let mut roles = vec![Role::Operator, Role::Publisher, Role::Bridge];
    roles.retain(|role| has_file(dir, *role));
    if roles.is_empty() {
        return Err(Failure::usage(format!(
            "{} is not a directory with a signing key",
            dir.display()
        ))
        .hint(HINT));
    }
    // A damaged publisher.key must not block a rollback.
    let mut keys: Vec<_> = roles.into_iter().map(|role| signing_key(dir, role)).collect();
    if keys.iter().any(Result::is_ok) {
        keys.retain(Result::is_ok);
    }
    keys.into_iter().collect()
}

pub(crate) fn has_file(dir: &Path, role: Role) -> bool {
    dir.join(directory::key_file(role)).exists()
}

pub fn to_failure(error: &TrustDirError) -> Failure {
    let exit = match error {
        TrustDirError::NotEmpty { .. }
        | TrustDirError::Exists { .. }
        | TrustDirError::Busy { .. } => Exit::Conflict,
        TrustDirError::File { .. }
        | TrustDirError::Exposed { .. }
        | TrustDirError::ReadOnly { .. }
        | TrustDirError::NoRoot { .. } => Exit::Usage,
        TrustDirError::Content { .. } => Exit::Findings,
    };
    Failure::new(exit, error.to_string()).hint(error.hint())
}

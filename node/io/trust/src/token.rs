//! Bearer tokens for the remote API: JSON Web Tokens (RFC 7519) signed with an operator key using EdDSA
//! (RFC 8037). Each agent verifies them locally against its key list, which also gives a token its signer's scope.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cairn_bundle::key::SecretKey;
use cairn_bundle::trust::Role;
use cairn_bundle::value::instant_text;
use cairn_merkle::Digest;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::identity::Verifier;

/// Maximum lifetime of a token, which limits the damage of a leak.
pub const TTL_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// Maximum time by which the issuer's clock may be ahead.
const SKEW_MAX: Duration = Duration::from_secs(5 * 60);

/// Maximum length of a token. Cairn's tokens have about 300 characters.
const CHARS_MAX: usize = 2048;

const ALGORITHM: &str = "EdDSA";

/// The permissions that a token grants. Each role includes the preceding ones.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum,
)]
#[serde(rename_all = "lowercase")]
pub enum TokenRole {
    /// Read, evaluate, consume events
    Reader,
    /// As reader, and also publish events and upload versions
    Publisher,
}

impl fmt::Display for TokenRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            TokenRole::Reader => "reader",
            TokenRole::Publisher => "publisher",
        })
    }
}

/// The permissions of a valid token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    pub role: TokenRole,
    /// The channel patterns of the signer's key, or else all channels of its rule sets. `None` if it is not limited.
    pub scope: Option<Vec<String>>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("it is not a token created by `cairn token`")]
    Malformed,
    #[error("it is for cluster {theirs}, but this agent belongs to cluster {ours}")]
    Foreign { theirs: String, ours: String },
    /// No operator of this cluster signed the token.
    #[error(
        "key {key} is not an operator key in this agent's key list, or its signature is invalid"
    )]
    Untrusted { key: String },
    #[error("it expired at {end}, and the time on this agent is {now}")]
    Expired { end: String, now: String },
    /// The lifetime exceeds [`TTL_MAX`].
    #[error("it is valid for {hours} hours, limit 24")]
    TooLong { hours: u64 },
}

impl TokenError {
    /// Returns a stable error code for API clients and metrics.
    pub fn code(&self) -> &'static str {
        match self {
            TokenError::Malformed => "token-malformed",
            TokenError::Foreign { .. } => "token-foreign",
            TokenError::Untrusted { .. } => "token-untrusted",
            TokenError::Expired { .. } => "token-expired",
            TokenError::TooLong { .. } => "token-too-long",
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Header {
    alg: String,
    typ: String,
    kid: String,
}

#[derive(Serialize, Deserialize)]
struct Claims {
    aud: String,
    role: TokenRole,
    iat: u64,
    exp: u64,
}

/// Issues a token for the cluster with this id.
pub fn issue(
    operator: &SecretKey,
    cluster: &Digest,
    role: TokenRole,
    ttl: Duration,
    now: SystemTime,
) -> String {
    let kid = operator.public().id().to_string();
    let header = Header { alg: ALGORITHM.to_owned(), typ: "JWT".to_owned(), kid };
    let iat = seconds(now);
    let claims = Claims { aud: cluster.to_string(), role, iat, exp: iat + ttl.as_secs() };
    let signed = format!("{}.{}", encode_part(&header), encode_part(&claims));
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(operator.sign_token(&signed)))
}

/// Returns a token's permissions, if a trusted operator signed it for this cluster and it has not expired.
pub fn check(token: &str, verifier: &Verifier, now: SystemTime) -> Result<Grant, TokenError> {
    let (header, claims, signed, signature) = parse(token).ok_or(TokenError::Malformed)?;
    let cluster = verifier.cluster();
    if claims.aud != cluster.to_string() {
        let theirs = claims.aud.chars().take(12).collect();
        return Err(TokenError::Foreign { theirs, ours: cluster.short() });
    }
    // The key and its scope must come from one list: a later one that revokes the key has no scope for it.
    let keyring = verifier.keyring();
    let operators = keyring.list().entries.iter().filter(|one| one.roles.contains(&Role::Operator));
    let key = operators.map(|one| one.key).find(|key| key.id().to_string() == header.kid);
    let Some(key) = key.filter(|key| key.verify_token(signed, &signature)) else {
        return Err(TokenError::Untrusted { key: header.kid });
    };
    let now = seconds(now);
    if claims.exp <= now {
        return Err(TokenError::Expired { end: format_time(claims.exp), now: format_time(now) });
    }
    // A clock that is ahead must not make a token last longer.
    let start = claims.iat.min(now.saturating_add(SKEW_MAX.as_secs()));
    let lifetime = claims.exp.saturating_sub(start);
    if lifetime > TTL_MAX.as_secs() {
        return Err(TokenError::TooLong { hours: lifetime / 3600 });
    }
    let scope = keyring.scope(key.id()).map(<[String]>::to_vec).or_else(|| {
        Some(keyring.rulesets(key.id())?.iter().map(|name| format!("{name}/*")).collect())
    });
    Ok(Grant { role: claims.role, scope })
}

fn parse(token: &str) -> Option<(Header, Claims, &str, [u8; 64])> {
    if token.len() > CHARS_MAX {
        return None;
    }
    let (signed, signature) = token.rsplit_once('.')?;
    let (header, claims) = signed.split_once('.')?;
    let header: Header = decode_part(header).filter(|header: &Header| header.alg == ALGORITHM)?;
    Some((
        header,
        decode_part(claims)?,
        signed,
        URL_SAFE_NO_PAD.decode(signature).ok()?.try_into().ok()?,
    ))
}

fn encode_part(value: &impl Serialize) -> String {
    // Serializing structs of strings and numbers cannot fail.
    URL_SAFE_NO_PAD.encode(serde_json::to_vec(value).unwrap_or_default())
}

fn decode_part<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}

fn seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

fn format_time(seconds: u64) -> String {
    instant_text(i64::try_from(seconds).unwrap_or(i64::MAX).saturating_mul(1000))
}

#[cfg(test)]
mod tests {
    use cairn_bundle::trust::{KeyEntry, KeyList, Keyring, SignedKeyList};

    use super::*;

    /// A cluster whose operator and publisher have the seeds 2 and 3.
    fn cluster(root: u8) -> Verifier {
        let root = SecretKey::from_seed([root; 32]);
        let entry = |seed, role| KeyEntry {
            key: SecretKey::from_seed([seed; 32]).public(),
            name: "somebody".to_owned(),
            roles: vec![role],
        };
        let list = KeyList::new(1, vec![entry(2, Role::Operator), entry(3, Role::Publisher)]);
        let list = SignedKeyList::sign(&root, &list).unwrap();
        Verifier::new(Keyring::open(&root.public(), &list).unwrap())
    }

    #[test]
    fn token_has_the_scope_that_the_current_key_list_gives_its_signer() {
        let (verifier, ci) = (cluster(1), SecretKey::from_seed([3; 32]));
        let token = issue(&ci, &verifier.cluster(), TokenRole::Reader, TTL_MAX, UNIX_EPOCH);
        let mut draft = verifier.keyring().draft();
        draft.list.entries[1].roles.push(Role::Operator);
        draft.limit_publisher(ci.public().id(), vec!["hunt".to_owned()]).unwrap();
        let list = draft.sign(&SecretKey::from_seed([1; 32])).unwrap();
        verifier.install_list(&list.encode()).unwrap();
        let scope = |token: &str| check(token, &verifier, UNIX_EPOCH).unwrap().scope;
        assert_eq!(scope(&token), Some(vec!["hunt/*".to_owned()]));
        let operator = SecretKey::from_seed([2; 32]);
        let token = issue(&operator, &verifier.cluster(), TokenRole::Reader, TTL_MAX, UNIX_EPOCH);
        assert_eq!(scope(&token), None);
    }

    #[test]
    fn token_must_be_operator_signed_for_this_cluster_and_unexpired() {
        let (own, other) = (cluster(1), cluster(9));
        let now = UNIX_EPOCH + Duration::from_secs(1_800_000_000);
        let hour = Duration::from_secs(3600);
        let signed_by = |seed, ttl| {
            let key = SecretKey::from_seed([seed; 32]);
            issue(&key, &own.cluster(), TokenRole::Reader, ttl, now)
        };
        let code = |token: &str, verifier, now| {
            check(token, verifier, now).map(|grant| grant.role).map_err(|e| e.code())
        };
        let token = signed_by(2, hour);
        assert_eq!(code(&token, &own, now), Ok(TokenRole::Reader));
        assert_eq!(code(&token, &own, now + hour), Err("token-expired"));
        assert_eq!(code(&token, &other, now), Err("token-foreign"));
        assert_eq!(code(&signed_by(3, hour), &own, now), Err("token-untrusted"));
        assert_eq!(code(&signed_by(2, TTL_MAX + hour), &own, now), Err("token-too-long"));
        // Signed by a machine whose clock is ahead.
        assert_eq!(code(&signed_by(2, TTL_MAX), &own, now - SKEW_MAX), Ok(TokenRole::Reader));
        assert_eq!(code(&token, &own, now - 2 * TTL_MAX), Err("token-too-long"));

        // Tampered and malformed tokens are rejected.
        let (signed, signature) = token.rsplit_once('.').unwrap();
        let (header, claims) = signed.split_once('.').unwrap();
        let claims = String::from_utf8(URL_SAFE_NO_PAD.decode(claims).unwrap()).unwrap();
        let escalated = URL_SAFE_NO_PAD.encode(claims.replace("reader", "publisher").as_bytes());
        let escalated = format!("{header}.{escalated}.{signature}");
        assert_eq!(code(&escalated, &own, now), Err("token-untrusted"));
        let none = URL_SAFE_NO_PAD.encode(br#"{"alg":"none","typ":"JWT","kid":""}"#);
        let none = format!("{none}.{}.", URL_SAFE_NO_PAD.encode(claims.as_bytes()));
        for text in ["", "..", "a.b.c", &none, &token[1..], &"a".repeat(CHARS_MAX + 1)] {
            assert_eq!(code(text, &own, now), Err("token-malformed"), "{text}");
        }
    }
}

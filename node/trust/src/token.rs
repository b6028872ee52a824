//! Bearer tokens for the remote API: JSON Web Tokens (RFC 7519) signed with an operator key using EdDSA
//! (RFC 8037). Each agent verifies them locally against its key list.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cairn_bundle::key::SecretKey;
use cairn_bundle::value::instant_text;
use cairn_merkle::Digest;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::identity::Verifier;

/// Longest time that a token is good for: one that leaked ends by itself.
pub const TTL_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// How far the clock of whoever signs may be ahead.
const SKEW_MAX: Duration = Duration::from_secs(5 * 60);

/// Longest text that is read as a token. Ours have about 300 characters.
const CHARS_MAX: usize = 2048;

const ALGORITHM: &str = "EdDSA";

/// What a token lets its holder do. The later role may do all that the earlier one may.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum,
)]
#[serde(rename_all = "lowercase")]
pub enum TokenRole {
    /// Read, evaluate, consume events
    Reader,
    /// The same, publish events, upload versions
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

/// A token that opens nothing here.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// It is something else.
    #[error("it is not a token created by `cairn token`")]
    Malformed,
    /// Another cluster's.
    #[error("it is for cluster {theirs}, but this agent belongs to cluster {ours}")]
    Foreign {
        /// The cluster that it names.
        theirs: String,
        /// The agent's own.
        ours: String,
    },
    /// No operator of this cluster signed it.
    #[error(
        "key {key} is not an operator key in this agent's key list, or its signature is invalid"
    )]
    Untrusted {
        /// The key that it names.
        key: String,
    },
    /// Its time is over.
    #[error("it expired at {end}, and the time on this agent is {now}")]
    Expired {
        /// When.
        end: String,
        /// The time here.
        now: String,
    },
    /// It would be good for longer than any token may be.
    #[error("it is valid for {hours} hours, limit 24")]
    TooLong {
        /// Its time.
        hours: u64,
    },
}

impl TokenError {
    /// A stable word for programs and figures.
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

/// Makes a token for the cluster with this id.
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
    let signed = format!("{}.{}", part(&header), part(&claims));
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(operator.sign_token(&signed)))
}

/// What a token lets its holder do, if an operator whom `verifier` believes signed it for this
/// cluster and its time is not over.
///
/// # Errors
/// Why it opens nothing.
pub fn check(token: &str, verifier: &Verifier, now: SystemTime) -> Result<TokenRole, TokenError> {
    let (header, claims, signed, signature) = read(token).ok_or(TokenError::Malformed)?;
    let cluster = verifier.cluster();
    if claims.aud != cluster.to_string() {
        let theirs = claims.aud.chars().take(12).collect();
        return Err(TokenError::Foreign { theirs, ours: cluster.short() });
    }
    let key = verifier.operator(&header.kid);
    if !key.is_some_and(|key| key.verify_token(signed, &signature)) {
        return Err(TokenError::Untrusted { key: header.kid });
    }
    let now = seconds(now);
    if claims.exp <= now {
        return Err(TokenError::Expired { end: text(claims.exp), now: text(now) });
    }
    // A clock that is ahead must not make a token last longer.
    let begins = claims.iat.min(now.saturating_add(SKEW_MAX.as_secs()));
    let lasts = claims.exp.saturating_sub(begins);
    if lasts > TTL_MAX.as_secs() {
        return Err(TokenError::TooLong { hours: lasts / 3600 });
    }
    Ok(claims.role)
}

fn read(token: &str) -> Option<(Header, Claims, &str, [u8; 64])> {
    if token.len() > CHARS_MAX {
        return None;
    }
    let (signed, signature) = token.rsplit_once('.')?;
    let (header, claims) = signed.split_once('.')?;
    let header: Header = json(header).filter(|header: &Header| header.alg == ALGORITHM)?;
    Some((header, json(claims)?, signed, URL_SAFE_NO_PAD.decode(signature).ok()?.try_into().ok()?))
}

fn part(value: &impl Serialize) -> String {
    // Two structures of texts and numbers: they have no way to fail.
    URL_SAFE_NO_PAD.encode(serde_json::to_vec(value).unwrap_or_default())
}

fn json<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}

fn seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

fn text(seconds: u64) -> String {
    instant_text(i64::try_from(seconds).unwrap_or(i64::MAX).saturating_mul(1000))
}

#[cfg(test)]
mod tests {
    use cairn_bundle::trust::{KeyEntry, KeyList, Keyring, Role, SignedKeyList};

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
    fn only_an_operators_token_for_this_cluster_counts_until_it_ends() {
        let (own, other) = (cluster(1), cluster(9));
        let now = UNIX_EPOCH + Duration::from_secs(1_800_000_000);
        let hour = Duration::from_secs(3600);
        let by = |seed, ttl| {
            let key = SecretKey::from_seed([seed; 32]);
            issue(&key, &own.cluster(), TokenRole::Reader, ttl, now)
        };
        let code = |token: &str, verifier, now| check(token, verifier, now).map_err(|e| e.code());
        let token = by(2, hour);
        assert_eq!(code(&token, &own, now), Ok(TokenRole::Reader));
        assert_eq!(code(&token, &own, now + hour), Err("token-expired"));
        assert_eq!(code(&token, &other, now), Err("token-foreign"));
        assert_eq!(code(&by(3, hour), &own, now), Err("token-untrusted"));
        assert_eq!(code(&by(2, TTL_MAX + hour), &own, now), Err("token-too-long"));
        // Signed by a machine whose clock is ahead.
        assert_eq!(code(&by(2, TTL_MAX), &own, now - SKEW_MAX), Ok(TokenRole::Reader));
        assert_eq!(code(&token, &own, now - 2 * TTL_MAX), Err("token-too-long"));

        // Nothing in it can be changed, and nothing else is taken for one.
        let (signed, signature) = token.rsplit_once('.').unwrap();
        let (header, claims) = signed.split_once('.').unwrap();
        let claims = String::from_utf8(URL_SAFE_NO_PAD.decode(claims).unwrap()).unwrap();
        let more = URL_SAFE_NO_PAD.encode(claims.replace("reader", "publisher").as_bytes());
        let more = format!("{header}.{more}.{signature}");
        assert_eq!(code(&more, &own, now), Err("token-untrusted"));
        let none = URL_SAFE_NO_PAD.encode(br#"{"alg":"none","typ":"JWT","kid":""}"#);
        let none = format!("{none}.{}.", URL_SAFE_NO_PAD.encode(claims.as_bytes()));
        for text in ["", "..", "a.b.c", &none, &token[1..], &"a".repeat(CHARS_MAX + 1)] {
            assert_eq!(code(text, &own, now), Err("token-malformed"), "{text}");
        }
    }
}

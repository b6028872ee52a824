//! Signing the next directive of a channel and submitting it to an agent.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use cairn_control::command::{Author, Change};
use cairn_trust::identity;
use cairn_types::channels::{Channel, Proposed};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::status::{CoordinatorStatus, Status};
use hyper::Method;

use crate::signer::Signer;
use crate::{ApiResponse, Client};

/// Timeout for the status request that checks coordinator reachability.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// A signed directive, ready to be submitted.
pub struct Prepared {
    channel: String,
    expected: u64,
    break_glass: bool,
    body: Bytes,
}

/// Signs the directive that applies `change` to the channel's current state, with the key in `keys`.
///
/// # Errors
/// Exit code 7 on a frozen channel, 2 without a key.
pub async fn prepare(
    client: &Client,
    keys: Option<&Path>,
    current: &Channel,
    change: &Change,
    author: &Author,
) -> Result<Prepared, Failure> {
    let signer = Signer::open(&key_dir(keys)?)?;
    let directive =
        change.directive(current, author, signer.delegation(client, &change.target).await?)?;
    let signed = identity::sign_directive(&directive, &signer.key).map_err(over_limit)?;
    let body = postcard::to_vec(&signed)
        .map_err(|error| Failure::internal(format!("cannot encode the directive: {error}")))?;
    Ok(Prepared {
        channel: current.channel.clone(),
        expected: current.generation,
        break_glass: change.break_glass,
        body: body.into(),
    })
}

/// The error for a directive that cannot be encoded.
pub fn over_limit(fault: impl std::fmt::Display) -> Failure {
    Failure::usage(format!("the directive exceeds a limit: {fault}"))
        .hint("shorten --reason or --steps")
}

impl Prepared {
    /// Submits the directive to the agent.
    ///
    /// # Errors
    /// Exit code 7 after a concurrent change, 6 when the coordinator is needed and unreachable.
    pub async fn submit(self, client: &Client) -> Result<Proposed, Failure> {
        let headers = [
            ("content-type", "application/octet-stream".to_owned()),
            ("if-match", format!("\"{}\"", self.expected)),
        ];
        let path = format!("/v1/channels/{}", self.channel);
        let sent = client.send(Method::POST, &path, &headers, self.body).await;
        match sent.and_then(ApiResponse::decode) {
            Err(failure) if !self.break_glass => Err(explain_failure(client, failure).await),
            result => result,
        }
    }
}

/// Improves the error of a change that timed out or could not be submitted. If the coordinator is
/// unreachable, it reports that instead of the timeout, and suggests a break-glass rollback.
pub async fn explain_failure(client: &Client, failure: Failure) -> Failure {
    const HINT: &str = "live versions keep serving; a break-glass rollback works without the \
                        coordinator: `cairn rollback --channel CHANNEL --break-glass --reason TEXT`";
    match failure.exit {
        Exit::Unreachable => Failure { hint: failure.hint.or(Some(HINT.to_owned())), ..failure },
        Exit::Timeout => match coordinator_error(client).await {
            Some(detail) => Failure::new(
                Exit::Unreachable,
                format!("the coordinator is unreachable ({detail}): {}", failure.message),
            )
            .hint(HINT),
            None => failure,
        },
        _ => failure,
    }
}

/// Returns the agent's coordinator error. `None` if there is none, or if the status request fails.
async fn coordinator_error(client: &Client) -> Option<String> {
    let status: Status = client.with_timeout(STATUS_TIMEOUT).read("/v1/status").await.ok()?;
    let CoordinatorStatus { reachable, detail, .. } = status.coordinator;
    (!reachable).then(|| detail.unwrap_or_else(|| "no response yet".to_owned()))
}

/// Returns the operator's key directory. Fails with exit code 2 if the setting is missing.
pub fn key_dir(keys: Option<&Path>) -> Result<PathBuf, Failure> {
    keys.map(Path::to_owned).ok_or_else(|| {
        Failure::new(Exit::Usage, "the setting --keys (CAIRN_KEYS) is missing")
            .hint("set it to your key directory; `cairn dev` prints one")
    })
}

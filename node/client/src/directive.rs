//! Signing the next directive of a channel and submitting it to an agent.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use cairn_control::command::{self, Author, Caller, Change};
use cairn_trust::identity;
use cairn_types::channels::{Channel, Proposed};
use cairn_types::clock::wall_ms;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::status::{CoordinatorStatus, Status};
use hyper::Method;

use crate::signer::Signer;
use crate::{Answer, Client};

/// How long an agent may take to say whether it reaches its coordinator.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);

/// A signed directive, ready to be submitted.
pub struct Prepared {
    channel: String,
    expected: u64,
    break_glass: bool,
    body: Bytes,
}

/// Signs the directive that applies `change` to `now`, with the key in `keys`.
///
/// # Errors
/// Exit code 7 on a frozen channel, 2 without a key.
pub async fn prepare(
    client: &Client,
    keys: Option<&Path>,
    now: &Channel,
    change: &Change,
    author: &Author,
) -> Result<Prepared, Failure> {
    let signer = Signer::open(&key_dir(keys)?)?;
    let directive = change.directive(now, author, signer.mandate(client, &change.target).await?)?;
    let signed = identity::sign_directive(&directive, &signer.key).map_err(|fault| {
        Failure::usage(format!("the directive exceeds a limit: {fault}")).hint("shorten --reason")
    })?;
    let body = postcard::to_stdvec(&signed)
        .map_err(|error| Failure::internal(format!("cannot encode the directive: {error}")))?;
    Ok(Prepared {
        channel: now.channel.clone(),
        expected: now.generation,
        break_glass: change.break_glass,
        body: body.into(),
    })
}

impl Prepared {
    /// Submits it.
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
        match sent.and_then(Answer::decode) {
            Err(failure) if !self.break_glass => Err(undecided(client, failure).await),
            answered => answered,
        }
    }
}

/// Records that the rollback of `caller` was reported as done.
///
/// # Errors
/// As [`Client::send`].
pub async fn send_receipt(
    client: &Client,
    channel: &str,
    caller: &Caller<'_>,
    signer: &Signer,
) -> Result<(), Failure> {
    let now = crate::channel::read(client, channel).await?;
    let Some(receipt) = command::receipt(&now, caller, wall_ms()) else { return Ok(()) };
    let body = cairn_trust::receipt::sign(&receipt, &signer.key).body;
    let headers = [("content-type", "application/octet-stream".to_owned())];
    client.send(Method::POST, "/v1/receipts", &headers, body).await?.success().map(drop)
}

/// A change that was not decided in time, or not at all: when the reason is a coordinator that is
/// away, say so rather than that time ran out, and say what works without it.
pub async fn undecided(client: &Client, failure: Failure) -> Failure {
    const HINT: &str = "live versions keep serving; a break-glass rollback works without the \
                        coordinator: `cairn rollback --break-glass --reason TEXT`";
    match failure.exit {
        Exit::Unreachable => Failure { hint: failure.hint.or(Some(HINT.to_owned())), ..failure },
        Exit::Timeout => match coordinator_away(client).await {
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

/// Why the agent does not reach its coordinator; none when it does, or cannot be asked.
async fn coordinator_away(client: &Client) -> Option<String> {
    let status: Status = client.within(ASK_TIMEOUT).read("/v1/status").await.ok()?;
    let CoordinatorStatus { reachable, detail, .. } = status.coordinator;
    (!reachable).then(|| detail.unwrap_or_else(|| "no response yet".to_owned()))
}

/// The directory with the operator's keys.
///
/// # Errors
/// Exit code 2 when the setting is missing.
pub fn key_dir(keys: Option<&Path>) -> Result<PathBuf, Failure> {
    keys.map(Path::to_owned).ok_or_else(|| {
        Failure::new(Exit::Usage, "the setting --keys (CAIRN_KEYS) is missing")
            .hint("set it to your key directory; `cairn dev` prints one")
    })
}

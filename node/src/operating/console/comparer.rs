//! Compares two published versions for a page, and shows the best result that is ready in time.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cairn_authoring::plan::{self, checkout};
use cairn_authoring::version::Version;
use cairn_client::compare::SMALL_ENVELOPE_BYTES;
use cairn_client::{Client, escape};
use cairn_types::channels::History;
use cairn_types::failure::Failure;
use maud::{Html, html};
use tokio::time::{Instant, timeout_at};

use super::super::history;
use super::super::summary::REVERTS_TIMEOUT;

/// Resource limits for a comparison.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// The wait for the whole comparison, with its odds and examples.
    pub(super) timeout: Duration,
    /// The wait for the edits and their sources.
    edits_timeout: Duration,
    /// Versions with a larger envelope are not downloaded.
    pub(super) envelope_bytes_max: u32,
}

/// For a form's preview, which must not delay a rollback.
pub(super) const PREVIEW: Limits = Limits {
    timeout: Duration::from_secs(3),
    edits_timeout: Duration::from_secs(3),
    envelope_bytes_max: SMALL_ENVELOPE_BYTES,
};
/// For a release, whose form waits as long for the search for reverts.
pub(super) const APPROVAL: Limits = Limits { edits_timeout: REVERTS_TIMEOUT, ..PREVIEW };
/// For an explicitly requested comparison.
pub(super) const REQUESTED: Limits = Limits {
    timeout: Duration::from_secs(60),
    edits_timeout: Duration::from_secs(60),
    envelope_bytes_max: u32::MAX,
};

pub(super) struct Comparer {
    pub(super) client: Client,
    /// Where to look for sources, instead of the working directory's repository.
    pub(super) rules: Option<PathBuf>,
    /// Fetches the revisions that the checkout lacks.
    pub(super) git: Option<Arc<super::git::Repository>>,
}

type Pair = [Arc<Version>; 2];

impl Comparer {
    /// Renders the changes from the first version to the second, or the error.
    pub(super) async fn render(
        &self,
        channel: &str,
        [old, new]: [&str; 2],
        limits: Limits,
    ) -> Html {
        let start = Instant::now();
        let compare = async |pair: &Pair, markup: fn(&Version, &Version, &str) -> _| {
            let for_more = plan::history_command(channel, [old, new]);
            run(pair, move |[old, new]| markup(old, new, &for_more)).await
        };
        let mut partial = None;
        let edits = timeout_at(start + limits.edits_timeout, async {
            let Some(pair) = self.download(channel, [old, new], limits).await? else {
                return Ok(None);
            };
            partial = Some(compare(&pair, plan::quick_markup).await?);
            let (rules, git) = (self.rules.clone(), self.git.clone());
            // This goes on after a timeout, so the next page has the sources.
            let found = run(&pair, move |pair| {
                if let Some(git) = git.filter(|git| pair.iter().any(|one| git.lacks(&one.revision)))
                {
                    // Without the sources, the comparison says that they are missing.
                    let _ = git.fetch();
                }
                Ok(pair
                    .each_ref()
                    .map(|one| checkout::with_sources(rules.as_deref(), one).map(Arc::new)))
            });
            let found = found.await?;
            let pair = [0, 1].map(|side| found[side].as_ref().unwrap_or(&pair[side]).clone());
            if found.iter().any(Option::is_some) {
                partial = Some(compare(&pair, plan::quick_markup).await?);
            }
            Ok(Some(pair))
        });
        let whole = match edits.await {
            Ok(Ok(Some(pair))) => {
                let whole = compare(&pair, plan::whole_markup);
                timeout_at(start + limits.timeout, whole).await.map(|done| done.map(Some))
            }
            other => other.map(|done| done.map(|_| None)),
        };
        let reason = match (whole, &partial) {
            (Ok(Ok(Some(changes))), _) => return changes,
            (Ok(Err(Failure { message, .. })), _) => return html! { p { "Not shown: " (message) } },
            (Ok(Ok(None)), _) => "The versions are too large for a preview: ",
            (Err(_), None) => "The comparison timed out: ",
            (Err(_), Some(_)) => {
                "These are all the edits, but their odds, examples or sources take longer: "
            }
        };
        html! {
            @if let Some(partial) = partial { (partial) }
            p {
                (reason)
                a href=(format!("/changes?channel={}&old={}&new={}", escape(channel), escape(old), escape(new))) {
                    "changes in " (new) " from " (old)
                }
            }
        }
    }

    /// Returns `None` if a version is too large.
    async fn download(
        &self,
        channel: &str,
        [old, new]: [&str; 2],
        limits: Limits,
    ) -> Result<Option<Pair>, Failure> {
        let client = &self.client;
        let known: History = client.read(&format!("/v1/channels/{channel}/history")).await?;
        let (old, new) =
            (history::find(client, &known, old).await?, history::find(client, &known, new).await?);
        if old.envelope_bytes.max(new.envelope_bytes) > limits.envelope_bytes_max {
            return Ok(None);
        }
        let pair = [Version::download(client, &old).await?, Version::download(client, &new).await?];
        Ok(Some(pair.map(Arc::new)))
    }
}

async fn run<T: Send + 'static>(
    pair: &Pair,
    work: impl FnOnce(&Pair) -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let pair = pair.clone();
    let task = tokio::task::spawn_blocking(move || work(&pair));
    task.await.map_err(|error| Failure::internal(error.to_string()))?
}

//! The limits of a request's client: the scope of its signing keys or of its token's signer, and the token's role.
//!
//! The guard applies the scope to the [`Subject`] of the route. A handler of [`Subject::Handler`] applies it itself.

use std::convert::Infallible;

use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;
use cairn_core::Privilege;
use cairn_gossip::policy::covers;
use cairn_merkle::Digest;
use cairn_types::problem::Problem;
use cairn_types::query::{Path, Query};
use cairn_types::text::name_list;
use serde::Deserialize;

use crate::{Api, stored};

/// The part of a request that selects the rule set, which must be in the scope of the client's key or token.
#[derive(Clone, Copy)]
pub(crate) enum Subject {
    /// None: the route returns an overview of the fleet. It must change nothing.
    Fleet,
    /// Every channel, so the client must have no scope.
    AllChannels,
    /// The body, which is verified against the scope of the key that signed it.
    SignedBody,
    /// The channels or consumers that the handler acts on, which it checks with the request's `Caller`.
    Handler,
    /// `{ruleset}` in the path.
    Path,
    /// `?channel=`, or else the only channel.
    Channel,
    /// The same, and the scope must include that very channel.
    ExactChannel,
    /// `?channel=`, if present.
    ChannelOrFleet,
    /// `?ruleset=`, or else the channel.
    RulesetOrChannel,
    /// `?digest=`, or else the channel.
    DigestOrChannel,
}

/// A request's client. The default, a local client, has no limits.
#[derive(Clone, Default)]
pub struct Caller {
    /// For a publisher's key, its scope holds rule sets instead of channel patterns.
    pub(crate) privilege: Privilege,
    pub(crate) has_token: bool,
}

impl<S: Sync> FromRequestParts<S> for Caller {
    type Rejection = Infallible;

    async fn from_request_parts(request: &mut Parts, _: &S) -> Result<Caller, Infallible> {
        Ok(request.extensions.remove().unwrap_or_default())
    }
}

impl Caller {
    /// Checks the request's `subject` against the scope, and leaves the caller for the handler.
    pub(crate) async fn admit(
        self,
        api: &Api,
        subject: Subject,
        request: &mut Parts,
    ) -> Result<(), Problem> {
        if let Some(scope) = &self.privilege.scope {
            if matches!(subject, Subject::AllChannels) {
                return Err(self.refuse("every channel"));
            }
            if let Some(target) = target(api, subject, request).await? {
                let is_covered = match subject {
                    Subject::ExactChannel => self.covers(&target),
                    _ => scope.iter().any(|pattern| ruleset_of(pattern) == target),
                };
                if !is_covered {
                    let hint = "choose a channel in that scope with --channel, or use another key";
                    return Err(self.refuse(&target).hint(hint));
                }
            }
        }
        request.extensions.insert(self);
        Ok(())
    }

    fn covers(&self, channel: &str) -> bool {
        self.privilege.scope.as_ref().is_none_or(|scope| covers(scope, channel))
    }

    /// Fails with 403 unless the scope includes `channel`.
    pub(crate) fn check(&self, channel: &str) -> Result<(), Problem> {
        if self.covers(channel) { Ok(()) } else { Err(self.refuse(channel)) }
    }

    /// Like [`Caller::check`], for an event. One without a channel also reaches other rule sets.
    pub(crate) fn check_event(&self, channel: Option<&str>) -> Result<(), Problem> {
        match (channel, &self.privilege.scope) {
            (Some(channel), _) => self.check(channel),
            (None, None) => Ok(()),
            (None, Some(_)) => Err(self
                .refuse("every channel that an event without `channel` reaches")
                .hint("set the event's `channel` to one in that scope")),
        }
    }

    /// Returns the agent's channels that the scope includes. Fails with 403 if a scope includes none.
    pub(crate) fn served(&self, api: &Api) -> Result<Vec<String>, Problem> {
        let served = api.agent.channels();
        let channels: Vec<_> = served.iter().filter(|name| self.covers(name)).cloned().collect();
        match (&channels[..], &self.privilege.scope) {
            ([], Some(_)) if served.is_empty() => Err(self
                .refuse("every channel")
                .hint("add ?channel=, because this agent serves none")),
            ([], Some(_)) => Err(self.refuse(&name_list(served))),
            _ => Ok(channels),
        }
    }

    /// Returns the 403 for a request about `target`.
    fn refuse(&self, target: &str) -> Problem {
        let scope = self.privilege.scope.as_deref().unwrap_or_default().join(", ");
        let (noun, hint) = match self.has_token {
            true => ("token", "create the token with a key whose scope includes it"),
            false => ("key", "use a key whose scope includes it"),
        };
        let title = format!("the {noun} is not authorized for this request");
        Problem::of(StatusCode::FORBIDDEN, "out-of-scope", &title)
            .detail(format!(
                "the {noun} is limited to {scope}, which does not include {target:.128}"
            ))
            .hint(hint)
    }
}

fn ruleset_of(channel: &str) -> &str {
    channel.split_once('/').map_or(channel, |(ruleset, _)| ruleset)
}

/// The query parameters that can select a rule set.
#[derive(Deserialize)]
struct Selection {
    channel: Option<String>,
    ruleset: Option<String>,
    digest: Option<Digest>,
}

/// Returns the rule set that the route's handler will use, or the channel for [`Subject::ExactChannel`].
/// Returns `None` if the head of the request selects none.
async fn target(
    api: &Api,
    subject: Subject,
    request: &mut Parts,
) -> Result<Option<String>, Problem> {
    let Query(query) = Query::<Selection>::from_request_parts(request, api).await?;
    let channel = match (subject, query) {
        (Subject::Fleet | Subject::AllChannels | Subject::SignedBody | Subject::Handler, _)
        | (Subject::ChannelOrFleet, Selection { channel: None, .. }) => {
            return Ok(None);
        }
        (Subject::Path, _) => {
            let Path((ruleset, _)) =
                Path::<(String, String)>::from_request_parts(request, api).await?;
            return Ok(Some(ruleset));
        }
        (Subject::RulesetOrChannel, Selection { ruleset: Some(ruleset), .. }) => {
            return Ok(Some(ruleset));
        }
        (Subject::DigestOrChannel, Selection { digest: Some(digest), .. }) => {
            let store = api.agent.store().clone();
            let manifest = tokio::task::spawn_blocking(move || stored::manifest(&store, digest));
            return match manifest.await.map_err(Problem::stopped)? {
                Some(manifest) => Ok(Some(manifest.ruleset)),
                None => Err(stored::unknown_version(digest.to_string())),
            };
        }
        (_, Selection { channel: Some(channel), .. }) => channel,
        (_, Selection { channel: None, .. }) => api.managed_or_default(None).await?,
    };
    Ok(Some(match subject {
        Subject::ExactChannel => channel,
        _ => ruleset_of(&channel).to_owned(),
    }))
}

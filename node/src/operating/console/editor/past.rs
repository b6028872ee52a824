//! The version and the kill switches of a past moment, for the Player page.

use cairn_authoring::version::Version;
use cairn_client::escape;
use cairn_console::arguments::Fields;
use cairn_console::editor::Moment;
use cairn_gossip::BundleRef;
use cairn_types::channels::{History, Step};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::kills::{KillEvent, KillStatus};
use cairn_types::status::Status;
use cairn_types::timeline::time_text;
use maud::html;
use tokio::runtime::Handle;

use super::live::{TIMEOUT, by_name};
use super::views::Subject;
use super::{Editor, field};
use crate::operating::kill;

impl Editor {
    /// Returns what `channel` served at `at_ms`, or `None` if it has never had a version. `status` is the agent's.
    pub(super) fn past(
        &self,
        channel: &str,
        at_ms: u64,
        status: &Status,
        query: &Fields,
    ) -> Result<Option<Subject>, Failure> {
        let (client, runtime) = (self.client.with_timeout(TIMEOUT), Handle::current());
        let history: History =
            runtime.block_on(client.read(&format!("/v1/channels/{channel}/history")))?;
        if history.generations.is_empty() {
            return Ok(None);
        }
        let refer_to_controller = |failure: Failure| {
            match status.controller {
            true => failure,
            false => failure.hint("this agent is no controller, and keeps less: start the console with a controller's `--addr`"),
        }
        };
        let Moment { baseline, canary, kills, near_change_ms } =
            Moment::of(&history, at_ms).map_err(refer_to_controller)?;
        let shown = canary.filter(|_| field(query, "rules") == "canary").unwrap_or(baseline);
        let Step { version: name, digest, envelope_bytes, .. } = shown.clone();
        let bundle = BundleRef { digest, version: name.clone(), envelope_bytes };
        let version = runtime.block_on(Version::download(&client, &bundle)).map_err(|failure| match failure.exit {
            Exit::Usage => refer_to_controller(Failure::usage(format!("{name} was live at that time, but is no longer retained, so the result cannot be known"))
                .hint("under Rules, you can choose today's live version instead")),
            _ => failure,
        })?;
        // A kill that still holds may be older than the history, and knows the rules that its fragment had.
        let current = runtime.block_on(kill::read(&client, Some(channel)))?.kills;
        let lasting = current.iter().filter(|one| one.off && one.time_ms <= at_ms).cloned();
        let recorded =
            kills.into_iter().cloned().map(|KillEvent { rule, actor, reason, time_ms, .. }| {
                KillStatus { rule, actor, reason, time_ms, off: true, ..KillStatus::default() }
            });
        let kills = Vec::from_iter(recorded.chain(lasting));
        let link = |rules: &str, step: &Step| {
            let fields = query.iter().filter(|(name, _)| *name != "rules");
            let fields = String::from_iter(
                fields.map(|(name, value)| format!("{}={}&", escape(name), escape(value))),
            );
            html! { a href=(format!("/edit/player?{fields}rules={rules}")) { (step.version) } }
        };
        let description = html! {
            "Version " (name) ", which was live on " (channel) " at " (time_text(at_ms)) "."
            @if let Some(canary) = canary {
                " " strong { "A staged rollout was running," } " so it depends on the player's server: canaries had "
                (link("canary", canary)) ", and the others " (link("", baseline)) "."
            }
            @if !status.controller {
                " " strong { "The kill switches of that time are unknown," } " except those that still hold: only controllers record them."
            }
            @if let Some(ms) = near_change_ms {
                " " strong { "The channel changed at " (time_text(ms)) "," } " so near that a game may have had the rules of before or after."
            }
        };
        let kills = Some(by_name(&version.contents, kills.iter()));
        Ok(Some(Subject {
            rules: version.into(),
            description,
            kills,
            channel: Some(channel.to_owned()),
        }))
    }
}

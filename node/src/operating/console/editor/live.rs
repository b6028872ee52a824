//! The live version, with which the editor's pages compare the saved rules.

use std::time::Duration;

use cairn_authoring::eval::Traced;
use cairn_authoring::version::Version;
use cairn_authoring::{compile, plan};
use cairn_client::channel;
use cairn_console::editor::{Context, Killed};
use cairn_ruleset::calendar::{active_until, zone_of};
use cairn_ruleset::contents::Contents;
use cairn_ruleset::lang::raw::scan_blocks;
use cairn_ruleset::lang::{Options, Source};
use cairn_ruleset::plan::settings::differences;
use cairn_types::channels::Channel;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::kills::KillStatus;
use tokio::runtime::Handle;

use super::Editor;
use crate::operating::kill;

/// A form opens without live values after this time, so that an outage does not stop editing.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);
/// Number of occurrences that a timer's form lists.
const NEXT_COUNT: usize = 5;

/// Whose version counts as live during a rollout.
#[derive(Clone, Copy)]
pub(super) enum Hosts {
    /// For pages that describe what players get.
    Baseline,
    /// For forms, which offer to adopt the latest work.
    Canaries,
}

impl Editor {
    /// Returns the channel of a request. Only a channel of another rule set is replaced, so that an outage or
    /// a typo never moves an edit to another channel.
    pub(super) fn choose_channel(&self, requested: Option<String>) -> Option<String> {
        let mut named = requested.into_iter().chain(self.default_channel.clone());
        let sources = self.read().unwrap_or_default();
        let mut blocks = sources.iter().flat_map(|file| scan_blocks(&file.text));
        let Some(ruleset) = blocks.find(|block| block.kind == "ruleset") else {
            return named.next();
        };
        let is_ours = |name: &String| name.split('/').next() == Some(&ruleset.label);
        named.find(is_ours).or_else(|| {
            let client = self.client.with_timeout(TIMEOUT);
            let status = Handle::current().block_on(channel::loaded_status(&client)).ok()?;
            status.fleet_channels().into_iter().map(str::to_owned).find(is_ours)
        })
    }

    /// Returns the rule set's channels, the selected one first.
    pub(super) async fn channels(&self, ruleset: &str) -> Result<Vec<String>, Failure> {
        let status = channel::loaded_status(&self.client).await?;
        let mut names = status.fleet_channels();
        names.extend(self.channel.as_deref());
        names.retain(|name| name.split('/').next() == Some(ruleset));
        let mut names: Vec<String> = names.into_iter().map(str::to_owned).collect();
        names.sort_by_key(|name| Some(name) != self.channel.as_ref());
        Ok(names)
    }

    /// Returns the selected channel of a rule set, and its live version if it has one.
    pub(super) fn selected(
        &self,
        ruleset: &str,
        hosts: Hosts,
    ) -> Result<Option<(Channel, Version)>, Failure> {
        let read = async {
            let names = self.channels(ruleset).await?;
            let Some(name) = names.first() else { return Ok(None) };
            let current = channel::read(&self.client, name).await?;
            let served = plan::served::versions(&current);
            let live = match hosts {
                Hosts::Baseline => served.first(),
                Hosts::Canaries => served.last(),
            };
            let Some(live) = live else { return Ok(None) };
            let version = Version::download(&self.client, live.version).await?;
            Ok::<_, Failure>(Some((current, version)))
        };
        let read = Handle::current().block_on(async { tokio::time::timeout(TIMEOUT, read).await });
        read.map_err(|_| Failure::new(Exit::Timeout, "the agent does not answer"))?
    }

    /// Compiles sources without running their tests.
    pub(super) fn compile(&self, sources: &[Source]) -> Result<Version, Failure> {
        let rules = &self.workspace.rules;
        Version::compiled(rules, compile::check_at(rules, sources.to_vec(), Options::CASES))
    }

    /// Like [`Editor::compile`], for rules that are to be explained.
    pub(super) fn trace(&self, sources: &[Source]) -> Result<Traced, Failure> {
        let rules = &self.workspace.rules;
        Traced::compiled(rules, compile::check_at(rules, sources.to_vec(), Options::TRACE))
    }

    /// Returns what the channel's kill switches disable in a version.
    /// Unless the version `is_live`, the page must also open beside an agent that hangs.
    pub(super) fn killed(&self, contents: &Contents, is_live: bool) -> Result<Killed, Failure> {
        let Some(channel) = &self.channel else { return Ok(Killed::new()) };
        let client = self.client.with_timeout(if is_live { TIMEOUT } else { TIMEOUT / 5 });
        let known = Handle::current().block_on(kill::read(&client, Some(channel)))?;
        Ok(by_name(contents, known.kills.iter().filter(|kill| kill.off)))
    }

    /// Returns what a page shows besides `sources`. `timer` is the one that it edits.
    pub(super) fn context(&self, sources: &[Source], timer: Option<&str>) -> Context {
        let mut context = Context::default();
        let mut fill = || -> Result<(), Failure> {
            let (saved, now_ms) = (self.compile(sources)?.contents, plan::instant(None)?);
            context.next =
                timer.and_then(|name| occurrences(&saved, name, now_ms)).unwrap_or_default();
            let active = saved.timers.iter().filter_map(|timer| {
                Some((timer.name.clone(), active_until(&saved, timer, now_ms)?))
            });
            context.active = active.collect();
            // `cairn dev` makes every saved change live.
            if !self.workspace.is_watched
                && let Some((current, live)) = self.selected(&saved.ruleset, Hosts::Canaries)?
            {
                context.differences = differences(&live.contents, &saved, now_ms);
                let hosts = if current.rollout.is_some() { " (canaries only)" } else { "" };
                context.live = format!("{}{hosts}", live.label);
            }
            context.killed = self.killed(&saved, true)?;
            Ok(())
        };
        context.error = fill().err().map(|failure| failure.message);
        context
    }
}

/// Returns the kill switch of each name that `kills` disable in a version.
pub(super) fn by_name<'a>(
    contents: &Contents,
    kills: impl Iterator<Item = &'a KillStatus>,
) -> Killed {
    let mut killed = Killed::new();
    for kill in kills {
        // A fragment's kill switch covers the rules that it has now, and those that it had.
        let fragment = contents.fragments.iter().filter(|code| code.meta.name == kill.rule);
        let rules = fragment.flat_map(|code| &code.meta.rules).map(|rule| &rule.name);
        let names = rules.chain(&kill.rules).chain([&kill.rule]);
        killed.extend(names.map(|name| (name.clone(), kill.clone())));
    }
    killed
}

/// Lists a timer's next occurrences in its own zone.
fn occurrences(contents: &Contents, name: &str, now_ms: i64) -> Option<Vec<String>> {
    let timer = contents.timers.iter().find(|timer| timer.name == name)?;
    let zone = zone_of(timer);
    let clock = contents.clockwork(timer)?;
    let starts = std::iter::successors(clock.next_after(now_ms), |start| clock.next_after(*start));
    let describe = |start| match clock.end_of(start, timer.duration_ms) {
        end if end > start => format!("{} until {}", zone.text(start), zone.text(end)),
        _ => zone.text(start),
    };
    Some(starts.take(NEXT_COUNT).map(describe).collect())
}

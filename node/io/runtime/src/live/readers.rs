//! Compares what in-process games have loaded with the live version.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use cairn_bundle::targeting::Override;
use cairn_sdk::Scope;
use cairn_types::reader::ReaderState;

use super::{Live, LiveTable, wall_ms};

impl LiveTable {
    /// Returns the zones that games have named, on any channel.
    pub fn game_zones(&self) -> BTreeSet<String> {
        self.usage.values().flat_map(|usage| usage.zones.names()).collect()
    }

    /// Returns the state of a channel's readers.
    pub fn readers(&self, channel: &str) -> Vec<ReaderState> {
        let Some((live, usage)) = self.load(channel).zip(self.usage.get(channel)) else {
            return Vec::new();
        };
        let (state, kills) = (usage.state(), LazyCell::new(|| live.kills().digest()));
        let since_change = state.changed_at.map_or(Duration::MAX, |at| at.elapsed());
        let quiet_times = state.liveness.quiet_times(Instant::now());
        let mut by_scope = BTreeMap::new();
        let readers = state.loaded.iter().filter_map(|(connection, loaded)| {
            let missed = by_scope
                .entry(&loaded.scope)
                .or_insert_with(|| live.missed_override(&loaded.scope));
            let (game, _) = state.games.get(connection)?;
            Some(ReaderState {
                program: game.program.clone(),
                since_change,
                lacks_version: loaded.version != live.digest(),
                lacks_kills: loaded.kills != *kills,
                held_version: state
                    .liveness
                    .held_version(*connection, game, live.digest())
                    .cloned(),
                quiet_for: quiet_times.get(connection).copied().unwrap_or_default(),
                is_stalled: state.stalled.contains(connection),
                fault: loaded.fault.clone(),
                missed_override: missed.map(str::to_owned),
            })
        });
        readers.collect()
    }
}

impl Live {
    /// Returns a parameter with an override that a game in `scope` would get if it took the rest from its host.
    fn missed_override(&self, scope: &Scope) -> Option<&str> {
        let (full, image, now_ms) =
            (completed(scope, self.default_scope())?, self.image(), wall_ms());
        let is_missed = |Override { when, .. }: &Override| {
            when.applies_in(&full)
                && !when.applies_in(scope)
                && when.until_ms.is_none_or(|until_ms| now_ms < until_ms)
        };
        let origins = image.page(scope).origins.into_iter().zip(image.page(&full).origins);
        let numeric = origins.zip(0..).find(|((own, host), slot)| {
            own != host || image.targeting().of_slot(*slot).iter().any(is_missed)
        });
        if let Some((_, slot)) = numeric {
            return Some(image.param(slot)?.name);
        }
        let other = image.content().params().find(|param| {
            param.plain(scope).1 != param.plain(&full).1
                || param.targeted().any(|(one, _)| is_missed(one))
        });
        Some(&other?.def().name)
    }
}

/// Fills the gaps of a game's scope from its host's. `None` if that adds nothing, or the game has chosen another place.
fn completed(game: &Scope, host: &Scope) -> Option<Scope> {
    let merge = |game: &Option<String>, host: &Option<String>| match (game, host) {
        (Some(game), Some(host)) if game != host => None,
        _ => Some(game.as_ref().or(host.as_ref()).cloned()),
    };
    let full =
        Scope { zone: merge(&game.zone, &host.zone)?, shard: merge(&game.shard, &host.shard)? };
    (full != *game).then_some(full)
}

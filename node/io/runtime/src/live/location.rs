//! The zone and shard of a request, which select parameter overrides.

use std::borrow::Cow;

use cairn_sdk::{Page, Scope};

use super::Live;
use super::error::EvalError;

/// The zone and shard that a request specifies.
///
/// An omitted name defaults to the agent's. An empty name means none, so that any client can request the
/// unscoped values.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Location {
    pub zone: Option<String>,
    pub shard: Option<String>,
}

impl Location {
    /// No zone and no shard, regardless of the agent's settings. It resolves identically on every node.
    pub fn unscoped() -> Location {
        Location { zone: Some(String::new()), shard: Some(String::new()) }
    }
}

impl Live {
    /// Returns the agent's own zone and shard.
    pub fn default_scope(&self) -> &Scope {
        self.loaded.version().scope()
    }

    /// Resolves a request's scope. Fails for an invalid zone or shard name.
    pub fn scope(&self, location: &Location) -> Result<Cow<'_, Scope>, EvalError> {
        let default = self.default_scope();
        if location.zone.is_none() && location.shard.is_none() {
            return Ok(Cow::Borrowed(default));
        }
        let resolve = |requested: &Option<String>, own: &Option<String>, kind: &'static str| {
            let Some(name) = requested else { return Ok(own.clone()) };
            if name.is_empty() {
                return Ok(None);
            }
            cairn_bundle::scope::check_name(kind, name)
                .map_err(|error| EvalError::scope(&error).at(format!(".{kind}")))?;
            Ok(Some(name.clone()))
        };
        let zone = resolve(&location.zone, &default.zone, "zone")?;
        if let (Some(zone), Some(traffic)) = (&zone, &self.traffic) {
            traffic.usage.zones.note(zone);
        }
        Ok(Cow::Owned(Scope { zone, shard: resolve(&location.shard, &default.shard, "shard")? }))
    }

    /// Returns the parameter values in a scope.
    pub fn page(&self, scope: &Scope) -> Cow<'_, Page> {
        match scope == self.default_scope() {
            true => Cow::Borrowed(self.loaded.version().page()),
            false => Cow::Owned(self.image().page(scope)),
        }
    }
}

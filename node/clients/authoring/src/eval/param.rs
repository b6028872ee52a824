//! `cairn eval param.NAME`: a parameter's value for a zone, shard, player and time.

use cairn_cli::flags::suggest_rules;
use cairn_cli::output::{self, Format};
use cairn_client::escape;
use cairn_ruleset::targeting::{Query, now_ms};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::suggest;
use serde::{Deserialize, Serialize};
use serde_json::Map;
use serde_json::value::{RawValue, to_raw_value};

use super::Args;
use crate::version;

/// The fields of `GET /v1/params/NAME` that are printed.
#[derive(Serialize, Deserialize)]
struct Resolved {
    ruleset: String,
    version: String,
    name: String,
    value: Box<RawValue>,
    origin: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    variant: Option<String>,
}

/// Prints the value as JSON, which quotes and escapes text.
pub(super) async fn run(args: &Args, name: &str, format: Format) -> Result<Exit, Failure> {
    if args.state.options().contains(&("--active", true)) {
        output::note("--active does not apply to a parameter; choose a time with --at");
    }
    let resolved = match &args.rules {
        Some(path) => {
            let live = version::load(path, false)?;
            let now_ms = args.at.filter(|at| *at != 0).unwrap_or_else(now_ms);
            let query =
                Query { scope: &args.scope.scope(), player: args.player.unwrap_or(0), now_ms };
            let has_variant = args.player.is_some() || !live.image().targeting().is_empty();
            let param = live.param_for(name, query).ok_or_else(|| {
                Failure::usage(format!("there is no parameter `{name}`"))
                    .hint(suggest::hint(name, live.param_names()))
            })?;
            let value = to_raw_value(&param.value);
            Resolved {
                ruleset: live.ruleset().to_owned(),
                version: live.version().to_owned(),
                name: param.name,
                value: value.map_err(|error| Failure::internal(error.to_string()))?,
                origin: param.origin.word().to_owned(),
                variant: has_variant.then_some(param.variant),
            }
        }
        None => {
            let mut query = Map::new();
            args.scope.add_to(&mut query);
            query.extend(args.channel.channel.clone().map(|name| ("channel".into(), name.into())));
            let query =
                query.iter().filter_map(|(key, value)| Some((key, escape(value.as_str()?))));
            let mut query: Vec<String> =
                query.map(|(key, value)| format!("{key}={value}")).collect();
            query.extend(args.player.map(|player| format!("player={player}")));
            query.extend(args.at.map(|at| format!("now_ms={at}")));
            let path = format!("/v1/params/{}?{}", escape(name), query.join("&"));
            args.node.client()?.read(&path).await.map_err(suggest_rules)?
        }
    };
    let Resolved { version, value, origin, variant, .. } = &resolved;
    let origin = variant.as_ref().unwrap_or(origin);
    match format {
        Format::Json => output::json(&resolved)?,
        Format::Table => output::line(&format!("{value} ({origin}, version {version})")),
    }
    Ok(Exit::Ok)
}

//! `cairn roll`: roll a loot table.

use std::path::PathBuf;

use cairn_cli::flags::{ChannelArgs, NodeArgs, suggest_rules};
use cairn_cli::output::{self, Format};
use cairn_client::escape;
use cairn_ruleset::value::instant_text;
use cairn_runtime::live::json::eval_problem;
use cairn_runtime::live::{Caller, Live, RollRequest};
use cairn_sdk::fresh_seed;
use cairn_types::bits;
use cairn_types::body::from_json;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::roll::{ExcludedEntry, Request, RollResult};
use serde_json::{Map, Value};

use super::eval::{
    CONTEXT_EXAMPLE, PITY_EXAMPLE, disabled_note, instant, join_names, note_seed, object,
    pity_table, request_json, usage_error, warn_unknown_pity,
};
use super::scope_args::ScopeArgs;
use super::state_args::StateArgs;
use super::version::Version;

const EXAMPLES: &str = "Examples:
  # roll ten times on the agent's live version
  cairn roll starter_kit --count 10
  # roll on local sources, without an agent
  cairn roll starter_kit --seed 7 --rules rules/
  # roll a table that has conditional entries
  cairn roll crypt_rare --trigger boss_kill --context fight.json --at 2026-12-24
  # start from a player's pity counters
  cairn roll crypt_rare --trigger boss_kill --context fight.json --pity player.json -o json";

/// Roll a loot table; the same seed always gives the same result
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// Loot table, by name or by the game's ID
    table: String,
    /// Random seed [default: a fresh one]
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = bits::seed)]
    seed: Option<u64>,
    /// Number of rolls
    #[arg(long, value_name = "N", default_value_t = 1, allow_negative_numbers = true)]
    count: u32,
    /// Trigger for which conditional entries are evaluated; required if the table has any
    #[arg(long, value_name = "TRIGGER")]
    trigger: Option<String>,
    /// Fields of the trigger: inline JSON, a file, or - for stdin
    #[arg(long, value_name = "JSON|FILE")]
    context: Option<String>,
    /// Player ID (a 64-bit integer, a UUID or other text), for conditions that use a bucket
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = bits::player)]
    player: Option<u64>,
    /// Evaluation time for conditions: 2026-11-20T20:00:00Z, 2026-11-20 or Unix milliseconds [default: now]
    #[arg(long, value_name = "TIME", value_parser = instant)]
    at: Option<i64>,
    #[command(flatten)]
    state: StateArgs,
    /// The player's pity counters, as {"TABLE": {"ENTRY": MISSES}}: inline JSON, a file, or - for stdin. The
    /// result includes the updated counters
    #[arg(long, value_name = "JSON|FILE", default_value = "{}")]
    pity: String,
    /// Use this directory, rule file or bundle instead of the agent's live version
    #[arg(long, value_name = "PATH")]
    rules: Option<PathBuf>,
    #[command(flatten)]
    scope: ScopeArgs,
    #[command(flatten)]
    channel: ChannelArgs,
    #[command(flatten)]
    node: NodeArgs,
}

/// Exit code 2 for an unknown table.
pub async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let [counter, active] = args.state.options();
    let [zone, shard] = args.scope.options();
    needs_trigger(
        args.trigger.as_deref(),
        &[
            ("--context", args.context.is_some()),
            ("--player", args.player.is_some()),
            ("--at", args.at.is_some()),
            counter,
            active,
            zone,
            shard,
        ],
    )?;
    let seed = args.seed.unwrap_or_else(fresh_seed);
    let request = request(args, seed)?;
    let response: Value = match &args.rules {
        Some(dir) => {
            let version = Version::open(dir)?;
            roll_local(&version.evaluator(args.trigger.is_some())?, &request)?
        }
        None => {
            let mut path = "/v1/roll".to_owned();
            if let Some(channel) = &args.channel.channel {
                path.push_str(&format!("?channel={}", escape(channel)));
            }
            args.node.client()?.post(&path, &[], request).await.map_err(suggest_rules)?
        }
    };
    match format {
        Format::Json => output::json(&response)?,
        Format::Table => {
            let result: RollResult = serde_json::from_value(response).map_err(|error| {
                Failure::internal(format!("the response is not a valid roll: {error}"))
            })?;
            output::line(&show(&result));
            warn_unknown_pity(&result.unknown_pity);
            if let Some(note) = exclusion_note(args, &result.left_out) {
                output::note(&note);
            }
            if !result.off.is_empty() {
                output::note(&disabled_note(&result.off));
            }
            if args.seed.is_none() {
                note_seed(seed);
            }
        }
    }
    Ok(Exit::Ok)
}

fn request(args: &Args, seed: u64) -> Result<String, Failure> {
    let mut fields = Map::new();
    fields.insert("table".to_owned(), args.table.clone().into());
    fields.insert("seed".to_owned(), seed.into());
    fields.insert("count".to_owned(), args.count.into());
    if let Some(trigger) = &args.trigger {
        fields.insert("trigger".to_owned(), trigger.clone().into());
    }
    args.scope.add_to(&mut fields);
    if let Some(player) = args.player {
        fields.insert("player".to_owned(), player.into());
    }
    if let Some(at) = args.at {
        fields.insert("now_ms".to_owned(), at.into());
    }
    args.state.add_to(&mut fields);
    let context = object("context", args.context.as_deref().unwrap_or("{}"), CONTEXT_EXAMPLE)?;
    let pity = object("pity", &args.pity, PITY_EXAMPLE)?;
    request_json(&fields, &[("context", &context), ("pity", &pity)])
}

fn roll_local(live: &Live, request: &str) -> Result<Value, Failure> {
    let request: Request = from_json(request.as_bytes()).map_err(usage_error)?;
    let mut request = RollRequest::try_from(request)
        .map_err(|(field, reason)| Failure::usage(format!("{field}: {reason}")))?;
    request.inputs.omitted.supply_state();
    let result: RollResult = live
        .roll(Caller::Unguarded, &request)
        .map_err(|error| usage_error(eval_problem(&error)))?
        .into();
    let mut response = serde_json::json!({
        "ruleset": live.ruleset(),
        "version": live.version(),
        "digest": live.digest(),
        "table": request.table,
        "seed": request.inputs.seed,
    });
    let result = serde_json::to_value(result).map_err(|e| Failure::internal(e.to_string()))?;
    if let (Value::Object(response), Value::Object(result)) = (&mut response, result) {
        response.extend(result);
    }
    Ok(response)
}

fn show(result: &RollResult) -> String {
    let rows = result.loot.iter().map(|drop| vec![drop.item.clone(), drop.count.to_string()]);
    let mut text = output::table(&["ITEM", "COUNT"], &rows.collect::<Vec<_>>());
    if let Some(misses) = pity_table(&result.pity) {
        text.push_str("\n\n");
        text.push_str(&misses);
    }
    text
}

/// Describes the entries that were excluded from the roll, and how to include them.
fn exclusion_note(args: &Args, all: &[ExcludedEntry]) -> Option<String> {
    let names = |evaluated: bool| {
        let matching = all.iter().filter(|out| out.judged == evaluated);
        let name = |ExcludedEntry { table, entry, .. }: &ExcludedEntry| match *table == args.table {
            true => entry.clone(),
            false => format!("{table}.{entry}"),
        };
        matching.map(name).collect::<Vec<String>>()
    };
    let at = args.at.map_or("the current time".to_owned(), instant_text);
    let (unevaluated, failed) = (names(false), names(true));
    let mut lines = Vec::new();
    if !failed.is_empty() {
        lines.push(format!(
            "left out: {}: the condition does not hold at {at}",
            join_names(&failed)
        ));
    }
    if !unevaluated.is_empty() {
        lines.push(match &args.trigger {
            None => format!(
                "left out: {}: no condition is evaluated without a trigger\n  hint: give \
                 --trigger, its --context, and --at or --active for timers",
                join_names(&unevaluated)
            ),
            Some(trigger) => format!(
                "left out: {}: the table is not on {trigger} and no rule on it rolls it, so its \
                 conditions are not evaluated",
                join_names(&unevaluated)
            ),
        });
    }
    (!lines.is_empty()).then(|| lines.join("\n"))
}

/// Fails with exit code 2 if flags that need `--trigger` are set without it, as they would be ignored.
pub(super) fn needs_trigger(trigger: Option<&str>, flags: &[(&str, bool)]) -> Result<(), Failure> {
    let flags: Vec<&str> =
        flags.iter().filter(|(_, is_set)| *is_set).map(|(name, _)| *name).collect();
    if trigger.is_some() || flags.is_empty() {
        return Ok(());
    }
    let verb = if flags.len() == 1 { "needs" } else { "need" };
    Err(Failure::usage(format!(
        "{} {verb} --trigger: conditions of entries are evaluated by the rules of a trigger, and \
         left out without one",
        flags.join(", ")
    ))
    .hint("add --trigger TRIGGER, whose rules roll the table, with its --context"))
}

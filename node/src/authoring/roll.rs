//! `cairn roll`: roll a loot table.

use std::path::PathBuf;

use cairn_client::escape;
use cairn_ruleset::value::instant_text;
use cairn_runtime::live::json::eval_problem;
use cairn_runtime::live::{Live, RollRequest};
use cairn_types::bits;
use cairn_types::body::from_json;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::roll::{ExcludedEntry, Request, RollResult};
use serde_json::{Map, Value};

use super::eval::{
    CONTEXT_EXAMPLE, PITY_EXAMPLE, instant, misses, object, problem, switched_off, warn_of, written,
};
use super::given::GivenArgs;
use super::place::PlaceArgs;
use super::version::Version;
use crate::flags::{ChannelArgs, NodeArgs, or_rules};
use crate::output::{self, Format};

const EXAMPLES: &str = "Examples:
  # roll ten times on the agent's live version
  cairn roll crypt_rare --seed 7 --count 10
  # roll on local sources, without an agent
  cairn roll crypt_rare --seed 7 --rules rules/
  # include conditional entries
  cairn roll crypt_rare --trigger boss_kill --context fight.json --at 2026-12-24
  # start from a player's pity counters
  cairn roll crypt_rare --pity player.json -o json";

/// Roll a loot table; the same seed always gives the same result
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// Loot table, by name or by the game's ID
    table: String,
    /// Random seed
    #[arg(long, value_name = "N", default_value_t = 0, allow_negative_numbers = true, value_parser = bits::seed)]
    seed: u64,
    /// Number of rolls
    #[arg(long, value_name = "N", default_value_t = 1, allow_negative_numbers = true)]
    count: u32,
    /// Trigger for which conditional entries are evaluated; without it they are left out
    #[arg(long, value_name = "TRIGGER")]
    trigger: Option<String>,
    /// Fields of the trigger: inline JSON, a file, or - for stdin
    #[arg(long, value_name = "JSON|FILE")]
    context: Option<String>,
    /// Player ID (a 64-bit integer or a UUID), for conditions that use a bucket
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = bits::player)]
    player: Option<u64>,
    /// Evaluation time for conditions: 2026-11-20T20:00:00Z, 2026-11-20 or Unix milliseconds [default: now]
    #[arg(long, value_name = "TIME", value_parser = instant)]
    at: Option<i64>,
    #[command(flatten)]
    given: GivenArgs,
    /// The player's pity counters, as {"TABLE": {"ENTRY": MISSES}}: inline JSON, a file, or - for stdin. The
    /// result includes the updated counters
    #[arg(long, value_name = "JSON|FILE", default_value = "{}")]
    pity: String,
    /// Use this directory, rule file or bundle instead of the agent's live version
    #[arg(long, value_name = "PATH")]
    rules: Option<PathBuf>,
    #[command(flatten)]
    place: PlaceArgs,
    #[command(flatten)]
    channel: ChannelArgs,
    #[command(flatten)]
    node: NodeArgs,
}

/// Rolls and prints.
///
/// # Errors
/// Exit code 2 for a table that the rule set does not know.
pub async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let [counter, active] = args.given.options();
    let [zone, shard] = args.place.options();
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
    let request = request(args)?;
    let answer: Value = match &args.rules {
        Some(dir) => {
            let opened = Version::at(dir)?;
            on_folder(&opened.evaluator(args.trigger.is_some())?, &request)?
        }
        None => {
            let mut path = "/v1/roll".to_owned();
            if let Some(channel) = &args.channel.channel {
                path.push_str(&format!("?channel={}", escape(channel)));
            }
            args.node.client()?.post(&path, &[], request).await.map_err(or_rules)?
        }
    };
    match format {
        Format::Json => output::json(&answer)?,
        Format::Table => {
            let fallen: RollResult = serde_json::from_value(answer).map_err(|error| {
                Failure::internal(format!("the response is not a valid roll: {error}"))
            })?;
            output::line(&show(&fallen));
            warn_of(&fallen.unknown_pity);
            if let Some(note) = left_out(args, &fallen.left_out) {
                output::note(&note);
            }
            if !fallen.off.is_empty() {
                output::note(&switched_off(&fallen.off));
            }
        }
    }
    Ok(Exit::Ok)
}

fn request(args: &Args) -> Result<String, Failure> {
    let mut fields = Map::new();
    fields.insert("table".to_owned(), args.table.clone().into());
    fields.insert("seed".to_owned(), args.seed.into());
    fields.insert("count".to_owned(), args.count.into());
    if let Some(trigger) = &args.trigger {
        fields.insert("trigger".to_owned(), trigger.clone().into());
    }
    args.place.put(&mut fields);
    if let Some(player) = args.player {
        fields.insert("player".to_owned(), player.into());
    }
    if let Some(at) = args.at {
        fields.insert("now_ms".to_owned(), at.into());
    }
    args.given.put(&mut fields);
    let context = object("context", args.context.as_deref().unwrap_or("{}"), CONTEXT_EXAMPLE)?;
    let pity = object("pity", &args.pity, PITY_EXAMPLE)?;
    written(&fields, &[("context", &context), ("pity", &pity)])
}

fn on_folder(live: &Live, request: &str) -> Result<Value, Failure> {
    let request: Request = from_json(request.as_bytes()).map_err(problem)?;
    let (table, seed) = (request.table.clone(), request.seed.0);
    let request = RollRequest::try_from(request)
        .map_err(|(field, reason)| Failure::usage(format!("{field}: {reason}")))?;
    let fallen: RollResult =
        live.roll(&request).map_err(|error| problem(eval_problem(&error)))?.into();
    let mut answer = serde_json::json!({
        "ruleset": live.ruleset(),
        "version": live.version(),
        "digest": live.digest(),
        "table": table,
        "seed": seed,
    });
    let fallen = serde_json::to_value(fallen).map_err(|e| Failure::internal(e.to_string()))?;
    if let (Value::Object(answer), Value::Object(fallen)) = (&mut answer, fallen) {
        answer.extend(fallen);
    }
    Ok(answer)
}

fn show(fallen: &RollResult) -> String {
    let rows = fallen.loot.iter().map(|drop| vec![drop.item.clone(), drop.count.to_string()]);
    let mut text = output::table(&["ITEM", "COUNT"], &rows.collect::<Vec<_>>());
    if let Some(misses) = misses(&fallen.pity) {
        text.push_str("\n\n");
        text.push_str(&misses);
    }
    text
}

/// What could not fall, and what would let it.
fn left_out(args: &Args, all: &[ExcludedEntry]) -> Option<String> {
    let names = |judged: bool| {
        let of = all.iter().filter(|out| out.judged == judged);
        let name = |ExcludedEntry { table, entry, .. }: &ExcludedEntry| match *table == args.table {
            true => entry.clone(),
            false => format!("{table}.{entry}"),
        };
        of.map(name).collect::<Vec<String>>()
    };
    let at = args.at.map_or("now".to_owned(), instant_text);
    let (unjudged, failed) = (names(false), names(true));
    let mut lines = Vec::new();
    if !failed.is_empty() {
        lines.push(format!("left out: {}: the condition does not hold, at {at}", listed(&failed)));
    }
    if !unjudged.is_empty() {
        lines.push(match &args.trigger {
            None => format!(
                "left out: {}: no condition is evaluated without a trigger\n  hint: give \
                 --trigger, its --context, and --at or --active for timers",
                listed(&unjudged)
            ),
            Some(trigger) => format!(
                "left out: {}: the table is not on {trigger} and no rule on it rolls it, so its \
                 conditions are not evaluated",
                listed(&unjudged)
            ),
        });
    }
    (!lines.is_empty()).then(|| lines.join("\n"))
}

/// Refuses what only a trigger's rules would look at: without one it would be ignored.
///
/// # Errors
/// Exit code 2 with the options.
pub(super) fn needs_trigger(trigger: Option<&str>, given: &[(&str, bool)]) -> Result<(), Failure> {
    let given: Vec<&str> =
        given.iter().filter(|(_, given)| *given).map(|(name, _)| *name).collect();
    if trigger.is_some() || given.is_empty() {
        return Ok(());
    }
    let verb = if given.len() == 1 { "needs" } else { "need" };
    Err(Failure::usage(format!(
        "{} {verb} --trigger: conditions of entries are evaluated by the rules of a trigger, and \
         left out without one",
        given.join(", ")
    ))
    .hint("add --trigger TRIGGER, whose rules roll the table, with its --context"))
}

/// Names for a note; the rest is counted.
pub(super) fn listed(names: &[String]) -> String {
    const SHOWN_MAX: usize = 16;
    let shown: Vec<&str> = names.iter().take(SHOWN_MAX).map(String::as_str).collect();
    match names.len().saturating_sub(SHOWN_MAX) {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

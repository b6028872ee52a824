//! `cairn eval`: evaluates rules against a context.

use std::io::{BufReader, Read};
use std::path::PathBuf;

use cairn_cli::flags::{ChannelArgs, NodeArgs, suggest_rules};
use cairn_cli::output::{self, Format};
use cairn_merkle::Digest;
use cairn_ruleset::calendar::TimeZone;
use cairn_ruleset::encoding;
use cairn_runtime::live::EvalRequest;
use cairn_types::bits;
use cairn_types::body::from_json;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

mod batch;
pub(crate) mod explainer;
mod explanation;
mod param;
mod subject;
mod traced;

pub use traced::Traced;

use cairn_client::escape;
use cairn_runtime::live::Live;
use cairn_runtime::live::json::eval_problem;
use cairn_types::evaluate::{Outcome, PityMap, Request, UnknownCounter};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::problem::Problem;

use crate::scope_args::ScopeArgs;
use crate::state_args::StateArgs;
use crate::version;

const EXAMPLES: &str = "Examples:
  # evaluate one rule; fight.json has every field of its trigger
  cairn eval crypt_drop --context fight.json --seed 7
  # evaluate all rules of a trigger
  cairn eval --trigger boss_kill --context fight.json
  # evaluate local sources, without an agent
  cairn eval crypt_drop --context fight.json --rules rules/
  # show which clause decided the result
  cairn eval crypt_drop --explain --rules rules/ --context fight.json
  # apply the overrides of a zone
  cairn eval crypt_drop --context fight.json --zone eu-west
  # print a parameter's value in a zone
  cairn eval param.welcome_coins --zone sa-east
  # evaluate one request per line
  cairn eval --batch fights.jsonl";

/// Maximum size of a context, and of one line of a batch.
const CONTEXT_BYTES_MAX: u64 = 1 << 20;

/// Evaluate rules against a context, on an agent or from local sources
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// Rule to evaluate, or `param.NAME` for a parameter's value [default: all rules of --trigger]
    #[arg(required_unless_present_any = ["trigger", "batch"])]
    rule: Option<String>,
    /// Trigger to evaluate; required if no rule is named. With --explain, the trigger for which a condition
    /// or loot entry is evaluated
    #[arg(long, value_name = "TRIGGER")]
    trigger: Option<String>,
    /// Fields of the trigger: inline JSON, a file, or - for stdin
    #[arg(long, value_name = "JSON|FILE", default_value = "{}")]
    context: String,
    /// Random seed [default: a fresh one; 0 with --explain]
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = bits::seed)]
    seed: Option<u64>,
    /// Player ID (a 64-bit integer, a UUID or other text); required if a rule reads `bucket`
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = bits::player)]
    player: Option<u64>,
    #[command(flatten)]
    scope: ScopeArgs,
    /// Evaluation time: 2026-11-20T20:00:00Z, 2026-11-20 or Unix milliseconds [default: now]
    #[arg(long, value_name = "TIME", value_parser = instant)]
    at: Option<i64>,
    /// Show the deciding clause and the value of every subexpression of a rule, `condition.NAME` or
    /// `TABLE.ENTRY`; requires --rules
    #[arg(long, conflicts_with = "batch")]
    explain: bool,
    #[command(flatten)]
    state: StateArgs,
    /// The player's pity counters, as {"TABLE": {"ENTRY": MISSES}}: inline JSON, a file, or - for stdin. The
    /// result includes the updated counters
    #[arg(long, value_name = "JSON|FILE", default_value = "{}")]
    pity: String,
    /// Evaluate this directory instead of the agent's live version
    #[arg(long, value_name = "DIR")]
    rules: Option<PathBuf>,
    /// Evaluate each line of a file (- for stdin) as a request of POST /v1/evaluate: {"trigger" or "rule",
    /// "context", "seed", "player", "zone", "shard", "now_ms", "counters", "active", "pity"}
    #[arg(long, value_name = "FILE", conflicts_with_all = [
        "rule", "trigger", "context", "seed", "player", "zone", "shard", "at", "counter", "active",
        "pity",
    ])]
    batch: Option<PathBuf>,
    #[command(flatten)]
    channel: ChannelArgs,
    #[command(flatten)]
    node: NodeArgs,
}

/// Exit code 2 for an unknown name or an invalid value.
pub async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let mut path = "/v1/evaluate".to_owned();
    if let Some(channel) = &args.channel.channel {
        path.push_str(&format!("?channel={}", escape(channel)));
    }
    if let Some(file) = &args.batch {
        let evaluator = match &args.rules {
            Some(dir) => batch::Evaluator::Folder(dir),
            None => batch::Evaluator::Agent(args.node.client()?, path),
        };
        if file.as_os_str() == "-" {
            batch::run(&evaluator, BufReader::new(std::io::stdin())).await?;
        } else {
            let opened = std::fs::File::open(file).map_err(|error| {
                Failure::usage(format!("cannot read the batch {}: {error}", file.display()))
            })?;
            batch::run(&evaluator, BufReader::new(opened)).await?;
        }
        return Ok(Exit::Ok);
    }
    if args.explain {
        return match &args.rules {
            Some(dir) => explanation::run(args, dir, format),
            None => Err(explanation::needs_sources(args)),
        };
    }
    if let Some(name) = args.rule.as_deref().and_then(|rule| rule.strip_prefix("param.")) {
        return param::run(args, name, format).await;
    }
    let request = request_for(args, args.seed, args.rule.as_deref(), args.trigger.as_deref())?;
    // Keep the raw JSON, so that numbers lose no precision.
    let response: Box<RawValue> = match &args.rules {
        Some(dir) => {
            let live = version::load(dir, true)?;
            local_response(&live, &request)?
        }
        None => {
            let body = format!("{{\"requests\":[{request}]}}");
            args.node.client()?.post(&path, &[], body).await.map_err(suggest_rules)?
        }
    };
    match format {
        Format::Json => output::line(response.get()),
        Format::Table => {
            output::line(&show(response.get()));
            let parsed = serde_json::from_str::<Results>(response.get());
            parsed
                .iter()
                .flat_map(|all| &all.results)
                .filter_map(|one| one.seed)
                .for_each(note_seed);
        }
    }
    Ok(Exit::Ok)
}

/// Names a seed that was drawn for the command.
pub(super) fn note_seed(seed: u64) {
    output::note(&format!("--seed {seed} repeats this result"));
}

fn local_response(live: &Live, request: &str) -> Result<Box<RawValue>, Failure> {
    #[derive(Serialize)]
    struct Response<'a> {
        ruleset: &'a str,
        version: &'a str,
        digest: Digest,
        results: [Outcome; 1],
    }
    let response = Response {
        ruleset: live.ruleset(),
        version: live.version(),
        digest: live.digest(),
        results: [evaluate_local(live, request).map_err(usage_error)?],
    };
    serde_json::value::to_raw_value(&response).map_err(|error| Failure::internal(error.to_string()))
}

/// Evaluates one JSON request in process.
fn evaluate_local(live: &Live, request: &str) -> Result<Outcome, Problem> {
    let request: Request = from_json(request.as_bytes())?;
    let mut request = EvalRequest::try_from(request).map_err(|(field, reason)| {
        Problem::bad("bad-value", "invalid value", reason).field(field)
    })?;
    request.omitted.supply_state();
    let mut results = live.evaluate(std::slice::from_ref(&request));
    match results.pop() {
        Some(Ok(evaluated)) => Ok(Outcome::from(evaluated)),
        Some(Err(error)) => Err(eval_problem(&error)),
        None => Err(Problem::of(
            hyper::StatusCode::INTERNAL_SERVER_ERROR,
            "internal",
            "an evaluation gave no result",
        )),
    }
}

/// Converts an API problem to a usage error.
pub fn usage_error(problem: Problem) -> Failure {
    let location = problem.location.field.map_or_else(String::new, |field| format!(" ({field})"));
    let mut failure = Failure::usage(format!("{}: {}{location}", problem.title, problem.detail));
    failure.hint = problem.hint;
    failure
}

fn request_for(
    args: &Args,
    seed: Option<u64>,
    rule: Option<&str>,
    trigger: Option<&str>,
) -> Result<String, Failure> {
    let mut fields = Map::new();
    if let Some(rule) = rule {
        fields.insert("rule".to_owned(), rule.into());
    }
    if let Some(trigger) = trigger {
        fields.insert("trigger".to_owned(), trigger.into());
    }
    fields.extend(seed.map(|seed| ("seed".to_owned(), seed.into())));
    fields.extend(args.player.map(|player| ("player".to_owned(), player.into())));
    args.scope.add_to(&mut fields);
    if let Some(at) = args.at {
        fields.insert("now_ms".to_owned(), at.into());
    }
    args.state.add_to(&mut fields);
    let context = object("context", &args.context, CONTEXT_EXAMPLE)?;
    let pity = object("pity", &args.pity, PITY_EXAMPLE)?;
    request_json(&fields, &[("context", &context), ("pity", &pity)])
}

/// Serializes `fields` and appends `objects` verbatim, so that numbers lose no precision.
pub(super) fn request_json(
    fields: &Map<String, Value>,
    objects: &[(&str, &RawValue)],
) -> Result<String, Failure> {
    let mut text = serde_json::to_string(fields).map_err(|e| Failure::internal(e.to_string()))?;
    text.truncate(text.len() - 1);
    for (name, object) in objects {
        text.push_str(&format!(",\"{name}\":{}", object.get()));
    }
    text.push('}');
    Ok(text)
}

pub const CONTEXT_EXAMPLE: &str = "{\"level\":50,\"zone\":\"crypt\"}";
pub const PITY_EXAMPLE: &str = "{\"crypt_rare\":{\"lich_crown\":49}}";

/// Reads a JSON object from the argument itself, a file or stdin.
///
/// # Errors
/// Exit code 2 for unreadable or invalid JSON. Syntax errors include the line and column.
pub fn object(label: &str, argument: &str, example: &str) -> Result<Box<RawValue>, Failure> {
    let text = match argument {
        "-" => read_bounded(std::io::stdin())
            .map_err(|error| Failure::usage(format!("cannot read stdin: {error}")))?,
        inline if inline.trim_start().starts_with('{') => inline.to_owned(),
        path => std::fs::File::open(path).and_then(read_bounded).map_err(|error| {
            Failure::usage(format!("cannot read the {label} {path}: {error}"))
                .hint(format!("pass JSON such as '{example}', or the path of a JSON file"))
        })?,
    };
    let invalid = |error: serde_json::Error| {
        Failure::usage(format!("the {label} is not a JSON object: {error}"))
            .hint(format!("example: '{example}'"))
    };
    let object: std::collections::BTreeMap<String, Box<RawValue>> =
        serde_json::from_str(&text).map_err(invalid)?;
    let text = serde_json::to_string(&object).map_err(invalid)?;
    RawValue::from_string(text).map_err(invalid)
}

/// Reads text to the end, and fails if it exceeds [`CONTEXT_BYTES_MAX`].
fn read_bounded(from: impl Read) -> std::io::Result<String> {
    let mut bytes = Vec::new();
    from.take(CONTEXT_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > CONTEXT_BYTES_MAX {
        return Err(std::io::Error::other(format!("longer than {CONTEXT_BYTES_MAX} bytes")));
    }
    Ok(encoding::unicode(&bytes).map_err(std::io::Error::other)?.into_owned())
}

/// The fields common to agent and local responses.
#[derive(Deserialize)]
struct Results {
    version: String,
    results: Vec<Outcome<Box<RawValue>>>,
}

fn show(response: &str) -> String {
    let parsed = serde_json::from_str::<Results>(response);
    let Ok(Some((version, result))) = parsed.map(|response| {
        response.results.into_iter().next().map(|result| (response.version, result))
    }) else {
        return response.to_owned();
    };
    warn_unknown_pity(&result.unknown_pity);
    let mut footer = pity_table(&result.pity).map_or(String::new(), |table| format!("\n\n{table}"));
    if !result.off.is_empty() {
        let off = disabled_note(&result.off);
        footer.insert_str(0, &format!("\n{off}"));
    }
    if result.fired.is_empty() {
        return format!("no rule fired (version {version}){footer}");
    }
    let mut rows = Vec::new();
    for outcome in &result.outcomes {
        let loot: Vec<String> =
            outcome.loot.iter().map(|drop| format!("{} ×{}", drop.item, drop.count)).collect();
        rows.push(vec![
            outcome.rule.clone(),
            outcome.name.clone(),
            outcome.audience.to_string(),
            if loot.is_empty() { "-".to_owned() } else { loot.join(", ") },
            outcome.payload.get().to_owned(),
        ]);
    }
    let head = ["RULE", "OUTCOME", "FOR", "LOOT", "PAYLOAD"];
    format!(
        "fired: {} (version {version})\n{}{footer}",
        result.fired.join(", "),
        output::table(&head, &rows)
    )
}

/// Formats the note about rules that a kill switch has disabled.
pub(super) fn disabled_note(rules: &[String]) -> String {
    format!(
        "disabled by a kill switch: {} (`cairn kill` shows the actor and reason)",
        rules.join(", ")
    )
}

/// Parses a time argument. A bare date means midnight UTC.
pub(super) fn instant(text: &str) -> Result<i64, String> {
    TimeZone::default().first(text).map_err(|error| error.to_string())
}

/// Renders the updated pity counters, or returns `None` if there are none.
pub(super) fn pity_table(pity: &PityMap) -> Option<String> {
    let rows = pity.iter().flat_map(|(table, entries)| {
        entries.iter().map(|(entry, n)| vec![table.clone(), entry.clone(), n.to_string()])
    });
    let rows: Vec<Vec<String>> = rows.collect();
    (!rows.is_empty()).then(|| output::table(&["TABLE", "ENTRY", "MISSES"], &rows))
}

/// Warns on stderr about unknown pity counters, which are probably typos.
pub(super) fn warn_unknown_pity(unknown: &[UnknownCounter]) {
    for UnknownCounter { table, entry, hint } in unknown {
        output::note(&format!(
            "warning: there is no pity counter {table}.{entry} in this version; its misses are \
             unchanged\n  hint: {hint}"
        ));
    }
}

/// Joins names with commas, and truncates long lists with a count.
pub(super) fn join_names(names: &[String]) -> String {
    const SHOWN_MAX: usize = 16;
    let shown: Vec<&str> = names.iter().take(SHOWN_MAX).map(String::as_str).collect();
    match names.len().saturating_sub(SHOWN_MAX) {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

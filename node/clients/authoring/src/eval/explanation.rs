//! `cairn eval --explain`: shows why a rule does or does not fire, subexpression by subexpression.
//!
//! Compiled fragments contain no source spans or text, so this needs the sources. Each subexpression is
//! evaluated separately, off the hot path.

use std::convert::identity;
use std::fmt::Write as _;
use std::path::Path;

use cairn_cli::output::{self, Format};
use cairn_ruleset::explain::Explained;
use cairn_ruleset::lang::{Shape, Source};
use cairn_ruleset::{targeted, value};
use cairn_runtime::live::json::eval_problem;
use cairn_runtime::live::{EvalRequest, wall_ms};
use cairn_types::body::from_json;
use cairn_types::evaluate::Request;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use serde::Serialize;

use super::explainer::{Explainer, describe};
use super::subject::{Subject, TriggerChoice, fields, find, is_rule, parse_trigger, trigger_name};
use super::{Args, request_for, usage_error};
use crate::testing::{Location, excerpt};
use crate::{compile, local, version};

/// Maximum number of tree lines in the text output. The rest are only counted.
const LINES_MAX: usize = 400;

/// A subexpression in the JSON output.
#[derive(Serialize)]
struct Node {
    text: String,
    #[serde(flatten)]
    location: Location,
    value: String,
    decides: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    parts: Vec<Node>,
}

#[derive(Serialize)]
struct Tree {
    #[serde(rename = "what")]
    label: String,
    #[serde(flatten)]
    root: Node,
}

#[derive(Serialize)]
struct Report {
    name: String,
    trigger: String,
    /// Other triggers for which the subject can be evaluated.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    other_triggers: Vec<String>,
    /// The evaluation time, if the result depends on the local clock (no `--at`).
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(rename = "judged_at_ms")]
    evaluated_at_ms: Option<i64>,
    /// The value of `when`; true if there is no `when`.
    holds: bool,
    decided_by: Vec<Node>,
    expressions: Vec<Tree>,
}

/// Returns the error for `--explain` without `--rules`.
pub(super) fn needs_sources(args: &Args) -> Failure {
    let name = args.rule.as_deref().unwrap_or("RULE");
    Failure::usage(
        "an explanation needs the sources: an agent has only compiled fragments, without source \
         text",
    )
    .hint(format!(
        "check out the sources of the version that `cairn status` shows as live, and run \
             `cairn eval {name} --explain --rules DIR` with the same context; the same sources \
             build to the same fragments, as the digests of `cairn build DIR` show"
    ))
}

/// Exit code 2 for an unknown name or an invalid value, 3 for compile errors.
pub(super) fn run(args: &Args, dir: &Path, format: Format) -> Result<Exit, Failure> {
    let Some(name) = &args.rule else {
        return Err(Failure::usage("--explain needs the name of what to explain")
            .hint("a rule, as in `crypt_drop`; `condition.veteran`; or an entry, as in `crypt_rare.lich_crown`"));
    };
    let files = cairn_sources::read(dir).map_err(|error| local::unreadable(dir, &error))?;
    let mut compiled = compile::check_at(dir, files, cairn_ruleset::lang::Options::TRACE);
    let (Some(program), Some(trace)) = (&compiled.program, compiled.trace.take()) else {
        return Err(local::invalid_rules(dir, &compiled));
    };
    if !trace.complete {
        return Err(Failure::usage("the rule set is too large to be explained as a whole")
            .hint("run it on a directory with fewer of its files"));
    }
    let requested = match &args.trigger {
        None => None,
        Some(trigger) => Some(parse_trigger(program, trigger)?),
    };
    let mut all = find(program, &trace, name, requested)?;
    let names: Vec<String> = all.iter().map(|subject| trigger_name(program, subject.on)).collect();
    let clock_ms = wall_ms();
    // Build the request only once, because the context may come from stdin.
    let text = request_for(args, args.seed.or(Some(0)), None, names.first().map(String::as_str))?;
    let parsed: Request = from_json(text.as_bytes()).map_err(usage_error)?;
    let mut request: EvalRequest = EvalRequest::try_from(parsed)
        .map_err(|(field, reason)| Failure::usage(format!("{field}: {reason}")))?;
    request.now_ms.get_or_insert(clock_ms);
    request.omitted.supply_state();
    // Select the first trigger that has all fields of the context.
    let has_all = |subject: &Subject<'_>| {
        let fields = fields(program, subject.on);
        request.context.keys().all(|name| fields.iter().any(|field| field.name == *name))
    };
    let at = all.iter().position(has_all).unwrap_or(0);
    let choice = TriggerChoice { trigger: names.get(at).cloned().unwrap_or_default(), at, names };
    let subject = all.swap_remove(at);
    let on = subject.on;
    let reads = subject.reads(|_| true);
    let live = version::load(dir, false)?;
    let reads = |field| reads.fields.contains(&field);
    request.trigger = Some(choice.trigger.clone());
    let context = live
        .partial_context(on, &request, &reads)
        .map_err(|error| choice.add_hint(usage_error(eval_problem(&error))))?;
    let explainer = Explainer::new((program, &live), (on, &context), &args.scope.scope())?;
    let mut explained = Vec::new();
    for (label, part) in &subject.parts {
        explained.push((label.clone(), explainer.explain(part)?));
    }
    let holds = explained.iter().find(|(label, _)| label == "when").is_none_or(|(_, e)| e.raw != 0);
    if !holds {
        // The outcomes of a rule that does not fire are irrelevant.
        explained.retain(|(label, _)| label == "when");
    }
    let explains = |label: &str| explained.iter().any(|(known, _)| known == label);
    let mut reads = subject.reads(explains);
    let targeting = live.content().targeting();
    let lacks_player = targeted::extend_reads(targeting, &mut reads) && request.player == 0;
    let is_overridden = |timer: &u16| {
        let timer = program.timers.get(usize::from(*timer));
        timer.is_some_and(|timer| request.active.contains_key(&timer.name))
    };
    let uses_clock = args.at.is_none() && (reads.now || !reads.timers.iter().all(is_overridden));
    let evaluated_at_ms = uses_clock.then_some(clock_ms);
    let sources = &compiled.sources;
    match format {
        Format::Json => {
            let decided = explained.iter().find(|(label, _)| label == "when");
            let decided = decided.map_or(Vec::new(), |(_, root)| root.deciding());
            output::json(&Report {
                name: name.clone(),
                trigger: choice.trigger.clone(),
                other_triggers: choice.others().map(str::to_owned).collect(),
                evaluated_at_ms,
                holds,
                decided_by: decided.into_iter().map(|part| node(sources, part, false)).collect(),
                expressions: (explained.iter())
                    .map(|(label, root)| Tree {
                        label: label.clone(),
                        root: node(sources, root, true),
                    })
                    .collect(),
            })?;
        }
        Format::Table => {
            let mut text = show(sources, name, subject.verb, holds, &explained);
            if let Some(at) = evaluated_at_ms.map(value::instant_text) {
                let _ = write!(text, "\n\nevaluated at {at} (now); use --at TIME for another time");
            }
            if lacks_player {
                text.push_str("\n\nevaluated without --player, so no audience or arm matches");
            }
            // A rule declares its only trigger, so there is no need to print it.
            if !is_rule(name) {
                let _ = write!(text, "\n\nevaluated for {choice}");
            }
            output::line(&text);
        }
    }
    Ok(Exit::Ok)
}

fn node(sources: &[Source], part: &Explained, deep: bool) -> Node {
    let parts: &[Explained] = if deep { &part.parts } else { &[] };
    Node {
        text: excerpt(sources, part.span),
        location: Location::of(sources, part.span),
        value: part.value.clone(),
        decides: part.decides,
        parts: parts.iter().map(|inner| node(sources, inner, true)).collect(),
    }
}

fn show(
    sources: &[Source],
    name: &str,
    verb: (&str, &str),
    holds: bool,
    explained: &[(String, Explained)],
) -> String {
    let mut text = format!("{name} {}", if holds { verb.0 } else { verb.1 });
    if let Some((_, root)) = explained.iter().find(|(label, _)| label == "when") {
        text.push_str(", decided by");
        for part in root.deciding() {
            let location = Location::of(sources, part.span);
            let _ = write!(text, "\n  {location}  {}", describe(sources, part, identity));
        }
    } else {
        text.push_str(": it has no `when`");
    }
    let mut lines = Vec::new();
    for (label, root) in explained.iter().filter(|(_, root)| !root.literal) {
        lines.push(String::new());
        lines.push(format!("{label}  ({})", Location::of(sources, root.span)));
        tree(sources, root, 1, &Location::of(sources, root.span), &mut lines);
    }
    let more = lines.len().saturating_sub(LINES_MAX);
    lines.truncate(LINES_MAX);
    for line in &lines {
        let _ = write!(text, "\n{line}");
    }
    if more > 0 {
        let _ = write!(text, "\n… {more} more lines; -o json shows all");
    }
    text
}

/// Appends one line per subexpression: `→` if it is decisive, its source text, its value, and its location if
/// that differs from the parent's.
fn tree(
    sources: &[Source],
    part: &Explained,
    depth: usize,
    above: &Location,
    lines: &mut Vec<String>,
) {
    if part.literal {
        return;
    }
    let location = Location::of(sources, part.span);
    let suffix = if location == *above { String::new() } else { format!("  ({location})") };
    let mark = if part.decides { '→' } else { ' ' };
    let indent = "  ".repeat(depth);
    lines.push(format!("{mark}{indent}{} = {}{suffix}", excerpt(sources, part.span), part.value));
    // Flatten a chain such as `a && b && c` into one list.
    for inner in &part.parts {
        let chained = matches!(part.shape, Shape::And | Shape::Or) && inner.shape == part.shape;
        match chained {
            true => {
                for side in &inner.parts {
                    tree(sources, side, depth + 1, &location, lines);
                }
            }
            false => tree(sources, inner, depth + 1, &location, lines),
        }
    }
}

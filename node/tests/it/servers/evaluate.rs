//! Differential test: the HTTP API and `cairn eval` match the reference interpreter byte for byte, on random
//! contexts for every fragment of the example.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use cairn_harness::slot;
use cairn_ruleset::context::{self, ContextView};
use cairn_ruleset::ir::{Audience, INSTANT_MAX, On, Program, Slot, Type};
use cairn_ruleset::layout::OutShape;
use cairn_ruleset::loot::{self, Roll, Tables as _};
use cairn_ruleset::meta::FragmentMeta;
use cairn_ruleset::pity::Misses;
use cairn_ruleset::scope::Scope;
use cairn_ruleset::value::decimal_text;
use cairn_ruleset::{interp, rng};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::launch::Server;
use crate::{EXAMPLE, cairn};

/// The agent's maximum batch size.
const BATCH: usize = 1_024;

/// Returns the raw JSON of each result in a response.
fn results(response: &str) -> Vec<String> {
    #[derive(Deserialize)]
    struct Response {
        results: Vec<Box<RawValue>>,
    }
    let parsed: Response = serde_json::from_str(response).unwrap();
    parsed.results.iter().map(|result| result.get().to_owned()).collect()
}

fn evaluate(node: &Server, requests: &[String]) -> Vec<String> {
    let body = format!("{{\"requests\":[{}]}}", requests.join(","));
    let request = node.request("POST /v1/evaluate").header("content-type", "application/json");
    results(&request.body(body).returns(200).text())
}

struct Rng(u64);

impl Rng {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(rng::GAMMA);
        rng::mix(self.0)
    }

    fn below(&mut self, n: u64) -> u64 {
        rng::scale(self.next(), n)
    }

    /// Returns a value in the inclusive range, biased toward its bounds.
    fn within(&mut self, min: i64, max: i64) -> i64 {
        match self.below(8) {
            0 => min,
            1 => max,
            _ => match (max.wrapping_sub(min) as u64).checked_add(1) {
                Some(span) => min.wrapping_add((self.next() % span) as i64),
                None => self.next() as i64,
            },
        }
    }
}

/// A JSON request and the equivalent interpreter input.
struct Case {
    on: On,
    request: String,
    context: Vec<u8>,
    seed: u64,
    pity: PityMap,
    scope: Scope,
}

/// Pity miss counts by table and entry.
type PityMap = BTreeMap<String, BTreeMap<String, u32>>;

pub(super) fn json_value(program: &Program, slot: &Slot, raw: i64) -> String {
    match slot.ty {
        Type::Bool => (raw != 0).to_string(),
        Type::Int | Type::Instant => raw.to_string(),
        Type::Decimal => decimal_text(raw),
        Type::Duration => format!("\"{raw}ms\""),
        Type::Enum(index) => {
            format!("{:?}", program.enums[usize::from(index)].values[raw as usize])
        }
        Type::Symbol => format!("{:?}", program.symbols[raw as usize]),
    }
}

fn random_case(program: &Program, on: On, random: &mut Rng) -> Case {
    let (name, number, fields) = match on {
        On::Trigger(index) => {
            let trigger = &program.triggers[usize::from(index)];
            (trigger.name.clone(), u32::from(index), trigger.fields.as_slice())
        }
        On::Timer(index) => {
            (format!("timer.{}", program.timers[usize::from(index)].name), 0, &[][..])
        }
    };
    let mut slots = Vec::new();
    let mut members = Vec::new();
    for field in fields {
        let raw = random.within(field.slot.min, field.slot.max);
        members.push(format!("{:?}:{}", field.name, json_value(program, &field.slot, raw)));
        slots.push(raw);
    }
    let mut counters = Vec::new();
    for counter in &program.counters {
        let count = random.within(0, counter.max);
        counters.push(format!("{:?}:{count}", counter.name));
        slots.push(count);
    }
    let mut active = Vec::new();
    for timer in &program.timers {
        let on = random.below(2) as i64;
        active.push(format!("{:?}:{}", timer.name, on == 1));
        slots.push(on);
    }
    let (seed, player) = (random.next(), random.next());
    let now_ms = random.within(0, INSTANT_MAX);
    // Pity counters may be absent, low, or above every threshold.
    let mut pity = PityMap::new();
    for slot in 0..program.tables.as_slice().pity_count() {
        let (table, entry) = program.tables.as_slice().pity_name(slot).unwrap();
        if random.below(2) == 1 {
            let misses = random.within(0, 700) as u32;
            pity.entry(table.to_owned()).or_default().insert(entry.to_owned(), misses);
        }
    }
    // Scopes may be absent, match an override of the example, or match none.
    let zone = [None, Some("sa-east"), Some("eu-west")][random.below(3) as usize];
    let shard = [None, Some("sa-east-1"), Some("7")][random.below(3) as usize];
    let scope_field = |key: &str, name: Option<&str>| {
        name.map_or_else(String::new, |name| format!(",\"{key}\":\"{name}\""))
    };
    let (in_zone, in_shard) = (scope_field("zone", zone), scope_field("shard", shard));
    let scope = Scope::new(zone, shard).unwrap();
    let mut context = Vec::new();
    context::write(&mut context, number, now_ms, seed, player, &slots);
    let request = format!(
        "{{\"trigger\":{name:?},\"seed\":{seed},\"player\":{player},\"now_ms\":{now_ms},\
         \"context\":{{{}}},\"counters\":{{{}}},\"active\":{{{}}},\"pity\":{}{in_zone}{in_shard}}}",
        members.join(","),
        counters.join(","),
        active.join(","),
        serde_json::to_string(&pity).unwrap(),
    );
    Case { on, request, context, seed, pity, scope }
}

/// Evaluates a case with the interpreter and formats the result as the API does.
fn reference(program: &Program, metas: &[FragmentMeta], case: &Case) -> String {
    let params = program.page(&case.scope).values;
    let (mut fired, mut outcomes) = (Vec::new(), Vec::new());
    let tables = program.tables.as_slice();
    let mut misses = Misses::new(tables);
    for (table, entries) in &case.pity {
        for (entry, count) in entries {
            misses.set(tables, table, entry, (*count).into()).unwrap();
        }
    }
    for (def, meta) in program.fragments.iter().zip(metas).filter(|(def, _)| def.on == case.on) {
        let view = ContextView::new(&case.context, meta.slots()).unwrap();
        let slots = interp::run(def, meta, &view, &params).unwrap();
        let shape = OutShape::of(meta);
        let mut records = shape.records.iter();
        for (index, rule) in def.rules.iter().enumerate() {
            let fires = slots[index / 64] >> (index % 64) & 1 == 1;
            if fires {
                fired.push(format!("{:?}", rule.name));
            }
            for outcome in &rule.outcomes {
                let record = records.next().unwrap();
                if !fires {
                    continue;
                }
                let audience = match outcome.audience {
                    Audience::Caller => "caller",
                    Audience::Cluster => "cluster",
                };
                let mut json = format!(
                    "{{\"rule\":{:?},\"name\":{:?},\"audience\":{audience:?}",
                    rule.name, outcome.name
                );
                if let Some(spec) = &outcome.loot {
                    let masks = |table: u16| {
                        let at = meta.masks.iter().position(|of| *of == table);
                        at.map_or(u64::MAX, |at| slots[shape.mask_slot(at)] as u64)
                    };
                    let roll = Roll {
                        table: spec.table,
                        count: slots[record.slot as usize + 2] as u32,
                        seed: case.seed,
                        rule_hash: rule.hash,
                        draw_base: spec.draw_base,
                        masks: &masks,
                    };
                    let mut drops = Vec::new();
                    loot::roll(tables, &roll, misses.counts_mut(), &mut drops).unwrap();
                    let drops: Vec<String> = drops
                        .iter()
                        .map(|drop| {
                            format!("{{\"item\":{:?},\"count\":{}}}", drop.item, drop.count)
                        })
                        .collect();
                    if !drops.is_empty() {
                        write!(json, ",\"loot\":[{}]", drops.join(",")).unwrap();
                    }
                }
                let mut payload = BTreeMap::new();
                for (at, value) in outcome.payload.iter().enumerate() {
                    let raw = slots[record.payload_slot() + at];
                    let mut text = match value.ty {
                        Type::Duration => raw.to_string(),
                        ty => json_value(program, &Slot { ty, min: raw, max: raw }, raw),
                    };
                    if value.ty == Type::Decimal && !text.contains('.') {
                        text.push_str(".0");
                    }
                    payload.insert(&value.name, text);
                }
                let payload: Vec<String> =
                    payload.iter().map(|(name, value)| format!("{name:?}:{value}")).collect();
                write!(json, ",\"payload\":{{{}}}}}", payload.join(",")).unwrap();
                outcomes.push(json);
            }
        }
    }
    // The response lists the request's pity counters and all nonzero ones.
    let mut pity = case.pity.clone();
    for (table, entry, count) in misses.iter(tables) {
        let is_input = pity.get(table).is_some_and(|entries| entries.contains_key(entry));
        if is_input || count > 0 {
            pity.entry(table.to_owned()).or_default().insert(entry.to_owned(), count);
        }
    }
    let mut text =
        format!("{{\"fired\":[{}],\"outcomes\":[{}]", fired.join(","), outcomes.join(","));
    if !pity.is_empty() {
        write!(text, ",\"pity\":{}", serde_json::to_string(&pity).unwrap()).unwrap();
    }
    text + "}"
}

/// Runs `cairn eval --batch`, asserts the exit code, and returns the results without their `version` field.
fn eval_batch(arguments: &[&str], requests: &[String], exit: i32) -> Vec<String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), requests.join("\n")).unwrap();
    let text = cairn().args("eval --batch").arg(file.path()).exits(exit, arguments);
    let results = text.lines().map(|line| {
        let (version, rest) = line.split_once(',').unwrap();
        assert!(version.starts_with("{\"version\":\"0.0."), "{line}");
        format!("{{{rest}")
    });
    results.collect()
}

#[test]
fn http_and_cli_match_the_interpreter() {
    check_interfaces(BATCH + 100, 4);
}

#[test]
#[ignore = "long: 10,000 contexts"]
fn http_and_cli_match_the_interpreter_on_many_contexts() {
    check_interfaces(10_000, 64);
}

/// Evaluates random contexts in batches, and the first few also with one `cairn eval` process each.
fn check_interfaces(contexts_count: usize, processes_count: usize) {
    let _slot = slot::take();
    let compiled = cairn_authoring::compile::check(Path::new(EXAMPLE)).unwrap();
    let program = compiled.program.expect("the example compiles");
    let metas: Vec<_> =
        program.fragments.iter().map(|def| FragmentMeta::of(&program, def)).collect();
    let mut triggers: Vec<On> = program.fragments.iter().map(|def| def.on).collect();
    triggers.sort_by_key(|on| match on {
        On::Trigger(index) => (0, *index),
        On::Timer(index) => (1, *index),
    });
    triggers.dedup();
    let mut random = Rng(20_261_121);
    let cases: Vec<Case> = (0..contexts_count)
        .map(|at| random_case(&program, triggers[at % triggers.len()], &mut random))
        .collect();
    let requests: Vec<String> = cases.iter().map(|case| case.request.clone()).collect();
    let expected: Vec<String> =
        cases.iter().map(|case| reference(&program, &metas, case)).collect();
    // Guard against a vacuous test: some rules must fire and some loot must drop.
    for part in ["\"loot\":[", "\"caller\"", "\"cluster\"", "\"fired\":[]", "\"pity\":{"] {
        assert!(expected.iter().any(|result| result.contains(part)), "never {part}");
    }
    let pity_json = |case: &Case| serde_json::to_string(&case.pity).unwrap();
    let changed =
        cases.iter().zip(&expected).filter(|(case, after)| !after.contains(&pity_json(case)));
    assert!(changed.count() > 50, "rolls must update pity counters");

    let home = tempfile::tempdir().unwrap();
    let node = Server::dev(home.path(), EXAMPLE, "--nodes 1");
    let agree = |interface: &str, actual: &[String]| {
        assert_eq!(actual.len(), expected.len(), "{interface}");
        for ((actual, expected), case) in actual.iter().zip(&expected).zip(&cases) {
            assert_eq!(actual, expected, "{interface}: {}", case.request);
        }
    };
    let over_http: Vec<String> =
        requests.chunks(BATCH).flat_map(|chunk| evaluate(&node, chunk)).collect();
    agree("HTTP batch", &over_http);
    agree("cairn eval, agent", &eval_batch(&["--addr", &node.api], &requests, 0));
    agree("cairn eval, folder", &eval_batch(&["--rules", EXAMPLE], &requests, 0));

    // An invalid request does not affect the rest of the batch.
    let mixed = [requests[0].clone(), r#"{"rule":"no_such_rule"}"#.to_owned(), requests[1].clone()];
    let responses = evaluate(&node, &mixed);
    assert_eq!([&responses[0], &responses[2]], [&expected[0], &expected[1]]);
    let refused: serde_json::Value = serde_json::from_str(&responses[1]).unwrap();
    assert_eq!(refused["error"]["field"], "requests[1].rule", "{refused}");
    assert_eq!(refused["error"]["code"], "unknown-rule", "{refused}");
    // The CLI still exits with an error.
    assert_eq!(eval_batch(&["--addr", &node.api], &mixed, 2), responses);

    // Also check the interactive form, with one evaluation per process.
    for (case, expected) in cases.iter().zip(&expected).take(processes_count) {
        assert_eq!(eval_single(&node.api, case), *expected, "{}", case.request);
    }
}

/// Runs `cairn eval` with the request's fields as flags.
fn eval_single(api: &str, case: &Case) -> String {
    #[derive(Deserialize)]
    struct Parts {
        trigger: String,
        seed: u64,
        player: u64,
        now_ms: i64,
        context: Box<RawValue>,
        counters: BTreeMap<String, u64>,
        active: BTreeMap<String, bool>,
        pity: Box<RawValue>,
        zone: Option<String>,
        shard: Option<String>,
    }
    let parts: Parts = serde_json::from_str(&case.request).unwrap();
    let mut eval = cairn()
        .args(&["eval", "--addr", api, "--trigger", &parts.trigger])
        .args(&format!("--seed {} --player {} --at {}", parts.seed, parts.player, parts.now_ms))
        .args(&["--context", parts.context.get(), "--pity", parts.pity.get()]);
    for (option, name) in [("--zone", &parts.zone), ("--shard", &parts.shard)] {
        if let Some(name) = name {
            eval = eval.args(&[option, name]);
        }
    }
    for (name, count) in &parts.counters {
        eval = eval.args(&format!("--counter {name}={count}"));
    }
    for (name, on) in &parts.active {
        eval = eval.args(&format!("--active {name}={on}"));
    }
    results(&eval.ok("-o json")).remove(0)
}

#[test]
fn batch_evaluates_valid_lines_despite_invalid_ones() {
    let good = r#"{"trigger":"timer.ranger_patrol","context":{}}"#;
    let file = tempfile::NamedTempFile::new().unwrap();
    let invalid = r#"{"trigger":"no_such_trigger"}"#;
    std::fs::write(file.path(), format!("\u{feff}{good}\n{invalid}\n{good}\n{invalid}\n")).unwrap();
    let output =
        cairn().args(&["eval", "--rules", EXAMPLE, "--batch"]).run(&[file.path()]).exits(2);
    let errors = output.stderr;
    assert!(errors.contains("line 2, trigger") && errors.contains("1 more"), "{errors}");
    let text = output.stdout;
    let succeeded: Vec<bool> = text.lines().map(|line| line.contains("\"fired\":")).collect();
    assert_eq!(succeeded, [true, false, true, false], "{text}");
}

#[test]
fn batch_error_names_the_line() {
    let good = r#"{"trigger":"login","context":{}}"#;
    let long = format!("{{\"trigger\":\"{}\"}}", "x".repeat(1 << 20));
    for (invalid, expected) in [
        ("{oops", &["line 3 is not JSON"][..]),
        (r#"{"rule":"no_such_rule"}"#, &["line 3, rule", "no_such_rule"]),
        (r#"{"seed":-1.5}"#, &["line 3, seed"]),
        (long.as_str(), &["line 3 is longer than 1048576 bytes"]),
    ] {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), format!("\n\n{invalid}\n{good}\n")).unwrap();
        cairn().args(&["eval", "--rules", EXAMPLE, "--batch"]).fails(2, &[file.path()], expected);
    }
}

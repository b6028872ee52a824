//! Benchmarks `level >= 10 && zone == "crypt" && claims < 5` on every engine, then 293 such conditions.
//!
//! Every engine gets a precompiled program and inputs in its native form, so only evaluation is timed. Zones
//! are integers, because string comparisons would penalize the baselines. Cairn copies the context into the
//! sandbox on every call, with fuel and epoch interruption enabled.

use std::hint::black_box;
use std::sync::Arc;

use cairn_sdk::{Context, Evaluator, Version};

use crate::engines;
use crate::rounds::{Contender, compare};
use crate::rules::{self, MANY, bounds};
use crate::support::{Fixture, Rng};

include!(concat!(env!("OUT_DIR"), "/rules.rs"));

/// Number of distinct inputs, enough to defeat the branch predictor.
pub const INPUTS: usize = 1_024;

/// The fields that the condition reads.
#[derive(Clone, Copy)]
pub struct Input {
    pub level: i64,
    pub zone: i64,
    pub claims: i64,
}

fn inputs() -> Vec<Input> {
    let mut rng = Rng(5);
    let one = |_| Input {
        level: rng.below(100) as i64 + 1,
        zone: rng.below(3) as i64,
        claims: rng.below(10) as i64,
    };
    (0..INPUTS).map(one).collect()
}

fn fixture(files: &[(String, String)]) -> Fixture {
    let mut program = crate::compile::program(files);
    rules::merge(&mut program);
    Fixture::new(program)
}

fn contexts(version: &Arc<Version>, inputs: &[Input]) -> Vec<Vec<u8>> {
    let mut context = Context::for_trigger(version, "kill").expect("a trigger");
    let each = inputs.iter().map(|input| {
        context.set(0, input.level).expect("a level");
        context.set(1, input.zone).expect("a zone");
        context.rate(0, input.claims).expect("a count");
        context.bytes().expect("a complete context").to_vec()
    });
    each.collect()
}

/// Slots of an input in the order of the context.
fn slots(input: &Input) -> [i64; 3] {
    [input.level, input.zone, input.claims]
}

fn native(input: &Input) -> bool {
    input.level >= 10 && input.zone == 2 && input.claims < 5
}

/// Builds a Cairn contender with limits enabled. `select` picks one of the fixture's evaluators.
fn ours(
    name: &'static str,
    files: fn() -> Vec<(String, String)>,
    select: impl Fn(&mut Fixture) -> &mut Evaluator + 'static,
    inputs: &[Input],
    fired: impl Fn(&[u8]) -> bool + 'static,
) -> Contender {
    let mut fixture = fixture(&files());
    let contexts = contexts(&fixture.version, inputs);
    let call = move |index: usize| {
        fired(select(&mut fixture).eval_raw(0, &contexts[index % INPUTS]).unwrap_or(&[]))
    };
    Contender::new(name, call).no_allocation()
}

fn auto_backend(fixture: &mut Fixture) -> &mut Evaluator {
    &mut fixture.auto_backend
}

fn sandboxed(fixture: &mut Fixture) -> &mut Evaluator {
    &mut fixture.evaluator
}

fn interpreted(fixture: &mut Fixture) -> &mut Evaluator {
    &mut fixture.interpreted
}

/// Returns the parity of the fired-rule bit set: one bit that depends on every condition.
fn odd(out: &[u8]) -> bool {
    let words = out[..MANY.div_ceil(64) * 8].chunks_exact(8);
    words
        .map(|word| u64::from_le_bytes(word.try_into().expect("eight bytes")).count_ones())
        .sum::<u32>()
        % 2
        == 1
}

pub fn run() {
    let inputs = inputs();
    let all = inputs.clone();
    let emitted: Vec<_> = inputs.iter().map(|input| one::Kill::from_slots(&slots(input))).collect();
    let first = |out: &[u8]| out[0] & 1 == 1;
    let contenders = vec![
        Contender::new("native Rust", move |index| native(black_box(&all[index % INPUTS])))
            .no_allocation(),
        Contender::new("Cairn, emitted Rust", move |index| {
            let mut out = [0; one::bench_kill::OUT];
            let header = black_box(one::Header { now_ms: 0, seed: 0, player: 0 });
            let context = black_box(&emitted[index % INPUTS]);
            one::bench_kill::eval(&header, context, &one::Params::DEFAULT, &mut out).is_ok()
                && out[0] & 1 == 1
        })
        .no_allocation(),
        ours("Cairn, in a game's process", rules::one, auto_backend, &inputs, first).budget(22.0),
        ours("Cairn, machine code in the sandbox", rules::one, sandboxed, &inputs, first),
        ours("Cairn, opcode interpreter", rules::one, interpreted, &inputs, first),
        engines::wasmi(&fixture(&rules::one()), contexts(&fixture(&rules::one()).version, &inputs)),
        engines::rhai(&inputs),
        engines::cel(&inputs),
        engines::evalexpr(&inputs),
        engines::regorus(&inputs),
        engines::cedar(&inputs),
    ];
    compare("one rule", 2, 1.0, INPUTS, contenders);

    let table = inputs.clone();
    let conditions: Vec<_> = (0..MANY).map(bounds).collect();
    let emitted: Vec<_> =
        inputs.iter().map(|input| many::Kill::from_slots(&slots(input))).collect();
    let contenders = vec![
        Contender::new("native Rust, a table of conditions", move |index| {
            let input = black_box(&table[index % INPUTS]);
            let mut bits = [0u64; MANY.div_ceil(64)];
            for (at, (level, zone, claims)) in conditions.iter().enumerate() {
                let fired = input.level >= *level && input.zone == *zone && input.claims < *claims;
                bits[at / 64] |= u64::from(fired) << (at % 64);
            }
            black_box(&bits).iter().map(|word| word.count_ones()).sum::<u32>() % 2 == 1
        })
        .no_allocation(),
        Contender::new("Cairn, emitted Rust", move |index| {
            let mut out = [0; many::bench_kill::OUT];
            let header = black_box(many::Header { now_ms: 0, seed: 0, player: 0 });
            let context = black_box(&emitted[index % INPUTS]);
            let done = many::bench_kill::eval(&header, context, &many::Params::DEFAULT, &mut out);
            let bits = black_box(&out)[..MANY.div_ceil(64)].iter();
            done.is_ok() && bits.map(|word| word.count_ones()).sum::<u32>() % 2 == 1
        })
        .no_allocation(),
        ours("Cairn, in a game's process", rules::many, auto_backend, &inputs, odd).budget(1.5),
        ours("Cairn, opcode interpreter", rules::many, interpreted, &inputs, odd),
    ];
    compare("293 rules, each", 2, MANY as f64, INPUTS, contenders);
}

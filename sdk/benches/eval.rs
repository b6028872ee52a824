//! Benchmarks SDK reads in nanoseconds and allocations: parameters, checked contexts, loot and
//! images. `tests/rivals` compares bare evaluation with other engines.
//!
//! `cargo bench -p cairn-sdk`. Results are the best of several rounds of many calls; the counting
//! allocator proves that the hot paths allocate nothing (the run fails otherwise).

#![expect(clippy::disallowed_methods, reason = "a bench measures real time")]

mod agent;
#[path = "../tests/support/allocations.rs"]
mod allocations;
#[path = "../tests/support/mod.rs"]
mod support;

use std::hint::black_box;
use std::os::unix::net::UnixListener;
use std::time::Instant;

use allocations::ALLOCATIONS;
use cairn_bundle::inputs::InputSet;
use cairn_ruleset::ir::{
    Audience, BinaryOp, Expr, FragmentDef, On, OnFault, OutcomeDef, Program, RuleDef,
};
use cairn_ruleset::rng;
use cairn_sdk::{Context, Evaluator, Outcome, Pity, Reader};
use support::{Fixture, Rng, build, generate, image_of};

const ROUNDS: u32 = 12;

/// Returns the best round's nanoseconds per call, and the allocations per call.
fn measure(calls: u32, mut call: impl FnMut(u32)) -> (f64, f64) {
    (0..calls.min(1_000)).for_each(&mut call);
    let before = ALLOCATIONS.get();
    let mut best = f64::MAX;
    for _ in 0..ROUNDS {
        let start = Instant::now();
        (0..calls).for_each(&mut call);
        best = best.min(start.elapsed().as_secs_f64() * 1e9 / f64::from(calls));
    }
    let allocations = ALLOCATIONS.get() - before;
    (best, allocations as f64 / f64::from(calls * ROUNDS))
}

fn report(label: &str, (nanoseconds, allocations): (f64, f64), budget: Option<f64>) {
    let budget = budget.map_or_else(String::new, |budget| format!(" | {budget} ns"));
    println!("figure: {label} | {nanoseconds:.2} ns, {allocations:.0} allocations{budget}");
}

fn compare(op: BinaryOp, left: Expr, right: Expr) -> Expr {
    Expr::Binary(op, Box::new(left), Box::new(right))
}

/// One rule: `level >= 10 && zone == crypt && rate(claims) < 5`.
fn program() -> Program {
    let level = compare(BinaryOp::Ge, Expr::Field(0), Expr::Const(10));
    let zone = compare(BinaryOp::Eq, Expr::Field(1), Expr::Const(2));
    let rate = compare(BinaryOp::Lt, Expr::Rate(0), Expr::Const(5));
    let when = compare(BinaryOp::And, compare(BinaryOp::And, level, zone), rate);
    let name = "veteran".to_owned();
    let hit = OutcomeDef {
        name: "hit".into(),
        audience: Audience::Caller,
        loot: None,
        payload: Vec::new(),
    };
    let hash = rng::name_hash(&name);
    let rule = RuleDef { hash, name, when, outcomes: vec![hit], on_fault: OnFault::Skip };
    let mut program = generate::skeleton(&mut Rng(1));
    program.fragments = vec![FragmentDef {
        name: "bench/kill".into(),
        on: On::Trigger(0),
        rules: vec![rule],
        masks: Vec::new(),
    }];
    program
}

/// Compares a reader's evaluator, which counts and samples, with one that has no reader. The rounds alternate,
/// and together span several reports.
fn reporting_overhead(label: &str, program: Program, trigger: &str, calls: u32) {
    let state = support::private_dir();
    let compiler = wasmtime::Engine::new(&cairn_sdk::engine::config()).expect("the configuration");
    agent::activate(state.path(), &compiler, &program, 1);
    let socket =
        UnixListener::bind(cairn_sdk::report::socket_path(state.path())).expect("a socket");
    let sink =
        std::thread::spawn(move || std::io::copy(&mut socket.accept()?.0, &mut std::io::sink()));
    let mut reader = Reader::open(state.path(), agent::CHANNEL).expect("a live version");
    let mut plain = Fixture::new(program).auto_backend;
    let time = |evaluator: &mut Evaluator| {
        let version = evaluator.version().clone();
        let mut context = Context::for_trigger(&version, trigger).expect("a trigger");
        let On::Trigger(index) = context.on() else { unreachable!("it is not a timer") };
        let fields: Vec<_> = version.image().fields(index).map(|field| field.slot).collect();
        support::fill(&mut context, &fields, &mut Rng(9));
        let mut outcome = Outcome::new();
        measure(calls, |index| {
            context.seed(u64::from(index % 1_000));
            context.set(0, i64::from(index % 100) + 1).expect("a level");
            evaluator.eval(&context, &mut outcome).expect("an outcome");
        })
    };
    let (mut off, mut on) = (f64::MAX, f64::MAX);
    for _ in 0..20 {
        off = off.min(time(&mut plain).0);
        let (nanoseconds, allocations) = time(reader.evaluator().expect("an evaluator"));
        assert!(allocations == 0.0, "reporting allocates {allocations} times per call");
        on = on.min(nanoseconds);
    }
    reader.close();
    let sent = sink.join().expect("the sink").expect("reports");
    assert!(sent > 10_000, "only {sent} bytes were reported");
    println!(
        "figure: reporting on against off, {label} | {:.2}× of {off:.0} ns, 0 allocations | 1.3×",
        on / off
    );
}

/// Compares evaluations that draw a seed, or also read the clock, with one that is given both.
fn omission_overhead() {
    let mut program = program();
    let rule = &mut program.fragments[0].rules[0];
    let has_begun = compare(BinaryOp::Gt, Expr::Now, Expr::Const(0));
    rule.when = compare(BinaryOp::And, rule.when.clone(), has_begun);
    let Fixture { version, auto_backend: mut evaluator, .. } = Fixture::new(program);
    let mut context = support::new_players_context(&version, On::Trigger(0));
    for field in 0..version.image().fields(0).count() as u16 {
        context.set(field, 1).expect("a value in range");
    }
    let mut contexts = [context.clone(), context.clone(), context];
    contexts[0].seed(7).now_ms(1).expect("an instant");
    contexts[1].now_ms(1).expect("an instant");
    let (mut best, mut outcome) = ([f64::MAX; 3], Outcome::new());
    for _ in 0..10 {
        for (best, context) in best.iter_mut().zip(&contexts) {
            let eval = |_| evaluator.eval(black_box(context), &mut outcome).expect("an outcome");
            let (nanoseconds, allocations) = measure(100_000, eval);
            assert!(allocations == 0.0, "an omitted input allocates {allocations} times per call");
            *best = best.min(nanoseconds);
        }
    }
    report("one rule, added by an omitted seed", (best[1] - best[0], 0.0), Some(20.0));
    report("one rule, added by an omitted seed and time", (best[2] - best[0], 0.0), None);
}

/// Compares a version with targeted overrides against the same code without them.
fn targeting_overhead() {
    let (program, built) = support::targeted::build();
    let targeted = Fixture::from_bundle(program.clone(), &built, cairn_sdk::Scope::default());
    let [off, on] = [Fixture::new(program), targeted].map(|mut fixture| {
        let (version, now_ms) = (&fixture.version, support::targeted::NIGHT_MS);
        let index = version.param_index("spawns").expect("a parameter");
        let read = measure(500_000, |player| {
            black_box(version.param_raw_for(black_box(index), player.into(), now_ms));
        });
        let mut context = Context::for_trigger(version, "wave").expect("a trigger");
        context.now_ms(now_ms).expect("an instant");
        let mut outcome = Outcome::new();
        let eval = measure(200_000, |player| {
            fixture
                .auto_backend
                .eval(context.player(player.into()), &mut outcome)
                .expect("an outcome");
        });
        assert!(read.1 + eval.1 == 0.0, "targeting allocates");
        (read, eval.0)
    });
    report("parameter with three targeted overrides (param_raw_for)", on.0, None);
    println!(
        "figure: two rules, three targeted parameters against none | {:.2}× of {:.0} ns, 0 allocations",
        on.1 / off.1,
        off.1
    );
}

fn main() {
    println!("best of {ROUNDS} rounds; fuel and epoch interruption enabled");
    let assert_no_alloc = |label: &str, (_, allocations): (f64, f64)| {
        assert!(allocations == 0.0, "{label} allocates {allocations} times per call");
    };

    let mut fixture = Fixture::new(program());
    let mut context = Context::for_trigger(&fixture.version, "kill").expect("a trigger");
    let fields: Vec<_> = fixture.version.image().fields(0).map(|field| field.slot).collect();
    support::fill(&mut context, &fields, &mut Rng(9));
    let mut outcome = Outcome::new();
    let cost = measure(500_000, |index| {
        context.seed(index.into());
        let level = i64::from(index % 100) + 1;
        let set = context.set(0, level).map(drop);
        black_box(set.and_then(|()| fixture.evaluator.eval(&context, &mut outcome)).is_ok());
    });
    assert_no_alloc("eval with a checked context", cost);
    report("one rule, checked context and decoded outcome", cost, None);

    omission_overhead();
    reporting_overhead("one rule", program(), "kill", 100_000);
    reporting_overhead("a boss kill of the example", agent::example(), "boss_kill", 10_000);
    targeting_overhead();

    let version = &fixture.version;
    let index = version.param_index("param_3").expect("a parameter");
    let cost = measure(2_000_000, |_| {
        black_box(version.param_raw(black_box(index)));
    });
    assert_no_alloc("param_raw", cost);
    report("parameter by index (param_raw)", cost, Some(10.0));
    let cost = measure(1_000_000, |_| {
        let index = version.param_index(black_box("param_3"));
        black_box(index.and_then(|index| version.param_raw(index)));
    });
    assert_no_alloc("param_index", cost);
    report("parameter by name (param_index, param_raw)", cost, None);

    // A table with rolls, a guaranteed entry, soft pities and a nested table. Its conditional entries are left out.
    let mut pity = Pity::new(version);
    let mut drops = Vec::with_capacity(64);
    let cost = measure(1_000_000, |seed| {
        drops.clear();
        let rolled = version.roll_without_context(
            0,
            (seed.into(), 1),
            InputSet::NONE,
            &mut pity,
            &mut drops,
        );
        rolled.expect("a roll");
    });
    assert_no_alloc("roll_table", cost);
    report("roll of a table with pity (roll_table)", cost, Some(2_000.0));

    let image = image_of(&build(&fixture.program));
    let cost = measure(200, |_| {
        black_box(cairn_ruleset::image::Image::open(black_box(image.as_slice())).is_ok());
    });
    report(&format!("image open, {} bytes", image.len()), cost, None);
}

//! Context validation, outcome decoding, kill switches and fault isolation.

use std::sync::Arc;

use cairn_ruleset::ir::{
    Audience, BinaryOp, Expr, FragmentDef, INSTANT_MAX, LootDef, MaskDef, On, OnFault, OutcomeDef,
    PayloadDef, Program, RuleDef, Type,
};
use cairn_ruleset::rng;
use cairn_sdk::{Code, Context, Engine, Error, Evaluator, Kills, Outcome, Pity, Value, code_path};

use crate::support::{Fixture, Rng, generate, private_dir, write_private};

fn rule(name: &str, when: Expr, outcomes: Vec<OutcomeDef>) -> RuleDef {
    let hash = rng::name_hash(name);
    RuleDef { name: name.into(), hash, when, outcomes, on_fault: OnFault::Skip }
}

fn payload(name: &str, ty: Type, value: Expr) -> PayloadDef {
    PayloadDef { name: name.into(), ty, value }
}

fn outcome(name: &str, loot: Option<LootDef>, payload: Vec<PayloadDef>) -> OutcomeDef {
    OutcomeDef { name: name.into(), audience: Audience::Caller, loot, payload }
}

/// `level >= 10` drops from a table whose crown needs `level >= 40`.
fn program(on_fault: OnFault) -> Program {
    let at_least =
        |level| Expr::Binary(BinaryOp::Ge, Box::new(Expr::Field(0)), Box::new(Expr::Const(level)));
    let loot = LootDef { table: 0, count: Expr::Const(4), draw_base: 0 };
    let values = vec![
        payload("hp", Type::Int, Expr::Field(0)),
        payload("zone", Type::Enum(0), Expr::Field(1)),
        payload("color", Type::Symbol, Expr::Const(1)),
        payload("ratio", Type::Decimal, Expr::Field(4)),
    ];
    let mut broadcast = outcome("dragon.spawn", None, values);
    broadcast.audience = Audience::Cluster;
    let drop = rule("drop", at_least(10), vec![outcome("drop", Some(loot), Vec::new()), broadcast]);
    let always = rule("always", Expr::Const(1), vec![outcome("seen", None, Vec::new())]);
    // Divides by zero at level 50. The checker rejects this, but a hand-built bundle traps.
    let zero = Expr::Binary(BinaryOp::Sub, Box::new(Expr::Field(0)), Box::new(Expr::Const(50)));
    let ratio = Expr::Binary(BinaryOp::Div, Box::new(Expr::Const(1)), Box::new(zero));
    let mut faulty = rule(
        "faulty",
        Expr::Const(1),
        vec![outcome("x", None, vec![payload("y", Type::Int, ratio)])],
    );
    faulty.on_fault = on_fault;
    let mut program = generate::skeleton(&mut Rng(1));
    let masks = vec![MaskDef {
        table: 0,
        entries: vec![Expr::Const(1), at_least(40), Expr::Const(0), Expr::Const(0)],
    }];
    let on = On::Trigger(0);
    program.fragments = vec![
        FragmentDef { name: "a/kill".into(), on, rules: vec![drop, always], masks },
        FragmentDef { name: "b/kill".into(), on, rules: vec![faulty], masks: Vec::new() },
    ];
    program
}

fn context(evaluator: &Evaluator, level: i64) -> Context {
    let mut context = Context::for_trigger(evaluator.version(), "kill").unwrap();
    context.set_named("level", level).unwrap();
    context.set_text("zone", "crypt").unwrap();
    context.set_text("elite", "true").unwrap();
    context.set_text("wide", "-5").unwrap();
    context.set_text("ratio", "1.25").unwrap();
    context.seed(7).player(1);
    context
}

#[test]
fn outcomes_carry_names_values_and_loot() {
    let mut fixture = Fixture::new(program(OnFault::Skip));
    let version = Arc::clone(&fixture.version);
    let mut outcome = Outcome::new();
    let high = context(&fixture.evaluator, 60);
    fixture.evaluator.eval(&high, &mut outcome).unwrap();
    assert_eq!(outcome.fired(&version).collect::<Vec<_>>(), ["drop", "always", "faulty"]);
    let emitted: Vec<_> = outcome.emitted(&version).collect();
    assert_eq!(
        emitted.iter().map(|one| (one.rule, one.name, one.audience)).collect::<Vec<_>>(),
        [
            ("drop", "drop", Audience::Caller),
            ("drop", "dragon.spawn", Audience::Cluster),
            ("always", "seen", Audience::Caller),
            ("faulty", "x", Audience::Caller),
        ]
    );
    assert_eq!(
        emitted[1].payload().collect::<Vec<_>>(),
        [
            ("hp", Value::Int(60)),
            ("zone", Value::Enum("crypt".into())),
            ("color", Value::Symbol("blue".into())),
            ("ratio", Value::Decimal(1_250_000)),
        ]
    );
    let request = emitted[0].loot.unwrap();
    assert_eq!((request.table, request.count, request.seed), (0, 4, 7));
    assert_eq!(request.masks, [(0, 0b011)]);
    let mut drops = Vec::new();
    version.roll_request(&request, &mut Pity::new(&version), &mut drops).unwrap();
    // Each of the four rolls draws one to three entries.
    assert!((4..=12).contains(&drops.len()), "{}", drops.len());
    assert!(drops.iter().all(|drop| ["gold", "crown"].contains(&drop.item)));

    let low = context(&fixture.evaluator, 20);
    fixture.evaluator.eval(&low, &mut outcome).unwrap();
    let request = outcome.emitted(&version).next().unwrap().loot.unwrap();
    assert_eq!(request.masks, [(0, 0b001)]);
    let lowest = context(&fixture.evaluator, 1);
    fixture.evaluator.eval(&lowest, &mut outcome).unwrap();
    assert_eq!(outcome.fired(&version).collect::<Vec<_>>(), ["always", "faulty"]);
}

#[test]
fn every_slot_is_checked() {
    let fixture = Fixture::new(program(OnFault::Skip));
    let mut context = Context::for_trigger(&fixture.version, "kill").unwrap();
    let text = |error: Error| error.to_string();
    let error = context.set_named("level", 101).map(drop).unwrap_err();
    assert_eq!(text(error), "`level` is 101, allowed are 1 to 100");
    assert!(matches!(context.set_named("level", 0), Err(Error::OutOfRange { .. })));
    assert!(matches!(context.set_named("levle", 1), Err(Error::Unknown { .. })));
    assert!(matches!(context.set(5, 1), Err(Error::Unknown { .. })));
    assert!(matches!(context.set_text("zone", "moon"), Err(Error::Value { .. })));
    assert!(matches!(context.set_text("level", "1.5"), Err(Error::Value { .. })));
    assert!(matches!(context.set_text("ratio", "6"), Err(Error::OutOfRange { .. })));
    assert!(matches!(context.now_ms(-1), Err(Error::OutOfRange { .. })));
    assert!(matches!(context.now_ms(INSTANT_MAX + 1), Err(Error::OutOfRange { .. })));
    assert!(matches!(context.rate_named("claims", -1), Err(Error::OutOfRange { .. })));
    assert!(matches!(context.rate_named("nothing", 1), Err(Error::Unknown { .. })));
    assert!(context.rate_named("claims", i64::MAX).is_ok(), "counters saturate");
    assert!(context.active_named("night", true).is_ok());
    assert!(context.active_named("noon", true).is_err());
    context.set_named("level", 1).unwrap();
    let error = context.bytes().map(drop).unwrap_err();
    assert_eq!(text(error), "field `zone` of `kill` is not set (4 missing)");
    assert!(matches!(
        Context::for_trigger(&fixture.version, "nothing"),
        Err(Error::Unknown { .. })
    ));
    assert!(Context::new(&fixture.version, On::Timer(9)).is_err());
}

#[test]
fn kill_switches_disable_rules_and_fragments() {
    let mut fixture = Fixture::new(program(OnFault::Skip));
    let version = Arc::clone(&fixture.version);
    let context = context(&fixture.evaluator, 60);
    let mut outcome = Outcome::new();
    let mut fired = |evaluator: &mut Evaluator| {
        evaluator.eval(&context, &mut outcome).unwrap();
        outcome.fired(&version).map(str::to_owned).collect::<Vec<_>>()
    };
    let evaluator = &mut fixture.evaluator;
    assert!(evaluator.kill("drop", true));
    assert_eq!(fired(evaluator), ["always", "faulty"]);
    assert!(evaluator.kill("b/kill", true));
    assert_eq!(fired(evaluator), ["always"]);
    assert!(evaluator.kill("drop", false) && evaluator.kill("b/kill", false));
    assert_eq!(fired(evaluator), ["drop", "always", "faulty"]);
    assert!(!evaluator.kill("nothing", true));
}

#[test]
fn disabled_rules_are_reported_and_cannot_fail_evaluation() {
    let mut fixture = Fixture::new(program(OnFault::Fail));
    let off = |names: &[&str]| Kills::new(names.iter().map(|name| (*name).to_owned()));
    let version = Arc::new(fixture.version.under(off(&["drop", "b/kill", "of another version"])));
    let (high, traps) = (context(&fixture.evaluator, 60), context(&fixture.evaluator, 50));
    let mut outcome = Outcome::new();
    let mut check = |evaluator: &mut Evaluator, context: &Context, fired: &[&str], off: &[&str]| {
        evaluator.eval(context, &mut outcome).unwrap();
        assert_eq!(outcome.fired(&version).collect::<Vec<_>>(), fired);
        assert_eq!(outcome.off(&version).collect::<Vec<_>>(), off);
    };
    let mut of_version = Evaluator::interpreted(&version).unwrap();
    check(&mut of_version, &high, &["always"], &["drop", "faulty"]);
    for evaluator in [&mut fixture.evaluator, &mut fixture.interpreted] {
        check(evaluator, &high, &["drop", "always", "faulty"], &[]);
        evaluator.set_kills(version.kills());
        check(evaluator, &high, &["always"], &["drop", "faulty"]);
        // The rule with `on_fault = "fail"` is disabled, but its fragment still runs and traps.
        evaluator.set_kills(&off(&["faulty"]));
        check(evaluator, &traps, &["drop", "always"], &["faulty"]);
        assert!(evaluator.kill("drop", true));
        evaluator.set_kills(&off(&["faulty"]));
        check(evaluator, &high, &["drop", "always"], &["faulty"]);
        evaluator.set_kills(&Kills::default());
        assert!(evaluator.eval(&traps, &mut Outcome::new()).is_err());
    }
}

#[test]
fn trap_is_isolated_to_its_fragment() {
    let mut outcome = Outcome::new();
    let mut lenient = Fixture::new(program(OnFault::Skip));
    let version = Arc::clone(&lenient.version);
    let traps = context(&lenient.evaluator, 50);
    for _ in 0..3 {
        lenient.evaluator.eval(&traps, &mut outcome).unwrap();
        assert_eq!(outcome.faults(), [1]);
        assert_eq!(outcome.fired(&version).collect::<Vec<_>>(), ["drop", "always"]);
    }
    let fine = context(&lenient.evaluator, 51);
    lenient.evaluator.eval(&fine, &mut outcome).unwrap();
    assert!(outcome.faults().is_empty());

    let mut strict = Fixture::new(program(OnFault::Fail));
    let traps = context(&strict.evaluator, 50);
    let error = strict.evaluator.eval(&traps, &mut outcome).unwrap_err();
    assert!(matches!(&error, Error::Trap { fragment, .. } if fragment == "b/kill"), "{error}");
}

#[test]
fn raw_bytes_are_checked() {
    let mut fixture = Fixture::new(program(OnFault::Skip));
    let valid = context(&fixture.evaluator, 60).bytes().unwrap().to_vec();
    let evaluator = &mut fixture.evaluator;
    assert!(evaluator.eval_raw(0, &valid).is_ok());
    assert!(matches!(evaluator.eval_raw(9, &valid), Err(Error::Unknown { .. })));
    for end in 0..valid.len() {
        assert!(matches!(evaluator.eval_raw(0, &valid[..end]), Err(Error::RawContext { .. })));
    }
    let mut other = valid;
    other[0] = 2;
    assert!(matches!(evaluator.eval_raw(0, &other), Err(Error::RawContext { .. })));
}

#[test]
fn context_of_another_version_is_rejected() {
    let mut fixture = Fixture::new(program(OnFault::Skip));
    let other = Fixture::new(generate::program(3, 1, 1));
    let context = Context::for_trigger(&other.version, "kill").unwrap();
    let refused = fixture.evaluator.eval(&context, &mut Outcome::new());
    assert!(matches!(refused, Err(Error::OtherVersion { .. })));
}

/// A single short rule is interpreted, with the same results as machine code. Nine rules use machine code.
#[test]
fn a_short_fragment_is_interpreted() {
    let (engine, state) = (Engine::new().unwrap(), private_dir());
    let compare = |op, field, value| {
        Expr::Binary(op, Box::new(Expr::Field(field)), Box::new(Expr::Const(value)))
    };
    let all =
        [compare(BinaryOp::Ge, 0, 10), compare(BinaryOp::Eq, 1, 2), compare(BinaryOp::Lt, 0, 90)];
    let when = all
        .into_iter()
        .reduce(|a, b| Expr::Binary(BinaryOp::And, Box::new(a), Box::new(b)))
        .unwrap();
    let rules = |count: usize| -> Vec<RuleDef> {
        let name = |index| format!("rule_{index}");
        let one = |index| rule(&name(index), when.clone(), vec![outcome("hit", None, Vec::new())]);
        (0..count).map(one).collect()
    };
    let mut program = program(OnFault::Skip);
    program.fragments.truncate(1);
    program.fragments[0].masks.clear();
    for (count, interpreted) in [(1, true), (9, false)] {
        program.fragments[0].rules = rules(count);
        let mut fixture = Fixture::new(program.clone());
        // The corrupt machine code of a short fragment is never read.
        let fragment = fixture.version.image().fragments().next().unwrap().digest;
        let path = code_path(state.path(), &fragment);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        write_private(&path, b"no code");
        let opened = Code::open(&engine, state.path(), &fixture.version).unwrap();
        assert_eq!(opened.refusals().count() == 0, interpreted, "{count} rules");
        let backend = || {
            let code = Code::open(&engine, state.path(), &fixture.version).unwrap();
            let evaluator = Evaluator::new(&engine, &fixture.version, &code).unwrap();
            format!("{} {:?}", evaluator.backend().name(), evaluator.backend().reason())
        };
        if interpreted {
            assert_eq!(backend(), "interpreter None");
        } else {
            assert!(backend().contains("7 bytes are too few"), "{}", backend());
            crate::support::machine_code(&engine, &crate::support::build(&program), state.path());
            assert_eq!(backend(), "machine-code None");
            let cache = path.parent().unwrap();
            std::fs::rename(cache, cache.with_file_name("wasmtime-48.0.0")).unwrap();
            assert!(
                backend().starts_with("interpreter Some(\"the agent compiles for wasmtime-48.0.0,")
            );
        }
        for level in [1, 9, 10, 50, 89, 90, 100] {
            let context = context(&fixture.evaluator, level);
            let bytes = context.bytes().unwrap();
            fixture.assert_backends_agree(0, bytes);
            let expected = fixture.evaluator.eval_raw(0, bytes).unwrap().to_vec();
            assert_eq!(fixture.auto_backend.eval_raw(0, bytes).unwrap(), expected);
        }
    }
}

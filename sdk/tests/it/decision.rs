//! All fragments of a trigger at once: chained or one by one, read in place or from a copy.

use std::sync::Arc;

use cairn_ruleset::ir::Program;
use cairn_ruleset::rng;
use cairn_sdk::{
    Context, Drop, Engine, Evaluator, On, Outcome, Pity, Reader, Version, chain, code_path,
    seal_code,
};

use crate::reader::{CHANNEL, activate};
use crate::support::{
    Fixture, Rng, build, fill, generate, machine_code, private_dir, write_private,
};

type Indices = (u16, u16, u8);

/// The fired rules, their outcomes with payloads and drops, and the resulting pity counters.
type Trace<'v> = (Vec<(u16, u16)>, Vec<(Indices, Vec<i64>, Vec<Drop<'v>>)>, Vec<u32>);

/// Builds `fragments` fragments on one trigger. The first spans several words of the fired-rule bit set.
fn program(fragments: usize) -> Program {
    let mut program = generate::program(5, 130 + 2 * (fragments - 1), 2);
    for at in 1..fragments {
        let mut fragment = program.fragments[0].clone();
        fragment.name = format!("f{at}/kill");
        let rules = &mut program.fragments[0].rules;
        fragment.rules = rules.split_off(rules.len() - 2);
        program.fragments.push(fragment);
    }
    program.fragments.sort_by(|a, b| a.name.cmp(&b.name));
    program
}

fn contexts(version: &Arc<Version>) -> impl Iterator<Item = Context> {
    let fields: Vec<_> = version.image().fields(0).map(|field| field.slot).collect();
    (0..50).map(move |seed| {
        let mut context = Context::new(version, On::Trigger(0)).unwrap();
        fill(&mut context, &fields, &mut Rng(rng::mix(seed)));
        context
    })
}

fn trace_in_place<'v>(
    evaluator: &mut Evaluator,
    version: &'v Version,
    context: &Context,
) -> Trace<'v> {
    let (mut all, mut pity) = (Vec::new(), Pity::new(version));
    let decision = evaluator.decide(context).unwrap();
    let emitted = decision.emit(|emission| {
        let values = emission.payload().iter().map(|value| i64::from_le_bytes(*value));
        let (.., drops) = all.push_mut((emission.place(), values.collect(), Vec::new()));
        emission.roll(version, &mut pity, |drop| drops.push(drop))
    });
    emitted.unwrap();
    (decision.fired().collect(), all, pity.counts().to_vec())
}

fn trace_copied<'v>(
    evaluator: &mut Evaluator,
    version: &'v Version,
    context: &Context,
) -> Trace<'v> {
    let (mut outcome, mut pity) = (Outcome::new(), Pity::new(version));
    evaluator.eval(context, &mut outcome).unwrap();
    let all = outcome.emitted_raw().map(|emitted| {
        let mut drops = Vec::new();
        if let Some(loot) = &emitted.loot {
            version.roll_request(loot, &mut pity, &mut drops).unwrap();
        }
        (emitted.place, emitted.payload.to_vec(), drops)
    });
    (outcome.fired_raw().to_vec(), all.collect(), pity.counts().to_vec())
}

/// Reads the fired rules from each fragment's raw output.
fn fired(evaluator: &mut Evaluator, version: &Version, context: &Context) -> Vec<(u16, u16)> {
    let mut fired = Vec::new();
    for (fragment, meta) in (0..).zip(version.fragments()).filter(|(_, m)| m.on == context.on()) {
        let Ok(out) = evaluator.eval_raw(fragment, context.bytes().unwrap()) else { continue };
        let rules = (0..meta.rules.len()).filter(|rule| out[rule / 8] >> (rule % 8) & 1 == 1);
        fired.extend(rules.map(|rule| (fragment, u16::try_from(rule).unwrap())));
    }
    fired
}

#[test]
fn chained_and_individual_evaluation_agree() {
    check_chains(&[1, 2]);
}

#[test]
#[ignore = "slow: compiles 36 large fragments"]
fn long_chains_and_individual_evaluation_agree() {
    check_chains(&[8, 9, 19]);
}

fn check_chains(fragment_counts: &[usize]) {
    for &fragments in fragment_counts {
        let Fixture { version, mut evaluator, mut interpreted, .. } =
            Fixture::new(program(fragments));
        let (mut late_rules, mut drops) = (0, 0);
        for context in contexts(&version) {
            let expected = trace_copied(&mut interpreted, &version, &context);
            assert_eq!(expected.0, fired(&mut interpreted, &version, &context));
            assert_eq!(trace_in_place(&mut evaluator, &version, &context), expected, "{fragments}");
            assert_eq!(
                trace_in_place(&mut interpreted, &version, &context),
                expected,
                "{fragments}"
            );
            assert_eq!(trace_copied(&mut evaluator, &version, &context), expected, "{fragments}");
            late_rules += expected.0.iter().filter(|(_, rule)| *rule >= 128).count();
            drops += expected.1.iter().map(|(.., drops)| drops.len()).sum::<usize>();
        }
        assert!(late_rules > 0 && drops > 0, "{fragments}: {late_rules} rules, {drops} drops");
    }
}

#[test]
fn chain_is_bypassed_when_fragment_is_disabled() {
    let program = program(3);
    let Fixture { version, mut interpreted, .. } = Fixture::new(program.clone());
    let (engine, dir) = (Engine::new().unwrap(), private_dir());
    let mut code = machine_code(&engine, &build(&program), dir.path());
    // Patches the chain to drop each call's arguments instead of making the call.
    let mut noop = chain::wasm();
    for at in 0..noop.len() - 4 {
        if noop[at..at + 3] == [0x20, 1, 0x10] {
            noop[at + 2..at + 4].fill(0x1a);
        }
    }
    let compiler = wasmtime::Engine::new(&cairn_sdk::engine::config()).unwrap();
    let path = code_path(dir.path(), &chain::digest());
    write_private(&path, &seal_code(&chain::digest(), &compiler.precompile_module(&noop).unwrap()));
    code.retain(|digest| *digest != chain::digest());
    assert!(code.load_file(&engine, chain::digest(), &path).unwrap());

    let mut evaluator = Evaluator::new(&engine, &version, &code).unwrap();
    let context = contexts(&version).next().unwrap();
    assert_eq!(trace_in_place(&mut evaluator, &version, &context).0, []);
    assert!(evaluator.kill("f2/kill", true) && interpreted.kill("f2/kill", true));
    let expected = trace_copied(&mut interpreted, &version, &context);
    assert_ne!(expected.0, []);
    assert_eq!(trace_in_place(&mut evaluator, &version, &context), expected);
}

#[test]
fn pins_share_sandboxes_but_no_parameters_kills_or_outputs() {
    let state = private_dir();
    activate(state.path(), 1, &program(3));
    let mut reader = Reader::open(state.path(), CHANNEL).unwrap();
    let version = reader.pin();
    let lowest = Vec::from_iter(version.image().params().map(|param| param.slot.min));
    let adjust = |evaluator: &mut Evaluator, kind: usize| match kind {
        0 => {}
        1 => evaluator.set_params(&lowest).unwrap(),
        _ => version
            .fragments()
            .iter()
            .for_each(|meta| assert!(evaluator.kill(&meta.rules[0].name, true))),
    };
    let expected = [0, 1, 2].map(|kind| {
        let mut own = Evaluator::interpreted(&version).unwrap();
        adjust(&mut own, kind);
        Vec::from_iter(contexts(&version).map(|context| trace_copied(&mut own, &version, &context)))
    });
    assert!(expected[0] != expected[1] && expected[0] != expected[2]);

    // Each thread's pins take turns on one slot, while the threads compete for it.
    let play = |mut pins: [Reader; 3]| {
        (0..3).for_each(|kind| adjust(pins[kind].evaluator().unwrap(), kind));
        for (round, context) in contexts(&version).enumerate() {
            for (pin, expected) in pins.iter_mut().zip(&expected) {
                let evaluator = pin.evaluator().unwrap();
                assert_eq!(trace_in_place(evaluator, &version, &context), expected[round]);
                assert_eq!(trace_copied(evaluator, &version, &context), expected[round]);
            }
        }
    };
    std::thread::scope(|threads| {
        for _ in 0..3 {
            let pins = [(); 3].map(|()| reader.pinned().unwrap());
            threads.spawn(|| play(pins));
        }
    });

    let [mut first, mut second] = [(); 2].map(|()| reader.pinned().unwrap());
    let context = contexts(&version).next().unwrap();
    let decision = first.evaluator().unwrap().decide(&context).unwrap();
    for other in contexts(&version) {
        second.evaluator().unwrap().decide(&other).unwrap();
    }
    let mut payloads = expected[0][0].1.iter().map(|(_, values, _)| values);
    let unchanged = decision.emit(|emission| {
        let values =
            Vec::from_iter(emission.payload().iter().map(|value| i64::from_le_bytes(*value)));
        if payloads.next() == Some(&values) { Ok(()) } else { Err(values) }
    });
    assert_eq!((unchanged, payloads.next()), (Ok(()), None));
}

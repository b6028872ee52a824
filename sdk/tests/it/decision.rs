//! All fragments of a trigger at once: chained or one by one, read in place or from a copy.

use std::sync::Arc;

use cairn_ruleset::ir::Program;
use cairn_ruleset::rng;
use cairn_sdk::{
    Context, Drop, Engine, Evaluator, On, Outcome, Pity, Version, chain, code_path, seal_code,
};

use crate::support::{
    Fixture, Stream, build, fill, generate, machine_code, private_dir, write_private,
};

type Place = (u16, u16, u8);

/// Rules that fired, outcomes with their values and what fell, and the misses after.
type Told<'v> = (Vec<(u16, u16)>, Vec<(Place, Vec<i64>, Vec<Drop<'v>>)>, Vec<u32>);

/// So many fragments on one trigger, of which the first has several words of rules.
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
        fill(&mut context, &fields, &mut Stream(rng::mix(seed)));
        context
    })
}

fn in_place<'v>(evaluator: &mut Evaluator, version: &'v Version, context: &Context) -> Told<'v> {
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

fn copied<'v>(evaluator: &mut Evaluator, version: &'v Version, context: &Context) -> Told<'v> {
    let (mut outcome, mut pity) = (Outcome::new(), Pity::new(version));
    evaluator.eval(context, &mut outcome).unwrap();
    let all = outcome.emitted_raw().map(|one| {
        let mut drops = Vec::new();
        if let Some(loot) = &one.loot {
            version.roll_request(loot, &mut pity, &mut drops).unwrap();
        }
        (one.place, one.payload.to_vec(), drops)
    });
    (outcome.fired_raw().to_vec(), all.collect(), pity.counts().to_vec())
}

/// From the bits of each fragment's own output.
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
fn chained_fragments_decide_what_they_do_one_by_one() {
    for fragments in [1, 2, 8, 9, 19] {
        let Fixture { version, mut evaluator, mut interpreted, .. } =
            Fixture::new(program(fragments));
        let (mut late_rules, mut drops) = (0, 0);
        for context in contexts(&version) {
            let expected = copied(&mut interpreted, &version, &context);
            assert_eq!(expected.0, fired(&mut interpreted, &version, &context));
            assert_eq!(in_place(&mut evaluator, &version, &context), expected, "{fragments}");
            assert_eq!(in_place(&mut interpreted, &version, &context), expected, "{fragments}");
            assert_eq!(copied(&mut evaluator, &version, &context), expected, "{fragments}");
            late_rules += expected.0.iter().filter(|(_, rule)| *rule >= 128).count();
            drops += expected.1.iter().map(|(.., drops)| drops.len()).sum::<usize>();
        }
        assert!(late_rules > 0 && drops > 0, "{fragments}: {late_rules} rules, {drops} drops");
    }
}

#[test]
fn fragments_are_called_by_the_chain_until_one_is_switched_off() {
    let program = program(3);
    let Fixture { version, mut interpreted, .. } = Fixture::new(program.clone());
    let (engine, dir) = (Engine::new().unwrap(), private_dir());
    let mut code = machine_code(&engine, &build(&program), dir.path());
    // A chain that drops the arguments of each call in place of making it.
    let mut idle = chain::wasm();
    for at in 0..idle.len() - 4 {
        if idle[at..at + 3] == [0x20, 1, 0x10] {
            idle[at + 2..at + 4].fill(0x1a);
        }
    }
    let compiler = wasmtime::Engine::new(&cairn_sdk::engine::config()).unwrap();
    let path = code_path(dir.path(), &chain::digest());
    write_private(&path, &seal_code(&chain::digest(), &compiler.precompile_module(&idle).unwrap()));
    code.retain(|digest| *digest != chain::digest());
    assert!(code.load_file(&engine, chain::digest(), &path).unwrap());

    let mut evaluator = Evaluator::new(&engine, &version, &code).unwrap();
    let context = contexts(&version).next().unwrap();
    assert_eq!(in_place(&mut evaluator, &version, &context).0, []);
    assert!(evaluator.kill("f2/kill", true) && interpreted.kill("f2/kill", true));
    let expected = copied(&mut interpreted, &version, &context);
    assert_ne!(expected.0, []);
    assert_eq!(in_place(&mut evaluator, &version, &context), expected);
}

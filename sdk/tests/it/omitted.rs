//! Omitted inputs in reused contexts, in encoded ones and on the socket. `sdk/cases` has the table of all SDKs.

use std::collections::BTreeSet;
use std::sync::Arc;

use cairn_bundle::inputs::Input;
use cairn_ruleset::ir::Program;
use cairn_ruleset::lang::{self, Source};
use cairn_sdk::socket::frame::{HEADER_BYTES, RESULTS, Writer};
use cairn_sdk::socket::{Inputs, Packed};
use cairn_sdk::{Context, Error, Evaluator, On, Outcome, Version};

use crate::allocations::ALLOCATIONS;
use crate::generated::generated_context;
use crate::support::{Fixture, build, image_of};

#[rustfmt::skip]
#[allow(unreachable_pub, clippy::all, clippy::pedantic, reason = "release 0.11.0 generated it")]
#[path = "../../../node/tests/it/codegen-0.11.0/rust.txt"]
mod earlier;

type Values<'a> = Vec<(&'a str, i64)>;

const RULES: &str = include_str!("../../../node/tests/it/codegen-0.11.0/shop.rules.hcl");
const VISIT: On = On::Trigger(0);
const GIFTS: Input = Input::Counter(0);
const NOW_MS: i64 = 1_800_000_000_000;
/// The values of `gift` if every input is 0, as release 0.11.0 computes them.
const AT_ZERO: [(&str, i64); 4] = [("early", 1), ("group", 377), ("luck", 377_529), ("sale", 0)];

fn program(text: &str) -> Program {
    let checked = lang::check(&[Source { name: "shop.rules.hcl".into(), text: text.into() }]);
    checked.program.unwrap_or_else(|| panic!("{:#?}", checked.diagnostics))
}

fn open(text: &str) -> (Evaluator, Context) {
    let version = Arc::new(Version::open(1, image_of(&build(&program(text)))).unwrap());
    (Evaluator::interpreted(&version).unwrap(), Context::new(&version, VISIT).unwrap())
}

/// Returns the bytes of today's generated context, after the setters of `inputs` were called with 0.
fn encoded(version: &Version, inputs: &[Input]) -> Vec<u8> {
    let mut bytes = generated_context(version);
    for (from_end, mask) in inputs.iter().map(|input| input.mark()) {
        let at = bytes.len() - from_end;
        bytes[at] &= !mask;
    }
    bytes
}

/// Returns the seed and the values of `gift`, or the name of the omitted input.
fn gift<'a>(evaluator: &mut Evaluator, context: &'a Context) -> Result<(u64, Values<'a>), String> {
    let mut outcome = Outcome::new();
    match evaluator.eval(context, &mut outcome) {
        Err(Error::Omitted { name, .. }) => return Err(name),
        result => result.unwrap(),
    }
    let names = context.version().fragments()[0].rules[0].outcomes[0].payload.iter();
    let raw = outcome.emitted(context.version()).next().unwrap().raw().to_vec();
    let values = BTreeSet::from_iter(names.map(|value| value.name.as_str()).zip(raw));
    Ok((outcome.seed(), Vec::from_iter(values)))
}

#[test]
fn a_reused_context_keeps_exactly_its_explicit_inputs() {
    let (mut evaluator, mut context) = open(RULES);
    for _ in 0..2 {
        assert_eq!(gift(&mut evaluator, &context).unwrap_err(), "player");
        assert_eq!(gift(&mut evaluator, context.player(7)).unwrap_err(), "gifts");
        let (seed, values) = gift(&mut evaluator, context.rate(0, 0).unwrap()).unwrap();
        assert!(values.contains(&("early", 0)) && values.contains(&("sale", 1)), "{values:?}");
        assert_ne!(gift(&mut evaluator, &context).unwrap().0, seed);

        context.seed(0).now_ms(NOW_MS).unwrap();
        assert!(gift(&mut evaluator, &context).unwrap().1.contains(&("sale", 1)));
        context.clear();
        assert_eq!(gift(&mut evaluator, &context).unwrap_err(), "gifts");
        assert_eq!(gift(&mut evaluator, context.rate(0, 1).unwrap()).unwrap().0, 0);
        context.restart();
    }
}

#[test]
fn an_evaluation_without_a_seed_and_a_time_does_not_allocate() {
    let Fixture { version, evaluator, interpreted, .. } = Fixture::new(program(RULES));
    let (mut context, mut outcome) = (Context::new(&version, VISIT).unwrap(), Outcome::new());
    for mut evaluator in [evaluator, interpreted] {
        let allocations = [(); 2].map(|()| {
            let before = ALLOCATIONS.get();
            for player in 0..20 {
                context.restart().player(player).rate(0, 0).unwrap();
                evaluator.eval(&context, &mut outcome).unwrap();
                evaluator.decide(&context).unwrap();
                evaluator.request(&context, "box", 1).unwrap();
            }
            ALLOCATIONS.get() - before
        });
        assert!(allocations[0] > 0 && allocations[1] == 0, "{allocations:?}");
    }
}

#[test]
fn code_from_0_11_keeps_its_zeros_and_todays_code_omits() {
    let (mut evaluator, mut context) = open(RULES);
    let version = Arc::clone(context.version());
    let (earlier, omitting) = (earlier::VisitContext::new(), encoded(&version, &[]));
    let complete = encoded(&version, &[Input::Seed, Input::Time, Input::Player, GIFTS]);
    // One context loads them in turn, as an agent's does.
    for bytes in [&earlier.bytes().unwrap()[..], &complete] {
        assert_eq!(gift(&mut evaluator, context.load(&omitting).unwrap()).unwrap_err(), "player");
        assert_eq!(gift(&mut evaluator, context.load(bytes).unwrap()), Ok((0, AT_ZERO.into())));
    }
    context.load(earlier.bytes().unwrap()).unwrap().omit_pity(true);
    assert!(gift(&mut evaluator, &context).is_ok());
    context.load(&complete).unwrap().omit_pity(true);
    assert_eq!(gift(&mut evaluator, &context).unwrap_err(), "pity");
}

#[test]
fn omitted_counters_are_bound_by_name() {
    // Counters are sorted by name, and the 17th has its mark in a second word.
    let with = |prefix: &str, count: usize| {
        let declare = |at| {
            format!("counter \"{prefix}{at}\" {{\non = visit\nper = player\nwindow = \"1m\"\n}}\n")
        };
        open(&format!("{}{RULES}", String::from_iter((0..count).map(declare))))
    };
    let mut versions =
        [("a", 0), ("a", 1), ("a", 16), ("z", 16)].map(|(prefix, count)| with(prefix, count));
    for built_for in versions.each_ref().map(|(_, context)| Arc::clone(context.version())) {
        for (counter, at) in built_for.image().counters().zip(0..) {
            let bytes = encoded(&built_for, &[Input::Player, Input::Counter(at)]);
            for (evaluator, context) in &mut versions {
                let omitted = gift(evaluator, context.load(&bytes).unwrap()).err();
                assert_eq!(omitted.as_deref(), (counter.name != "gifts").then_some("gifts"));
            }
        }
    }
    // Code from before the counter cannot name it.
    let start = RULES.find("counter ").unwrap()..RULES.find("timer ").unwrap();
    let (_, before) =
        open(&RULES.replace(&RULES[start], "").replace("rate(gifts) < 2", "chance(0.5)"));
    let (bytes, (evaluator, context)) =
        (encoded(before.version(), &[Input::Player]), &mut versions[0]);
    assert_eq!(gift(evaluator, context.load(&bytes).unwrap()).unwrap_err(), "gifts");
}

#[test]
fn the_socket_appends_only_a_seed_that_it_has_drawn() {
    let (mut evaluator, context) = open(RULES);
    let (version, mut inputs) = (context.version(), Inputs::new(context.version()));
    // An evaluation, a roll with a trigger and one without, each with the bytes before its result.
    for (on, is_roll, head) in [(Some(VISIT), false, 4), (Some(VISIT), true, 0), (None, true, 0)] {
        let mut respond = |context: &[u8]| {
            let (input, mut frame) = (Packed { on, context, pity: Vec::new() }, Vec::new());
            if is_roll {
                inputs.roll(&mut evaluator, ("box", 50), &input, (&mut frame, 0), |_| {}).unwrap();
            } else {
                let mut writer = Writer::new(&mut frame, RESULTS);
                inputs.evaluate(&mut evaluator, &input, &mut writer, |_| {}).unwrap();
                writer.finish();
            }
            frame.split_off(HEADER_BYTES + head)
        };
        let unseeded = encoded(version, &[Input::Player, GIFTS]);
        let [first, second] = [(); 2].map(|()| respond(&unseeded));
        let (result, seed) = first.split_last_chunk::<8>().unwrap();
        assert!(!second.ends_with(seed));

        let mut seeded = encoded(version, &[Input::Seed, Input::Player, GIFTS]);
        let mut earlier = earlier::VisitContext::new();
        seeded[cairn_bundle::layout::SEED_AT as usize..][..8].copy_from_slice(seed);
        earlier.seed(u64::from_le_bytes(*seed)).now_ms(NOW_MS).unwrap();
        assert_eq!(respond(&seeded), result);
        assert_eq!(respond(earlier.bytes().unwrap()), result);
    }
}

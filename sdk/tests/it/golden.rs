//! The golden corpus: every released bundle format is decoded, verified and evaluated, and
//! reproduces its recorded results byte for byte.
//!
//! `sdk/tests/golden/README.md` describes what a corpus contains and when to add one. `cargo xtask golden`
//! writes the corpus of the current format and never touches one that exists.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cairn_ruleset::envelope::{ENVELOPE_FORMAT, Envelope};
use cairn_ruleset::ir::{Audience, Program};
use cairn_ruleset::key::{PublicKey, SecretKey};
use cairn_ruleset::lang::{self, Source};
use cairn_ruleset::layout::ABI;
use cairn_ruleset::limits::DIALECT;
use cairn_ruleset::manifest::{FragmentKind, MANIFEST_FORMAT};
use cairn_ruleset::meta::{self, LootTables, Params, Schema, Segment, Timers};
use cairn_ruleset::trust::{KeyEntry, KeyList, Role, SignedKeyList, Trust};
use cairn_ruleset::upload::{UPLOAD_FORMAT, Upload};
use cairn_sdk::{Context, Evaluator, On, Outcome, Pity, Scope, Slot, Version, Window};
use serde::{Deserialize, Serialize};

use crate::support::{Fixture, Rng, build, fill, new_players_context};

const BUNDLE: &str = "bundle.cairn";
const KEY: &str = "publisher.pub";
const CASES: &str = "cases.json";
const SOURCE: &str = "hunt.rules.hcl";

/// Number of cases per trigger and timer.
const CASES_EACH: usize = 24;
/// The zones and shards that the cases cycle through.
const SCOPES: [(Option<&str>, Option<&str>); 4] = [
    (None, None),
    (Some("eu-west"), None),
    (None, Some("newcomers")),
    (Some("eu-west"), Some("newcomers")),
];

/// An input and its recorded results.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Case {
    /// A trigger name, or `timer.NAME`.
    on: String,
    /// Raw values.
    fields: BTreeMap<String, i64>,
    rates: BTreeMap<String, i64>,
    active: Vec<String>,
    seed: u64,
    player: u64,
    now_ms: i64,
    /// The scope is absent in formats that predate overrides.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    zone: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    shard: Option<String>,
    /// Table, entry and misses.
    pity: Vec<(String, String, u32)>,
    expect: Expect,
}

impl Case {
    fn scope(&self) -> Scope {
        Scope::new(self.zone.as_deref(), self.shard.as_deref()).unwrap()
    }
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Expect {
    /// The context's bytes.
    context: String,
    /// Output bytes by fragment.
    outputs: BTreeMap<String, String>,
    fired: Vec<String>,
    emitted: Vec<Emitted>,
    /// Item and count.
    drops: Vec<(String, u32)>,
    /// The pity counters after the rolls.
    pity: Vec<(String, String, u32)>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Emitted {
    rule: String,
    name: String,
    cluster: bool,
    /// Name and formatted value.
    payload: Vec<(String, String)>,
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden")
}

fn current_corpus() -> String {
    let (upload, envelope, manifest) = (UPLOAD_FORMAT, ENVELOPE_FORMAT, MANIFEST_FORMAT);
    let (segments, params, beside) = (meta::FORMAT, meta::PARAMS_FORMAT, meta::BESIDE_FORMAT);
    let loot = meta::EXTENDED_LOOT_FORMAT;
    format!(
        "upload{upload}-envelope{envelope}-manifest{manifest}-segments{segments}-params{params}-beside{beside}-loot{loot}-abi{ABI}-dialect{DIALECT}"
    )
}

fn corpora() -> Vec<PathBuf> {
    let entries = fs::read_dir(folder()).unwrap().map(|entry| entry.unwrap().path());
    let mut corpora: Vec<_> = entries.filter(|path| path.is_dir()).collect();
    corpora.sort();
    corpora
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Builds a trust store that lists one publisher under a test root key.
fn trust(publisher: PublicKey) -> Trust {
    let root = SecretKey::from_seed([1; 32]);
    let roles = vec![Role::Publisher];
    let entry = KeyEntry { key: publisher, name: "golden".to_owned(), roles };
    let list = SignedKeyList::sign(&root, &KeyList::new(1, vec![entry])).unwrap();
    Trust::open(root.public(), &list).unwrap()
}

fn compile(text: &str) -> Program {
    let source = Source { name: SOURCE.to_owned(), text: text.to_owned() };
    let checked = lang::check(&[source]);
    checked.program.unwrap_or_else(|| panic!("{:?}", checked.diagnostics))
}

fn resolve_trigger(version: &Version, name: &str) -> On {
    match name.strip_prefix("timer.") {
        Some(timer) => version.timer(timer).unwrap(),
        None => version.trigger(name).unwrap(),
    }
}

/// The slots of the trigger's fields, with their names.
fn fields(version: &Version, on: On) -> Vec<(String, Slot)> {
    match on {
        On::Trigger(index) => {
            let fields = version.image().fields(index);
            fields.map(|field| (field.name.to_owned(), field.slot)).collect()
        }
        On::Timer(_) => Vec::new(),
    }
}

fn context(version: &Arc<Version>, case: &Case) -> Context {
    let mut context = new_players_context(version, resolve_trigger(version, &case.on));
    for (name, value) in &case.fields {
        context.set_named(name, *value).unwrap();
    }
    for (name, count) in &case.rates {
        context.rate_named(name, *count).unwrap();
    }
    for name in &case.active {
        context.active_named(name, true).unwrap();
    }
    context.seed(case.seed).player(case.player);
    context.now_ms(case.now_ms).unwrap();
    context
}

fn export_pity(pity: &Pity, version: &Version) -> Vec<(String, String, u32)> {
    let counts = pity.iter(version);
    counts.map(|(table, entry, misses)| (table.to_owned(), entry.to_owned(), misses)).collect()
}

fn observe(evaluator: &mut Evaluator, case: &Case) -> Expect {
    let version = Arc::clone(evaluator.version());
    evaluator.relocate(&case.scope());
    let context = context(&version, case);
    let bytes = context.bytes().unwrap();
    let mut expect = Expect { context: hex(bytes), ..Expect::default() };
    for fragment in version.fragments_on(context.on()).collect::<Vec<_>>() {
        let name = version.fragments()[usize::from(fragment)].name.clone();
        expect.outputs.insert(name, hex(evaluator.eval_raw(fragment, bytes).unwrap()));
    }
    let mut outcome = Outcome::new();
    evaluator.eval(&context, &mut outcome).unwrap();
    expect.fired = outcome.fired(&version).map(str::to_owned).collect();
    let mut pity = Pity::new(&version);
    for (table, entry, misses) in &case.pity {
        pity.set(&version, table, entry, u64::from(*misses)).unwrap();
    }
    for emitted in outcome.emitted(&version) {
        if let Some(loot) = &emitted.loot {
            let mut drops = Vec::new();
            version.roll_request(loot, &mut pity, &mut drops).unwrap();
            expect.drops.extend(drops.iter().map(|drop| (drop.item.to_owned(), drop.count)));
        }
        let values = emitted.payload();
        expect.emitted.push(Emitted {
            rule: emitted.rule.to_owned(),
            name: emitted.name.to_owned(),
            cluster: emitted.audience == Audience::Cluster,
            payload: values.map(|(name, value)| (name.to_owned(), value.to_string())).collect(),
        });
    }
    expect.pity = export_pity(&pity, &version);
    expect
}

fn assert_round_trip<S: Segment>(bytes: &[u8]) {
    assert_eq!(S::decode(bytes).unwrap().encode(), bytes, "the {} encoding changed", S::WHAT);
}

fn replay(corpus: &Path) {
    let file = fs::read(corpus.join(BUNDLE)).unwrap();
    let key = PublicKey::from_file(&fs::read_to_string(corpus.join(KEY)).unwrap()).unwrap();
    let upload = Upload::open(&file, &trust(key)).unwrap();
    assert!(Upload::open(&file, &trust(SecretKey::from_seed([9; 32]).public())).is_err());
    // An older format is still written whenever it can represent the content.
    assert_eq!(upload.encode(), file, "the file encoding changed");
    for entry in &upload.manifest.fragments {
        let bytes = &upload.blobs[&entry.digest];
        match entry.kind {
            FragmentKind::Code => {}
            FragmentKind::Schema => assert_round_trip::<Schema>(bytes),
            FragmentKind::Params => assert_round_trip::<Params>(bytes),
            FragmentKind::Loot => assert_round_trip::<LootTables>(bytes),
            FragmentKind::Timers => assert_round_trip::<Timers>(bytes),
        }
    }

    // Both SDK back ends run the committed bundle; the reference interpreter runs the recompiled source.
    let program = compile(&fs::read_to_string(corpus.join(SOURCE)).unwrap());
    let built = cairn_ruleset::emit::Built { manifest: upload.manifest, blobs: upload.blobs };
    let mut fixture = Fixture::from_bundle(program, &built, Scope::default());
    let cases: Vec<Case> = serde_json::from_slice(&fs::read(corpus.join(CASES)).unwrap()).unwrap();
    assert!(!cases.is_empty());
    for (index, case) in cases.iter().enumerate() {
        for evaluator in [&mut fixture.evaluator, &mut fixture.interpreted] {
            let actual = observe(evaluator, case);
            assert_eq!(actual, case.expect, "case {index} of {}", corpus.display());
        }
        let version = Arc::clone(&fixture.version);
        let context = context(&version, case);
        fixture.params = fixture.program.page(&case.scope()).values;
        for fragment in version.fragments_on(context.on()) {
            fixture.assert_backends_agree(fragment, context.bytes().unwrap());
        }
    }
    // Guards against a vacuous corpus in which no rule fires.
    let count =
        |filter: &dyn Fn(&Expect) -> bool| cases.iter().filter(|c| filter(&c.expect)).count();
    let names: BTreeSet<_> = cases.iter().flat_map(|case| &case.expect.fired).collect();
    let rules = fixture.metas.iter().map(|meta| meta.rules.len()).sum::<usize>();
    assert_eq!(names.len(), rules, "every rule fires somewhere: {names:?}");
    assert!(count(&|e| e.fired.is_empty()) > 0 && count(&|e| !e.drops.is_empty()) > 0);
}

#[test]
fn every_format_reproduces_golden_results() {
    let corpora = corpora();
    assert!(!corpora.is_empty());
    corpora.iter().for_each(|corpus| replay(corpus));
}

#[test]
fn released_images_give_the_results_of_their_corpus() {
    for (format, suffix) in [(3_u32, ""), (4, "-beside3"), (5, "-beside3-loot4")] {
        let path = format!("../../../tests/samples/0.5.1/image-{format}.img");
        let image = fs::read(folder().join(path)).unwrap();
        assert_eq!(image[8..12], format.to_le_bytes());
        let version = Arc::new(Version::open(1, image).unwrap());
        let mut evaluator = Evaluator::interpreted(&version).unwrap();
        let corpus = format!("upload1-envelope1-manifest1-segments2-params3{suffix}-abi1-dialect1");
        let cases = fs::read(folder().join(corpus).join(CASES)).unwrap();
        for case in serde_json::from_slice::<Vec<Case>>(&cases).unwrap() {
            assert_eq!(observe(&mut evaluator, &case), case.expect, "image format {format}");
        }
    }
}

#[test]
fn exported_counter_imports_and_is_still_written() {
    let golden = fs::read(folder().join("counter-1.bin")).unwrap();
    let mut window = Window::new(60_000);
    for now_ms in [1_000_000, 1_000_001, 1_030_000] {
        window.add(now_ms);
    }
    assert_eq!(window.export(), golden, "counter-1.bin");
    let mut imported = Window::import(&golden).unwrap();
    assert_eq!([1_030_000, 1_060_000, 1_090_000].map(|now_ms| imported.count(now_ms)), [3, 1, 0]);
}

#[test]
fn current_format_has_corpus() {
    let corpus = folder().join(current_corpus());
    for file in [BUNDLE, KEY, CASES, SOURCE] {
        let exists = corpus.join(file).is_file();
        assert!(exists, "{} has no {file}: run `cargo xtask golden`", corpus.display());
    }
}

/// Checks that the comparison is not vacuous.
#[test]
fn changed_weight_fails_comparison() {
    let text = fs::read_to_string(folder().join(SOURCE)).unwrap();
    let other = compile(&text.replace("weight = 900", "weight = 1"));
    let mut fixture = Fixture::new(other);
    let cases = fs::read(folder().join(current_corpus()).join(CASES)).unwrap();
    let cases: Vec<Case> = serde_json::from_slice(&cases).unwrap();
    let same = |case: &Case| observe(&mut fixture.evaluator, case) == case.expect;
    assert!(!cases.iter().all(same));
}

/// Generates cases from a seed, biased toward range bounds.
fn generate_cases(version: &Arc<Version>, seed: u64) -> Vec<Case> {
    let image = version.image();
    let triggers = (0..image.trigger_count() as u16).map(|index| {
        let name = image.trigger(index).unwrap().name.to_owned();
        (On::Trigger(index), name)
    });
    let timers = (0..image.timer_count() as u16)
        .map(|index| (On::Timer(index), format!("timer.{}", image.timer_name(index).unwrap())));
    let mut rng = Rng(seed);
    let mut cases = Vec::new();
    for (on, name) in triggers.chain(timers) {
        let named_slots = fields(version, on);
        let slots: Vec<Slot> = named_slots.iter().map(|(_, slot)| *slot).collect();
        for number in 0..CASES_EACH {
            let (zone, shard) = SCOPES[number % SCOPES.len()];
            let mut context = Context::new(version, on).unwrap();
            fill(&mut context, &slots, &mut rng);
            let bytes = context.bytes().unwrap();
            let view = cairn_ruleset::context::ContextView::new(bytes, 0).unwrap();
            let slot = |at: usize| view.slot(at);
            let mut values = (0..).map(slot);
            let fields =
                named_slots.iter().map(|(name, _)| name.clone()).zip(values.by_ref()).collect();
            let rates = (0..image.counter_count() as u16)
                .map(|index| image.counter_limit(index).unwrap().0.to_owned())
                .zip(values.by_ref())
                .collect();
            let active = (0..image.timer_count() as u16)
                .zip(values)
                .filter(|(_, active)| *active == 1)
                .map(|(index, _)| image.timer_name(index).unwrap().to_owned())
                .collect();
            let pity = export_pity(&Pity::new(version), version)
                .into_iter()
                .map(|(table, entry, _)| (table, entry, rng.below(6) as u32))
                .collect();
            cases.push(Case {
                on: name.clone(),
                fields,
                rates,
                active,
                seed: view.seed(),
                player: view.player(),
                now_ms: view.now_ms(),
                zone: zone.map(str::to_owned),
                shard: shard.map(str::to_owned),
                pity,
                expect: Expect::default(),
            });
        }
    }
    cases
}

#[test]
#[ignore = "writes the corpus of the current format: cargo xtask golden"]
fn write_the_current_format() {
    let corpus = folder().join(current_corpus());
    // Not `create_dir_all`, so that a released corpus is never overwritten.
    if let Err(error) = fs::create_dir(&corpus) {
        panic!("{}: {error}; a corpus is written once", corpus.display());
    }
    let text = fs::read_to_string(folder().join(SOURCE)).unwrap();
    let program = compile(&text);
    let built = build(&program);
    let publisher = SecretKey::from_seed([2; 32]);
    let envelope = Envelope::seal(&built.manifest, &[&publisher]).unwrap();
    let upload = Upload::new(envelope, built.blobs.clone()).unwrap();
    let mut fixture = Fixture::from_bundle(program, &built, Scope::default());
    let rules: usize = fixture.metas.iter().map(|meta| meta.rules.len()).sum();
    // The first seed with which every rule fires somewhere.
    let drafts = (20_261_121..).map(|seed| {
        let mut cases = generate_cases(&fixture.version, seed);
        for case in &mut cases {
            case.expect = observe(&mut fixture.evaluator, case);
        }
        cases
    });
    let fired = |cases: &Vec<Case>| -> usize {
        cases.iter().flat_map(|case| &case.expect.fired).collect::<BTreeSet<_>>().len()
    };
    let cases = { drafts }.find(|cases| fired(cases) == rules).unwrap();
    fs::write(corpus.join(SOURCE), text).unwrap();
    fs::write(corpus.join(BUNDLE), upload.encode()).unwrap();
    fs::write(corpus.join(KEY), publisher.public().to_file()).unwrap();
    // One case per line, so that a diff identifies the case.
    let lines: Vec<_> = cases.iter().map(|case| serde_json::to_string(case).unwrap()).collect();
    fs::write(corpus.join(CASES), format!("[\n{}\n]\n", lines.join(",\n"))).unwrap();
    replay(&corpus);
}

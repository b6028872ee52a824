//! The example rule set: the compiled modules and the interpreter write the same bytes for
//! random contexts of every fragment, edge values included.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use cairn_ruleset::lang::{self, Source};
use cairn_sdk::{Context, Evaluator, Outcome, Pity, Scope, Version};

use crate::support::{Fixture, build, compare_backends, image_of};

/// The example's rule files with their relative paths, without the content, which the rules do not read.
fn sources(root: &Path) -> Vec<Source> {
    let mut found = Vec::new();
    let mut folders = vec![PathBuf::new()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(root.join(&folder)).expect("the example's folder") {
            let entry = entry.expect("an entry");
            let path = folder.join(entry.file_name());
            if entry.file_type().expect("a type").is_dir() {
                folders.push(path);
            } else if path.to_string_lossy().ends_with(lang::SUFFIX)
                && !path.ends_with("content.rules.hcl")
            {
                let text = std::fs::read_to_string(entry.path()).expect("readable text");
                found.push(Source { name: path.to_string_lossy().into_owned(), text });
            }
        }
    }
    found
}

/// The `no_run` example in the crate docs works with the example rule set.
#[test]
fn crate_doc_example_works() {
    let docs = include_str!("../../src/lib.rs");
    let fields = docs.split_once("for (field, value) in [").unwrap().1.split_once("] {").unwrap().0;
    let quoted: Vec<&str> = fields.split('"').skip(1).step_by(2).collect();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/treasure-hunt");
    let program = lang::check(&sources(&root)).program.unwrap();
    let version = Arc::new(Version::open(1, image_of(&build(&program))).unwrap());
    let mut context = Context::for_trigger(&version, "boss_kill").unwrap();
    for [name, text] in quoted.as_chunks().0 {
        context.set_text(name, text).unwrap();
    }
    let counters = docs.split_once("for counter in [").unwrap().1.split_once(']').unwrap().0;
    for counter in counters.split('"').skip(1).step_by(2) {
        context.rate_named(counter, 0).unwrap();
    }
    context.seed(7).player(1).now_ms(1_700_000_000_000).unwrap();
    let mut outcome = Outcome::new();
    Evaluator::interpreted(&version).unwrap().eval(&context, &mut outcome).unwrap();
    assert!(outcome.fired(&version).next().is_some());
    Pity::new(&version).set(&version, "crypt_rare", "lich_crown", 49).unwrap();
}

#[test]
fn example_agrees() {
    check_example(500, 100);
}

#[test]
#[ignore = "long: 10,000 contexts"]
fn example_agrees_on_many_contexts() {
    check_example(10_000, 1_000);
}

fn check_example(unscoped_count: usize, scoped_count: usize) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/treasure-hunt");
    let checked = lang::check(&sources(&root));
    let program = checked.program.unwrap_or_else(|| panic!("{:#?}", checked.diagnostics));
    assert!(program.fragments.len() > 10, "the example is a real rule set");
    let overridden = program.params.iter().filter(|param| !param.overrides.is_empty()).count();
    assert!(overridden > 0, "the example has parameters with overrides");
    let scope = Scope::new(Some("sa-east"), Some("sa-east-1")).expect("two names");
    let scoped = Fixture::at(program.clone(), scope);
    let unscoped = Fixture::new(program);
    assert_ne!(scoped.params, unscoped.params, "the scope must affect parameters");
    for (mut fixture, contexts) in [(unscoped, unscoped_count), (scoped, scoped_count)] {
        compare_backends(&mut fixture, contexts, 20_261_120);
    }
}

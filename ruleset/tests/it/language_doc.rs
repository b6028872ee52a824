//! The language guide is accurate: its blocks form one rule set whose tests pass, and its error
//! examples yield the errors that it names.

use std::collections::BTreeSet;
use std::path::Path;

use cairn_ruleset::cases::{interpret, judge};
use cairn_ruleset::lang::{self, Source};

use crate::doc;

const GUIDE: &str = include_str!("../../../docs/language.md");

/// Returns the HCL examples of the guide, the reference and the error pages.
pub(crate) fn examples() -> Vec<doc::Block> {
    let pages = lang::Code::ALL.iter().filter_map(|code| {
        Some(doc::blocks(&format!("ruleset/errors/{code}.md"), lang::page(*code)?))
    });
    let all = pages.flatten().chain(doc::blocks("docs/language.md", GUIDE)).chain(reference());
    all.filter(|block| block.info.starts_with("hcl")).collect()
}

/// The examples of the reference, each a rule set of its own.
fn reference() -> Vec<doc::Block> {
    doc::blocks("docs/reference.md", include_str!("../../../docs/reference.md"))
}

#[test]
fn the_examples_of_the_reference_compile() {
    for block in reference().iter().filter(|block| block.info == "hcl") {
        let (codes, lines) = block.diagnostics();
        assert_eq!(codes, [""; 0], "{lines}");
    }
}

fn file(block: &doc::Block) -> Source {
    Source { name: format!("line{}.rules.hcl", block.line), text: block.text.clone() }
}

#[test]
fn the_guide_is_one_rule_set_whose_tests_pass() {
    let blocks = doc::blocks("docs/language.md", GUIDE);
    let good: Vec<Source> = blocks.iter().filter(|block| block.info == "hcl").map(file).collect();
    let (codes, lines) = doc::diagnostics(&good);
    assert_eq!(codes, [""; 0], "{lines}");
    let tested = lang::check_with_cases(&good);
    let program = tested.checked.program.expect("the guide compiles");
    for case in &tested.cases {
        let decision = interpret(&program, case).expect("a program that runs");
        assert_eq!(judge(&program, case, &decision), [], "{}", case.name());
    }
    let invalid =
        blocks.iter().filter_map(|block| Some((block, block.info.strip_prefix("hcl,error ")?)));
    let mut count = 0;
    for (block, code) in invalid {
        let (codes, lines) = doc::diagnostics(&[&good[..], &[file(block)]].concat());
        assert_eq!(codes, [code], "block at line {}\n{lines}", block.line);
        count += 1;
    }
    assert!(good.len() > 5 && tested.cases.len() > 1 && count > 1);
}

#[test]
fn the_banner_recipe_has_its_published_rate() {
    let blocks = doc::blocks("docs/language.md", GUIDE);
    let good: Vec<Source> = blocks.iter().filter(|block| block.info == "hcl").map(file).collect();
    let program = lang::check_with_cases(&good).checked.program.expect("the guide compiles");
    let table = program.tables.iter().find(|table| table.name == "banner").expect("the recipe");
    let (pity, [five, three]) = (&table.pities[0], [0, 1].map(|at| table.entries[at].weight));
    let (mut reached, mut pulls) = (1.0, 0.0);
    for misses in 0..=pity.after {
        let extra = pity.soft_step * (misses + 1).saturating_sub(pity.soft_from);
        pulls += reached;
        reached *= f64::from(three) / f64::from(five + extra + three);
    }
    assert_eq!(format!("{:.3} %", 100.0 / pulls), "1.605 %");
}

#[test]
fn every_block_attribute_and_function_has_an_example() {
    let mut texts: Vec<String> = examples().into_iter().map(|block| block.text).collect();
    texts.extend(crate::grammar::files(Path::new(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../examples"
    ))));
    let data = doc::blocks("docs/data.md", include_str!("../../../docs/data.md"));
    let live =
        doc::blocks("docs/live-operations.md", include_str!("../../../docs/live-operations.md"));
    texts.extend(data.into_iter().chain(live).map(|block| block.text));
    let texts = texts.concat();
    let used: BTreeSet<&str> =
        texts.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').collect();
    let known = lang::ide::vocabulary();
    for word in
        known.blocks.iter().chain(&known.attributes).chain(&known.functions).chain(&known.types)
    {
        assert!(used.contains(word), "no example uses `{word}`");
    }
}

//! The tables of `docs/reference.md`, generated from the compiler's own tables.
//!
//! `cargo nextest run -p cairn-ruleset --run-ignored only write_the_reference` brings them up to date.

use std::path::PathBuf;

use super::keywords::{CONTENT_TYPES, SCHEMAS, TYPES, attribute, function, vocabulary};
use crate::lang::cases::*;
use crate::lang::limits::*;

/// Headings of the reference, each with the rows of the table below it.
fn tables() -> [(&'static str, Vec<String>); 4] {
    [
        ("### Types", types()),
        ("### Functions", functions()),
        ("## Every attribute", attributes()),
        (
            "## Limits",
            LIMITS.iter().map(|(name, max)| row(&[name, &with_separators(*max)])).collect(),
        ),
    ]
}

fn row(cells: &[&str]) -> String {
    format!("| {} |", cells.join(" | "))
}

fn types() -> Vec<String> {
    let usage = |snippet: &str| {
        let parts = snippet.split("${").enumerate();
        let plain = parts.map(|(at, part)| match part.split_once(':').filter(|_| at > 0) {
            Some((_, rest)) => rest.replacen('}', "", 1),
            None => part.to_owned(),
        });
        plain.collect::<String>()
    };
    let types = TYPES.iter().chain(CONTENT_TYPES);
    types.map(|(_, snippet, doc)| row(&[&format!("`{}`", usage(snippet)), doc])).collect()
}

fn functions() -> Vec<String> {
    let each = vocabulary().functions.into_iter().filter_map(function);
    each.map(|(usage, doc)| row(&[&format!("`{usage}`"), doc])).collect()
}

fn attributes() -> Vec<String> {
    let mut rows = Vec::new();
    // Rows of `cases` have the same attributes as their test.
    for schema in SCHEMAS.into_iter().filter(|schema| schema.kind != "cases") {
        let payload: &[&str] = if schema.open { &["table", "count"] } else { &[] };
        let required = schema.required.iter().map(|name| (name, "required"));
        let optional = schema.optional.iter().chain(payload).map(|name| (name, "optional"));
        for (name, presence) in required.chain(optional) {
            let (syntax, doc) = attribute(schema.kind, name).expect("attribute is documented");
            let (kind, name) = (format!("`{}`", schema.kind), format!("`{name}`"));
            rows.push(row(&[&kind, &name, presence, syntax, doc]));
        }
    }
    rows
}

/// Formats a number with thousands separators.
fn with_separators(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

fn path() -> PathBuf {
    PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference.md"))
}

/// Returns `page` with regenerated tables.
fn regenerate(page: &str) -> String {
    let mut lines: Vec<String> = page.lines().map(str::to_owned).collect();
    for (heading, rows) in tables() {
        let from = lines.iter().position(|line| line == heading).expect(heading);
        let is_rule = |line: &String| line.starts_with("|---");
        let first = from + 1 + lines[from..].iter().position(is_rule).expect(heading);
        let count = lines[first..].iter().take_while(|line| line.starts_with('|')).count();
        lines.splice(first..first + count, rows);
    }
    lines.join("\n") + "\n"
}

#[test]
fn reference_is_up_to_date() {
    let page = std::fs::read_to_string(path()).expect("docs/reference.md");
    let expected = regenerate(&page);
    let differs = page.lines().zip(expected.lines()).find(|(old, new)| old != new);
    assert!(page == expected, "run the command above; first difference: {differs:?}");
}

#[test]
#[ignore = "writes docs/reference.md"]
fn write_the_reference() {
    let page = std::fs::read_to_string(path()).expect("docs/reference.md");
    std::fs::write(path(), regenerate(&page)).expect("a writable page");
}

#[rustfmt::skip]
const LIMITS: &[(&str, u64)] = &[
    ("bytes of a source file", SOURCE_BYTES_MAX as u64),
    ("bytes of all source files", RULESET_BYTES_MAX as u64),
    ("source files", FILE_COUNT_MAX as u64),
    ("bytes of a file's syntax tree", TREE_BYTES_MAX as u64),
    ("nesting depth of blocks, brackets, unary operators and conditionals", NESTING_MAX as u64),
    ("height of an expression's tree", EXPRESSION_HEIGHT_MAX as u64),
    ("operators chained in an expression, those inside an operand included", OPERATOR_COUNT_MAX as u64),
    ("height of an expression with its conditions inlined", EXPANDED_HEIGHT_MAX as u64),
    ("bytes of a name", NAME_BYTES_MAX as u64),
    ("bytes of a string", STRING_BYTES_MAX as u64),
    ("enums", ENUM_COUNT_MAX as u64),
    ("values of an enum", ENUM_VALUE_COUNT_MAX as u64),
    ("triggers", TRIGGER_COUNT_MAX as u64),
    ("fields of a trigger", FIELD_COUNT_MAX as u64),
    ("parameters", PARAM_COUNT_MAX as u64),
    ("overrides of a parameter", OVERRIDE_COUNT_MAX as u64),
    ("zones, shards and zone-shard pairs named by overrides", SCOPE_COUNT_MAX as u64),
    ("bytes of the name of a zone or a shard", SCOPE_NAME_BYTES_MAX as u64),
    ("overrides by player or time, plus audiences and arms in expressions", crate::targeting::TARGETED_MAX as u64),
    ("audiences", crate::targeting::AUDIENCES_MAX as u64),
    ("players listed in all audiences", crate::targeting::PLAYERS_MAX as u64),
    ("experiments", crate::targeting::EXPERIMENTS_MAX as u64),
    ("arms of an experiment", crate::targeting::ARMS_MAX as u64),
    ("weight of an arm", crate::targeting::WEIGHT_MAX as u64),
    ("counters", COUNTER_COUNT_MAX as u64),
    ("timers", TIMER_COUNT_MAX as u64),
    ("conditions", CONDITION_COUNT_MAX as u64),
    ("loot tables", TABLE_COUNT_MAX as u64),
    ("entries of a loot table", ENTRY_COUNT_MAX as u64),
    ("sum of a table's weights", WEIGHT_SUM_MAX),
    ("items that an entry gives", ITEM_COUNT_MAX as u64),
    ("rolls that an entry requests from another table", ENTRY_ITEMS_MAX as u64),
    ("nesting depth of loot tables", TABLE_DEPTH_MAX as u64),
    ("draws of a table per requested roll", TABLE_ROLLS_MAX as u64),
    ("pities of a loot table", PITY_COUNT_MAX as u64),
    ("misses after which a pity gives its entry", PITY_AFTER_MAX as u64),
    ("rolls that an outcome requests", LOOT_COUNT_MAX as u64),
    ("entries drawn by an outcome, nested tables included", OUTCOME_DRAWS_MAX),
    ("`files` blocks", FILE_SET_COUNT_MAX as u64),
    ("plain files", crate::content::FILES_MAX as u64),
    ("data tables", DATA_TABLE_COUNT_MAX as u64),
    ("columns of a data table", COLUMN_COUNT_MAX as u64),
    ("rows of a data table", crate::content::ROWS_MAX as u64),
    ("rows that the key of a `lookup` can reach", LOOKUP_ROW_COUNT_MAX as u64),
    ("enum values of all columns and list parameters together", ENUM_COPY_COUNT_MAX as u64),
    ("bytes of a version, including its files and tables", crate::limits::BUNDLE_BYTES_MAX as u64),
    ("rules", RULE_COUNT_MAX as u64),
    ("rules of one file on one trigger", FRAGMENT_RULE_COUNT_MAX as u64),
    ("outcomes of a rule", OUTCOME_COUNT_MAX as u64),
    ("payload values of an outcome", PAYLOAD_COUNT_MAX as u64),
    ("distinct symbols", SYMBOL_COUNT_MAX as u64),
    ("operations of a rule", RULE_NODE_COUNT_MAX as u64),
    ("operations of the rules of one file on one trigger", FRAGMENT_NODE_COUNT_MAX as u64),
    ("operations of a rule set", RULESET_NODE_COUNT_MAX as u64),
    ("value of a counter", COUNTER_MAX as u64),
    ("milliseconds of a counter's window", WINDOW_MS_MAX as u64),
    ("milliseconds of a timer's period (minimum)", PERIOD_MS_MIN as u64),
    ("milliseconds of a timer's period", PERIOD_MS_MAX as u64),
    ("milliseconds of a timer's duration", ACTIVE_MS_MAX as u64),
    ("milliseconds of a timer's jitter", JITTER_MS_MAX as u64),
    ("exceptions of a timer", EXCEPT_COUNT_MAX as u64),
    ("days of an exception", EXCEPT_DAYS_MAX as u64),
    ("tests", TEST_COUNT_MAX as u64),
    ("rows of a test's `cases`", ROW_COUNT_MAX as u64),
    ("test cases, including rows", CASE_COUNT_MAX as u64),
    ("rules, outcomes and values named by all cases, including those that rows inherit", CASES_SIZE_MAX as u64),
    ("outcomes and values that `expect` blocks could match, including in tests with errors", CASES_READ_MAX as u64),
    ("`expect` blocks of a test", EXPECT_COUNT_MAX as u64),
    ("bytes of a test's name", TEST_NAME_BYTES_MAX as u64),
];

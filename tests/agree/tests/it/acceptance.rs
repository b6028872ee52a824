//! The generator produces mostly valid rules, and covers the whole language.

use std::collections::BTreeMap;

use cairn_agree::Case;
use cairn_ruleset::ir::{BinaryOp, Expr, Program, Type};

/// A feature that is never generated would pass the comparison vacuously.
pub(crate) fn assert_covers_the_language(cases: &[Case]) {
    assert_most_rules_are_accepted(cases);
    assert_every_feature_is_generated(cases);
    assert_tables_have_rolls_guaranteed_entries_and_pities(cases);
}

fn assert_tables_have_rolls_guaranteed_entries_and_pities(cases: &[Case]) {
    let mut seen = [0; 7];
    for program in cases.iter().map(|case| &case.subject) {
        let table = program.tables.iter().find(|table| table.name == "rare").expect("rare");
        seen[0] += usize::from(table.rolls == (1, 3));
        seen[1] += usize::from(table.entries.iter().any(|e| e.weight == 0 && !e.conditional));
        seen[2] += usize::from(table.entries.iter().any(|e| e.weight == 0 && e.conditional));
        seen[3] += usize::from(!table.pities.is_empty());
        seen[4] += usize::from(table.draws().is_unique());
        seen[5] += usize::from(table.entries.iter().any(|e| e.chance().is_some() && e.conditional));
        seen[6] += usize::from(table.entries.iter().any(|e| e.count.0 == 0));
    }
    assert!(seen.iter().all(|count| *count >= 10), "{seen:?}");
}

fn assert_most_rules_are_accepted(cases: &[Case]) {
    let (mut generated, mut kept) = (0, 0);
    for (all, accepted) in cases.iter().map(Case::rule_counts) {
        generated += all;
        kept += accepted;
    }
    assert!(kept * 10 > generated * 7, "{kept} of {generated} rules are accepted");
}

const EXPRESSIONS: [&str; 14] = [
    "const", "field", "param", "rate", "active", "now", "not", "neg", "abs", "binary", "select",
    "chance", "bucket", "pick",
];

/// Returns an expression's kind and operands. The match is exhaustive, so a new kind must be added here; add
/// it to `EXPRESSIONS` too.
fn decompose(expr: &Expr) -> (&'static str, Vec<&Expr>) {
    match expr {
        Expr::Const(_) => ("const", vec![]),
        Expr::Field(_) => ("field", vec![]),
        Expr::Param(_) => ("param", vec![]),
        Expr::Rate(_) => ("rate", vec![]),
        Expr::Active(_) => ("active", vec![]),
        Expr::Now => ("now", vec![]),
        Expr::Not(inner) => ("not", vec![inner]),
        Expr::Neg(inner) => ("neg", vec![inner]),
        Expr::Abs(inner) => ("abs", vec![inner]),
        Expr::Binary(_, left, right) => ("binary", vec![left, right]),
        Expr::Select(condition, then, otherwise) => ("select", vec![condition, then, otherwise]),
        Expr::Chance { p, .. } => ("chance", vec![p]),
        Expr::Bucket { n, .. } => ("bucket", vec![n]),
        Expr::Pick { n, .. } => ("pick", vec![n]),
    }
}

const TYPES: [&str; 7] = ["bool", "int", "decimal", "duration", "instant", "enum", "symbol"];

fn type_name(ty: Type) -> &'static str {
    match ty {
        Type::Bool => "bool",
        Type::Int => "int",
        Type::Decimal => "decimal",
        Type::Duration => "duration",
        Type::Instant => "instant",
        Type::Enum(_) => "enum",
        Type::Symbol => "symbol",
    }
}

/// Occurrence count of each language feature.
#[derive(Default)]
struct Coverage(BTreeMap<String, usize>);

impl Coverage {
    fn count(&mut self, feature: String) {
        *self.0.entry(feature).or_default() += 1;
    }

    fn expr(&mut self, expr: &Expr) {
        if let Expr::Binary(op, ..) = expr {
            self.count(format!("operator {op:?}"));
        }
        let (name, parts) = decompose(expr);
        self.count(format!("expression {name}"));
        parts.into_iter().for_each(|part| self.expr(part));
    }

    fn program(&mut self, program: &Program) {
        for field in program.triggers.iter().flat_map(|trigger| &trigger.fields) {
            self.count(format!("field {}", type_name(field.slot.ty)));
        }
        for param in &program.params {
            self.count(format!("param {}", type_name(param.slot.ty)));
        }
        for fragment in &program.fragments {
            for entry in fragment.masks.iter().flat_map(|mask| &mask.entries) {
                self.count("conditional entry".to_owned());
                self.expr(entry);
            }
            for rule in &fragment.rules {
                self.expr(&rule.when);
                for outcome in &rule.outcomes {
                    self.count(format!("audience {:?}", outcome.audience));
                    if let Some(loot) = &outcome.loot {
                        self.count("loot".to_owned());
                        self.expr(&loot.count);
                    }
                    for value in &outcome.payload {
                        self.count(format!("payload {}", type_name(value.ty)));
                        self.expr(&value.value);
                    }
                }
            }
        }
    }
}

fn assert_every_feature_is_generated(cases: &[Case]) {
    let mut coverage = Coverage::default();
    cases.iter().for_each(|case| coverage.program(&case.subject));
    let mut required: Vec<String> = EXPRESSIONS.map(|name| format!("expression {name}")).into();
    required.extend(BinaryOp::ALL.map(|op| format!("operator {op:?}")));
    // Symbols occur only in payloads.
    for (position, types) in
        [("field", &TYPES[..6]), ("param", &TYPES[..6]), ("payload", &TYPES[..])]
    {
        required.extend(types.iter().map(|ty| format!("{position} {ty}")));
    }
    required.extend(
        ["conditional entry", "loot", "audience Caller", "audience Cluster"].map(Into::into),
    );
    let rare: Vec<String> = required
        .into_iter()
        .map(|feature| (coverage.0.get(&feature).copied().unwrap_or(0), feature))
        .filter(|(count, _)| *count < 10)
        .map(|(count, feature)| format!("{feature}: {count}"))
        .collect();
    assert!(rare.is_empty(), "fewer than ten uses:\n{}", rare.join("\n"));
}

//! The symbol index: declarations and uses of every name, recorded during name resolution.
//!
//! Tools never resolve a name again; they use the checker's resolution. A file with errors is
//! indexed as far as it parses. An ordinary check records nothing.

use std::collections::{BTreeMap, BTreeSet};

use super::infer::Ty;
use super::interval::Interval;
use crate::ir::Type;
use crate::lang::Span;

/// A named entity, identified by its index among the declarations of its kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Symbol {
    Enum(usize),
    /// Enum, then value.
    Value(usize, usize),
    Trigger(usize),
    /// Trigger, then field.
    Field(usize, usize),
    Param(usize),
    Counter(usize),
    Condition(usize),
    Timer(usize),
    Table(usize),
    /// Table, then entry.
    Entry(usize, usize),
    Rule(usize),
    DataTable(usize),
    /// Data table, then column.
    Column(usize, usize),
    Audience(usize),
    Experiment(usize),
    /// Experiment, then arm.
    Arm(usize, usize),
}

impl Symbol {
    /// Returns the symbol of the `index`th block of `kind`; `None` for kinds that cannot be referenced.
    pub(crate) fn block(kind: &str, index: usize) -> Option<Symbol> {
        Some(match kind {
            "enum" => Symbol::Enum(index),
            "trigger" => Symbol::Trigger(index),
            "param" => Symbol::Param(index),
            "counter" => Symbol::Counter(index),
            "condition" => Symbol::Condition(index),
            "timer" => Symbol::Timer(index),
            "loot_table" => Symbol::Table(index),
            "rule" => Symbol::Rule(index),
            "data_table" => Symbol::DataTable(index),
            "audience" => Symbol::Audience(index),
            "experiment" => Symbol::Experiment(index),
            _ => return None,
        })
    }
}

/// Declarations, uses and expression types of one compilation.
#[derive(Clone, Debug, Default)]
pub(crate) struct Index {
    declared: BTreeMap<Symbol, Span>,
    /// A condition is checked once per trigger that uses it, so one span can refer to several fields.
    used: BTreeSet<(Span, Symbol)>,
    values: BTreeMap<Span, (Type, Interval)>,
}

impl Index {
    /// Records a declaration. `name` is the span of its name, without quotes.
    pub(crate) fn declare(&mut self, symbol: Symbol, name: Span) {
        self.declared.entry(symbol).or_insert(name);
    }

    pub(crate) fn record_use(&mut self, symbol: Symbol, name: Span) {
        self.used.insert((name, symbol));
    }

    /// Records an expression's type and range. Ranges from several uses of a condition are merged.
    pub(crate) fn record_type(&mut self, at: Span, ty: Ty, range: Interval) {
        if let Ty::Known(ty) = ty {
            let known = self.values.entry(at).or_insert((ty, range));
            known.1 = known.1.hull(range);
        }
    }

    pub(crate) fn declaration(&self, symbol: Symbol) -> Option<Span> {
        self.declared.get(&symbol).copied()
    }

    /// Returns all uses, sorted by span.
    pub(crate) fn uses(&self) -> impl Iterator<Item = (Span, Symbol)> + '_ {
        self.used.iter().copied()
    }

    /// Returns the span and symbols of the name at `offset`. The span's end is inclusive, because a cursor is
    /// between characters. Linear in the size of the index.
    pub(crate) fn at(&self, file: u32, offset: u32) -> Option<(Span, Vec<Symbol>)> {
        let covers = |span: &Span| span.file == file && (span.start..=span.end).contains(&offset);
        let used = self.used.iter().filter(|(span, _)| covers(span)).copied();
        let declared = self.declared.iter().map(|(symbol, span)| (*span, *symbol));
        let mut found: Vec<(Span, Symbol)> =
            used.chain(declared.filter(|(span, _)| covers(span))).collect();
        // Between two adjacent names, prefer the second.
        let nearest = found.iter().map(|(span, _)| *span).max_by_key(|span| span.start)?;
        found.retain(|(span, _)| *span == nearest);
        Some((nearest, found.into_iter().map(|(_, symbol)| symbol).collect()))
    }

    /// The smallest expression around an offset, with its type and range.
    pub(crate) fn expression(&self, file: u32, offset: u32) -> Option<(Span, Type, Interval)> {
        let covers = |span: &Span| span.file == file && (span.start..=span.end).contains(&offset);
        let found = self.values.iter().filter(|(span, _)| covers(span));
        let (span, (ty, range)) = found.min_by_key(|(span, _)| span.end - span.start)?;
        Some((*span, *ty, *range))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adjacent_names_resolve_to_the_second() {
        let span = |start, end| Span { file: 0, start, end };
        let mut index = Index::default();
        index.record_use(Symbol::Param(0), span(0, 4));
        index.record_use(Symbol::Param(1), span(4, 8));
        index.declare(Symbol::Rule(0), span(20, 24));
        assert_eq!(index.at(0, 4), Some((span(4, 8), vec![Symbol::Param(1)])));
        assert_eq!(index.at(0, 3), Some((span(0, 4), vec![Symbol::Param(0)])));
        assert_eq!(index.at(0, 24), Some((span(20, 24), vec![Symbol::Rule(0)])));
        assert_eq!((index.at(0, 9), index.at(1, 3)), (None, None));
    }

    #[test]
    fn ranges_of_all_uses_are_merged() {
        let span = Span { file: 0, start: 3, end: 9 };
        let mut index = Index::default();
        index.record_type(span, Ty::Error, Interval::point(9));
        assert_eq!(index.expression(0, 5), None);
        for value in [3, 7] {
            index.record_type(span, Ty::Known(Type::Int), Interval::point(value));
        }
        assert_eq!(index.expression(0, 5), Some((span, Type::Int, Interval::new(3, 7))));
    }
}

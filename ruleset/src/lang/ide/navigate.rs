//! Go to definition and find references.

use std::collections::BTreeSet;

use super::Analysis;
use crate::lang::Span;
use crate::lang::check::index::Symbol;

impl Analysis {
    /// Returns the declaration of the name at a position. There are several only if a condition reads a field
    /// of several triggers.
    pub fn definition(&self, file: u32, offset: u32) -> Vec<Span> {
        let Some((_, symbols)) = self.index.at(file, offset) else { return Vec::new() };
        symbols.into_iter().filter_map(|symbol| self.index.declaration(symbol)).collect()
    }

    /// Returns all uses of the name at a position, in order, and its declaration if `declaration` is set.
    pub fn references(&self, file: u32, offset: u32, declaration: bool) -> Vec<Span> {
        match self.index.at(file, offset) {
            Some((_, symbols)) => {
                let symbols = symbols.into_iter().collect();
                self.occurrences(&symbols, declaration).into_iter().collect()
            }
            None => Vec::new(),
        }
    }

    /// Returns all occurrences, within `file`, of the name at a position.
    pub fn highlights(&self, file: u32, offset: u32) -> Vec<Span> {
        let mut found = self.references(file, offset, true);
        found.retain(|span| span.file == file);
        found
    }

    pub(super) fn occurrences(&self, symbols: &BTreeSet<Symbol>, declared: bool) -> BTreeSet<Span> {
        let uses = self.index.uses().filter(|(_, symbol)| symbols.contains(symbol));
        let mut found: BTreeSet<Span> = uses.map(|(span, _)| span).collect();
        if declared {
            found.extend(symbols.iter().filter_map(|symbol| self.index.declaration(*symbol)));
        }
        found
    }

    /// Returns all symbols that must be renamed together with `symbols`. A condition that reads
    /// `trigger.level` for two triggers links their fields.
    pub(super) fn linked_symbols(&self, symbols: Vec<Symbol>) -> BTreeSet<Symbol> {
        let mut all: BTreeSet<Symbol> = symbols.into_iter().collect();
        loop {
            let spans = self.occurrences(&all, false);
            let more = self.index.uses().filter(|(span, _)| spans.contains(span));
            let before = all.len();
            all.extend(more.map(|(_, symbol)| symbol).collect::<Vec<_>>());
            // Terminates because the set only grows and the symbols are finite.
            if all.len() == before {
                return all;
            }
        }
    }
}

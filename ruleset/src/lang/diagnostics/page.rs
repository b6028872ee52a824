//! The page for each error code, from `ruleset/errors`: what the error is, why the language rejects
//! it, an example, and the fix.

use crate::lang::Code;

/// Stem of the file and its text, sorted.
static PAGES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/pages.rs"));

/// The page about `code`, as Markdown; the tests make sure that every code has one.
pub fn page(code: Code) -> Option<&'static str> {
    let stem = code.to_string();
    let index = PAGES.binary_search_by_key(&stem.as_str(), |(stem, _)| *stem).ok()?;
    PAGES.get(index).map(|(_, text)| *text)
}

/// Returns the names of all pages, so that tests can detect orphaned ones.
pub fn page_names() -> impl Iterator<Item = &'static str> {
    PAGES.iter().map(|(stem, _)| *stem)
}

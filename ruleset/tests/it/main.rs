//! The integration tests, in one binary because each additional binary links all dependencies
//! again.

mod budget;
mod bundle;
mod codegen;
mod diagnostics;
mod doc;
mod emit;
mod emitted;
mod error_pages;
mod example;
mod formatted;
mod grammar;
mod keys;
mod language_doc;
mod released;
mod warnings;
mod whitelist;

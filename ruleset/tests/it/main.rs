//! The integration tests share one binary, to link the dependencies only once.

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

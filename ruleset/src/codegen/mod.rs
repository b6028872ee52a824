//! Generates typed source code for games from a rule set: enums, a fixed-layout context per
//! trigger, parameters by index, outcomes and events.
//!
//! Contexts use the layout that fragments read (see [`crate::layout`]), so their bytes can be passed straight
//! to the SDK. Every file carries the schema hash in its header and as a constant. A game compares it with
//! the loaded version's (see [`crate::schema_hash`]), and regenerates when they differ. Equal schemas produce
//! identical output.
//!
//! A context ends with a [`cairn_bundle::guard`], so evaluation fails if the generated code would misread the
//! version's outcomes or enums. A [`cairn_bundle::typed_name`] protects a parameter in the same way. The guard
//! also lists the [omitted inputs](cairn_bundle::inputs), and each setter removes its own.
//!
//! Data tables and text and list parameters are not part of that hash. Their generated types call the
//! language's SDK, and check names and types against each version that they read.

mod backend;
mod content;
mod cpp;
mod csharp;
mod go;
mod java;
mod names;
mod rust;
#[cfg(test)]
mod tests;
mod text;
mod ts;
mod walk;

pub use java::{JavaNameError, java};
pub use walk::schema_hash;

use crate::contents::Contents;

/// A language that can be generated without options. For Java, see [`java()`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Language {
    /// Rust 2021 or later, `no_std`, no allocation.
    Rust,
    /// TypeScript for ES2020 or later; 64-bit numbers are `bigint`.
    TypeScript,
    /// Go 1.18 or later.
    Go,
    /// C# 7.2 or later on .NET Standard 2.1 or later.
    CSharp,
    /// C++17, one header.
    Cpp,
}

/// Generates one source file in `language`.
#[must_use]
pub fn generate(contents: &Contents, language: Language) -> String {
    let backend = match language {
        Language::Rust => &rust::BACKEND,
        Language::TypeScript => &ts::BACKEND,
        Language::Go => &go::BACKEND,
        Language::CSharp => &csharp::BACKEND,
        Language::Cpp => &cpp::BACKEND,
    };
    walk::file(contents, backend, ("", ""))
}

/// A Rust module `data` for `include!`, with the enums, the row types, and the text and list parameters. It
/// needs the crate `cairn-sdk`. `None` if the rule set has no data table and no such parameter.
#[must_use]
pub fn rust_data(contents: &Contents) -> Option<String> {
    let head =
        "/// Data tables, and text and list parameters.\n#[allow(dead_code)]\npub mod data {";
    let body = walk::content_only(contents, &rust::BACKEND)?;
    Some(text::indented(&format!("{head}\n{body}\n}}"), rust::BACKEND.indent))
}

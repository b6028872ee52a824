//! Lexing and parsing with error recovery: source text to a syntax tree.

pub(super) mod blocks;
pub(super) mod brackets;
pub(super) mod error_regions;
pub(super) mod expressions;
pub(super) mod foreign;
pub(super) mod lex_errors;
pub(super) mod lexer;
pub(super) mod literal;
pub(super) mod parser;
pub(super) mod raw_blocks;
pub(super) mod recovery;
pub(super) mod repair;
pub(super) mod trailing;
pub(super) mod tree;

//! The integration tests, in one binary because each additional binary links all dependencies
//! again.

mod diff;
mod trie;

//! The integration tests, in one binary so that dependencies are linked once.

mod diff;
mod trie;

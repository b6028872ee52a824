//! Fuzz targets: each asserts properties that must hold for any input.
//!
//! A finding is a panic. This module exists for `cargo xtask fuzz` (which sets `cfg(fuzzing)`) and
//! for the unit tests, which replay the corpus in `tests/fuzz/corpus` without any fuzzing engine, as
//! regression tests. docs/fuzz.md has the results.
//!
//! Each target has a seeded defect behind `cfg(cairn_planted = "TARGET")`, which only
//! `cargo xtask fuzz --planted` sets. It shows that the target is able to find bugs.

mod compiler;
mod decoder;
mod exact;
mod image;
mod loader;
pub mod mutate;
mod template;

/// A fuzz target.
pub struct Target {
    /// The name of the binary in `tests/fuzz/targets`, and of its own corpus.
    pub name: &'static str,
    /// The corpora that the target reads.
    pub corpora: &'static [&'static str],
    /// Checks one input, and panics if a property is violated.
    pub run: fn(&[u8]),
}

/// Every target.
pub const TARGETS: [Target; 6] = [
    Target { name: "lexer", corpora: &["source", "lexer"], run: lexer },
    Target { name: "parser", corpora: &["source", "parser"], run: parser },
    Target { name: "compiler", corpora: &["source", "compiler"], run: compiler },
    Target { name: "loader", corpora: &["loader"], run: loader },
    Target { name: "decoder", corpora: &["decoder"], run: decoder },
    Target { name: "template", corpora: &["template"], run: template },
];

/// Fuzzes the lexer.
pub fn lexer(data: &[u8]) {
    crate::lang::fuzz::lexer(&String::from_utf8_lossy(data));
}

/// Fuzzes the parser. Accepted input must be valid HCL.
pub fn parser(data: &[u8]) {
    crate::lang::fuzz::parser(&String::from_utf8_lossy(data));
}

/// Fuzzes compilation to fragments and an image, and evaluation.
pub fn compiler(data: &[u8]) {
    compiler::run(&String::from_utf8_lossy(data));
}

/// Fuzzes the loader's termination check and cost computation.
pub fn loader(data: &[u8]) {
    loader::run(data);
}

/// Fuzzes the decoders of files and peer messages. The first byte selects the format.
pub fn decoder(data: &[u8]) {
    decoder::run(data);
}

/// Fuzzes the parsing and rendering of templates.
pub fn template(data: &[u8]) {
    template::run(data);
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::TARGETS;
    use crate::lang::ide;

    #[test]
    fn corpus_inputs_pass_their_targets() {
        let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fuzz/corpus");
        for target in TARGETS {
            let mut count = 0;
            for folder in target.corpora.iter().map(|name| corpus.join(name)) {
                // A corpus that holds only findings does not exist until the first one.
                let Ok(entries) = std::fs::read_dir(&folder) else { continue };
                for entry in entries {
                    let path = entry.expect("an entry").path();
                    eprintln!("{} {}", target.name, path.display());
                    (target.run)(&std::fs::read(&path).expect("a readable file"));
                    count += 1;
                }
            }
            assert!(count >= 15, "{} has {count} seeds", target.name);
        }
    }

    /// The fuzzer is very unlikely to generate a keyword that is not in the dictionary.
    #[test]
    fn dictionary_has_every_keyword() {
        let dictionary = include_str!("../../../tests/fuzz/dict/hcl.dict");
        let known = ide::vocabulary();
        let words = known.blocks.iter().chain(&known.attributes).chain(&known.functions);
        let words = words.chain(&known.types).chain(&known.roots).chain(&known.constants);
        let missing: Vec<String> = words
            .map(|word| format!("\"{word}\""))
            .filter(|word| !dictionary.lines().any(|line| line == word))
            .collect();
        assert!(missing.is_empty(), "add to tests/fuzz/dict/hcl.dict\n{}", missing.join("\n"));
    }

    /// Keeps the seeds up to date as the language grows.
    #[test]
    fn the_seeds_use_every_block_and_attribute() {
        let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fuzz/corpus/source");
        let entries = std::fs::read_dir(corpus).expect("a folder").flatten();
        let texts = entries.map(|entry| std::fs::read(entry.path()).expect("a readable file"));
        let seeds = texts.map(String::from_utf8_lossy_owned).collect::<String>();
        let known = ide::vocabulary();
        for word in known.blocks.iter().chain(&known.attributes) {
            assert!(seeds.contains(word), "no seed has `{word}`: run `cargo xtask fuzz seeds`");
        }
    }
}

//! Mutates rule files by swapping tokens and lines, so most results parse and many compile.

use std::ops::Range;
use std::sync::OnceLock;

use super::Plain;
use super::rng::Rng;
use crate::lang::ide;

/// Boundary values that are most likely to expose errors in the interval analysis.
const EDGES: [&str; 10] =
    ["0", "1", "-1", "2", "64", "1000000", "0.000001", "4294967296", "9223372036854775807", "-5"];

const OPERATORS: [&str; 16] =
    ["+", "-", "*", "/", "%", "==", "!=", "<", "<=", ">", ">=", "&&", "||", "!", "?", ":"];

/// Mutates a rule file by token or line, or falls back to the engine's mutator.
pub fn source(data: &[u8], max: usize, seed: u32, fallback: Plain<'_>) -> Vec<u8> {
    let mut rng = Rng::new(seed);
    if let Ok(text) = std::str::from_utf8(data)
        && rng.below(8) > 2
        && let Some(mutant) = mutate(text, &mut rng).filter(|mutant| mutant.len() <= max)
    {
        return mutant.into_bytes();
    }
    let mut bytes = data.to_vec();
    fallback(&mut bytes, max);
    bytes
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Blank,
    Number,
    Word,
    Operator,
    Other,
}

impl Kind {
    fn of(c: char) -> Kind {
        match c {
            ' ' | '\t' => Kind::Blank,
            '0'..='9' => Kind::Number,
            'a'..='z' | 'A'..='Z' | '_' => Kind::Word,
            '+' | '-' | '*' | '/' | '%' | '=' | '!' | '<' | '>' | '&' | '|' | '?' | ':' => {
                Kind::Operator
            }
            _ => Kind::Other,
        }
    }

    /// Whether a character of kind `next` continues a token of this kind.
    fn continues_with(self, next: Kind) -> bool {
        match self {
            Kind::Word => next == Kind::Word || next == Kind::Number,
            Kind::Other => false,
            kind => kind == next,
        }
    }
}

/// Splits text by character class, without using the real lexer. Each newline is its own token.
fn tokens(text: &str) -> Vec<(Kind, Range<usize>)> {
    let mut tokens: Vec<(Kind, Range<usize>)> = Vec::new();
    for (at, c) in text.char_indices() {
        let (kind, end) = (Kind::of(c), at + c.len_utf8());
        match tokens.last_mut() {
            Some((last, range)) if last.continues_with(kind) => range.end = end,
            _ => tokens.push((kind, at..end)),
        }
    }
    tokens
}

fn mutate(text: &str, rng: &mut Rng) -> Option<String> {
    let kind = match rng.below(8) {
        0 | 1 => Kind::Number,
        2..=4 => Kind::Word,
        5 => Kind::Operator,
        _ => return lines(text, rng),
    };
    let all: Vec<Range<usize>> =
        tokens(text).into_iter().filter(|token| token.0 == kind).map(|token| token.1).collect();
    let target = all.get(rng.below(all.len()))?.clone();
    let existing = |rng: &mut Rng| &text[all[rng.below(all.len())].clone()];
    let new = match (kind, rng.below(3)) {
        (_, 0) => existing(rng),
        (Kind::Number, _) => EDGES[rng.below(EDGES.len())],
        (Kind::Word, 1) => existing(rng),
        (Kind::Word, _) => words()[rng.below(words().len())],
        _ => OPERATORS[rng.below(OPERATORS.len())],
    };
    Some([&text[..target.start], new, &text[target.end..]].concat())
}

/// Duplicates, moves or removes a few lines.
fn lines(text: &str, rng: &mut Rng) -> Option<String> {
    let mut lines: Vec<&str> = text.split_inclusive('\n').collect();
    let from = rng.below(lines.len());
    let range = from..from + rng.below(lines.len() - from).min(8) + 1;
    let taken = lines.get(range.clone())?.to_vec();
    let action = rng.below(3);
    if action > 0 {
        lines.drain(range);
    }
    if action < 2 {
        let to = rng.below(lines.len() + 1);
        lines.splice(to..to, taken);
    }
    Some(lines.concat())
}

/// Returns the language's keywords and built-in names.
fn words() -> &'static [&'static str] {
    static WORDS: OnceLock<Vec<&str>> = OnceLock::new();
    WORDS.get_or_init(|| {
        let known = ide::vocabulary();
        [known.blocks, known.attributes, known.functions, known.types, known.roots, known.constants]
            .concat()
    })
}

#[cfg(test)]
mod tests {
    use super::{source, tokens};
    use crate::fuzz::mutate::rng::Rng;
    use crate::lang::{self, Code, Source};

    const START: &str = include_str!("../../../../tests/fuzz/corpus/source/language-22");

    #[test]
    fn tokens_cover_the_input() {
        let all = tokens(START);
        assert_eq!(all.iter().map(|token| &START[token.1.clone()]).collect::<String>(), START);
        let text = "ä >= b_1%2";
        let words: Vec<&str> = tokens(text).into_iter().map(|token| &text[token.1]).collect();
        assert_eq!(words, ["ä", " ", ">=", " ", "b_1", "%", "2"]);
    }

    /// Many mutants must compile, and the rest must trigger a variety of diagnostics.
    #[test]
    fn mutations_reach_the_checker() {
        let (mut compiled, mut reasons) = (0, std::collections::BTreeSet::<Code>::new());
        for seed in 0..600 {
            let mut rng = Rng::new(!seed);
            let mutant =
                source(START.as_bytes(), 2_048, seed, &mut |bytes, max| rng.flip(bytes, max));
            assert!(mutant.len() <= 2_048);
            let text = String::from_utf8_lossy_owned(mutant);
            let changed = text != START;
            let checked = lang::check(&[Source { name: "f.rules.hcl".into(), text }]);
            compiled += u32::from(changed && checked.program.is_some());
            reasons.extend(checked.diagnostics.iter().map(|found| found.code));
        }
        assert!(compiled >= 60, "{compiled} of 600 compile");
        assert!(reasons.len() >= 30, "{reasons:?}");
    }
}

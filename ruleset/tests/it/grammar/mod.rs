//! Checks that the grammar in the language reference matches the parser.

mod ebnf;

use std::path::Path;

use cairn_ruleset::lang::{self, Source};

use crate::{doc, language_doc};
use ebnf::Grammar;

const REFERENCE: &str = include_str!("../../../../docs/reference.md");

fn grammar() -> Grammar {
    let blocks = doc::blocks("docs/reference.md", REFERENCE);
    let mut found = blocks.iter().filter(|block| block.info == "ebnf");
    let grammar = Grammar::parse(&found.next().expect("a block of ebnf").text);
    assert!(found.next().is_none(), "one grammar");
    grammar
}

/// Returns a file's lexical and syntax errors.
fn syntax_errors(text: &str) -> Vec<String> {
    let source = Source { name: "a.rules.hcl".to_owned(), text: text.to_owned() };
    let found = lang::check(&[source]).diagnostics.into_iter();
    let syntactic = found.filter(|found| {
        let code = found.code.to_string();
        // C0303 covers all invalid labels, but only an unquoted label is a syntax error.
        let label = code == "C0303" && found.message.ends_with("has no quotes");
        code.starts_with("C01") || code.starts_with("C02") || label
    });
    syntactic.map(|found| format!("{} {}", found.code, found.message)).collect()
}

/// Returns a seeded SplitMix64 generator of numbers below a bound.
fn seeded_rng(seed: u64) -> impl FnMut(usize) -> usize {
    let mut state = seed;
    move |bound| {
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = state;
        bits = (bits ^ bits >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((bits ^ bits >> 31) % bound as u64) as usize
    }
}

#[test]
fn parser_accepts_generated_sentences() {
    check_sentences(300);
}

#[test]
#[ignore = "long: more sentences"]
fn parser_accepts_many_generated_sentences() {
    check_sentences(3_000);
}

fn check_sentences(rounds: u64) {
    let grammar = grammar();
    let mut tokens = 0;
    for seed in 0..rounds {
        let mut rng = seeded_rng(seed);
        let sentence = grammar.generate("file", 60, &mut rng);
        tokens += sentence.len();
        assert!(grammar.derives("file", &sentence), "not derivable: {sentence:?}");
        let text = render(&sentence, &mut rng);
        assert_eq!(syntax_errors(&text), [""; 0], "{text}");
    }
    assert!(tokens as u64 > 20 * rounds, "{tokens} tokens in {rounds} texts");
}

/// Renders tokens as source text, separated by spaces or comments wherever those are allowed.
fn render(tokens: &[String], rng: &mut impl FnMut(usize) -> usize) -> String {
    let mut text = String::new();
    let mut before = "";
    for token in tokens {
        let adjacent = before == "." || token == "." || (token == "(" && before == "NAME");
        if !adjacent {
            text.push_str(["", " ", "  ", " /* why */ "][1 + rng(3)]);
        }
        text.push_str(match token.as_str() {
            "NAME" => ["level", "zone", "a", "b_2"][rng(4)],
            "NUMBER" => ["0", "7", "1.25", "0.000001", "true"][rng(5)],
            "STRING" => ["\"\"", "\"x\"", "\"a \\\" b\"", "\"\\u00e9\""][rng(4)],
            "NL" => ["\n", "\r\n", " # why\n", " // why\n"][rng(4)],
            sign => sign,
        });
        before = token;
    }
    text
}

#[test]
fn grammar_and_parser_agree_on_mutated_examples() {
    check_mutants(600);
}

#[test]
#[ignore = "long: more mutants"]
fn grammar_and_parser_agree_on_many_mutants() {
    check_mutants(3_000);
}

fn check_mutants(rounds: u64) {
    let grammar = grammar();
    let mut files = files(Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../examples")));
    files.extend(language_doc::examples().into_iter().filter(|b| b.info == "hcl").map(|b| b.text));
    assert!(files.len() > 45, "{} texts", files.len());
    let (mut accepted, mut rejected) = (0, 0);
    for text in &files {
        let derived = tokens(text).is_some_and(|tokens| grammar.derives("file", &names(&tokens)));
        assert_eq!(derived, syntax_errors(text).is_empty(), "{text}");
    }
    // Repeat with one token removed, duplicated or swapped with its neighbor.
    let small: Vec<&String> = files.iter().filter(|text| text.len() < 1_200).collect();
    for seed in 0..rounds {
        let mut rng = seeded_rng(seed);
        let text = small[rng(small.len())];
        let Some(mut parts) = tokens(text) else { continue };
        let at = rng(parts.len() - 1);
        match rng(3) {
            0 => drop(parts.remove(at)),
            1 => parts.insert(at, parts[at].clone()),
            _ => parts.swap(at, at + 1),
        }
        let text: String = parts.iter().map(|(_, text)| format!("{text} ")).collect();
        let text = text.replace(" . ", ".").replace(" (", "(").replace("=(", "= (");
        let Some(parts) = tokens(&text) else { continue };
        let derived = grammar.derives("file", &names(&parts));
        assert_eq!(
            derived,
            syntax_errors(&text).is_empty(),
            "{:?} in\n{text}",
            syntax_errors(&text)
        );
        *(if derived { &mut accepted } else { &mut rejected }) += 1;
    }
    assert!(
        accepted > rounds / 30 && rejected > rounds / 3,
        "{accepted} mutants accepted, {rejected} rejected"
    );
}

fn names(tokens: &[(String, String)]) -> Vec<String> {
    tokens.iter().map(|(name, _)| name.clone()).collect()
}

pub(crate) fn files(folder: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.extend(files(&path));
        } else if path.extension().is_some_and(|end| end == "hcl") {
            found.push(std::fs::read_to_string(&path).expect("a text"));
        }
    }
    found
}

/// An independent lexer. Returns (class, text) pairs, or `None` on an invalid character.
fn tokens(text: &str) -> Option<Vec<(String, String)>> {
    const PUNCTUATION: [&str; 26] = [
        "==", "!=", "<=", ">=", "&&", "||", "=", "<", ">", "!", "+", "-", "*", "/", "%", "?", ":",
        ",", ".", "(", ")", "[", "]", "{", "}", "\n",
    ];
    let mut tokens: Vec<(String, String)> = Vec::new();
    let mut open = Vec::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let length;
        let mut name = "";
        if matches!(first, ' ' | '\t' | '\r') {
            length = 1;
        } else if first == '#' || rest.starts_with("//") {
            length = rest.find('\n').unwrap_or(rest.len());
        } else if rest.starts_with("/*") {
            length = rest.find("*/")? + 2;
        } else if first.is_ascii_alphabetic() || first == '_' {
            length = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_')?;
            name = "NAME";
        } else if first.is_ascii_digit() {
            length = rest.find(|c: char| !c.is_ascii_digit() && c != '.')?;
            name = "NUMBER";
        } else if first == '"' {
            let inner = rest[1..].split('\n').next()?;
            let escaped = |at: &usize| !inner[..*at].ends_with('\\');
            length = 2 + inner.match_indices('"').map(|(at, _)| at).find(escaped)?;
            // The keys of `schemas` are strings, which the reference specifies only in prose.
            let is_key = rest[length..].trim_start_matches(' ').starts_with("= ");
            let attribute = tokens.iter().rposition(|(name, _)| name == "{").filter(|at| *at >= 2);
            let is_glob = is_key && attribute.is_some_and(|at| tokens[at - 2].1 == "schemas");
            name = if is_glob { "NAME" } else { "STRING" };
        } else {
            let sign = PUNCTUATION.iter().find(|sign| rest.starts_with(**sign))?;
            length = sign.len();
            match *sign {
                "(" | "[" | "{" => open.push(*sign),
                ")" | "]" | "}" => drop(open.pop()),
                _ => {}
            }
            let ignored = *sign == "\n" && matches!(open.last(), Some(&("(" | "[")));
            name = match *sign {
                "\n" if ignored => "",
                "\n" => "NL",
                sign => sign,
            };
        }
        if !name.is_empty() {
            tokens.push((name.to_owned(), rest[..length].to_owned()));
        }
        rest = &rest[length..];
    }
    Some(tokens)
}

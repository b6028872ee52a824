//! Parses the EBNF of the language reference, and generates and recognizes its sentences.
//!
//! `{ x }` is any number of `x`, `[ x ]` at most one, `( x )` a group, `|` a choice, `.` the end of
//! a production. Lower-case names are productions; quoted texts and upper-case names are tokens.

use std::collections::{BTreeMap, BTreeSet};

/// The right-hand side of a production, or a part of it.
#[derive(Clone, Debug)]
enum Form {
    /// A literal token, or the name of a token class.
    Token(String),
    Production(String),
    Sequence(Vec<Form>),
    Choice(Vec<Form>),
    Optional(Box<Form>),
    Repeated(Box<Form>),
}

#[derive(Debug)]
pub(crate) struct Grammar {
    productions: BTreeMap<String, Form>,
}

impl Grammar {
    /// Parses a grammar. Panics on a syntax error or an undefined name.
    pub(crate) fn parse(text: &str) -> Grammar {
        let words = words(text);
        let mut rest = words.as_slice();
        let mut productions = BTreeMap::new();
        while let [name, sign, tail @ ..] = rest {
            assert_eq!(sign, "=", "after `{name}`");
            rest = tail;
            let form = choice(&mut rest);
            assert_eq!(rest.first().map(String::as_str), Some("."), "the end of `{name}`");
            rest = &rest[1..];
            assert!(productions.insert(name.clone(), form).is_none(), "`{name}` is defined twice");
        }
        let grammar = Grammar { productions };
        for form in grammar.productions.values() {
            grammar.each_production(form, &mut |name| {
                assert!(grammar.productions.contains_key(name), "nothing defines `{name}`");
            });
        }
        grammar
    }

    fn each_production(&self, form: &Form, visit: &mut impl FnMut(&str)) {
        match form {
            Form::Token(_) => {}
            Form::Production(name) => visit(name),
            Form::Sequence(forms) | Form::Choice(forms) => {
                forms.iter().for_each(|form| self.each_production(form, visit));
            }
            Form::Optional(form) | Form::Repeated(form) => self.each_production(form, visit),
        }
    }

    /// Generates a random sentence of `name`; `pick(n)` must return a number below `n`. After about `size`
    /// tokens, it skips optional parts and takes the shortest alternatives, so that it terminates.
    pub(crate) fn generate(
        &self,
        name: &str,
        size: usize,
        pick: &mut impl FnMut(usize) -> usize,
    ) -> Vec<String> {
        let mut tokens = Vec::new();
        self.expand(&Form::Production(name.to_owned()), size, pick, 0, &mut tokens);
        tokens
    }

    fn expand(
        &self,
        form: &Form,
        size: usize,
        pick: &mut impl FnMut(usize) -> usize,
        depth: usize,
        tokens: &mut Vec<String>,
    ) {
        let enough = tokens.len() >= size || depth >= 90;
        match form {
            Form::Token(token) => tokens.push(token.clone()),
            Form::Production(name) => {
                self.expand(&self.productions[name], size, pick, depth + 1, tokens);
            }
            Form::Sequence(forms) => {
                forms.iter().for_each(|form| self.expand(form, size, pick, depth, tokens));
            }
            Form::Choice(forms) => {
                let shortest = (0..forms.len()).min_by_key(|at| self.min_len(&forms[*at], 12));
                let at = if enough { shortest.unwrap_or(0) } else { pick(forms.len()) };
                self.expand(&forms[at], size, pick, depth, tokens);
            }
            Form::Optional(form) => {
                if !enough && pick(2) == 0 {
                    self.expand(form, size, pick, depth, tokens);
                }
            }
            Form::Repeated(form) => {
                while tokens.len() < size && depth < 90 && pick(3) != 0 {
                    self.expand(form, size, pick, depth, tokens);
                }
            }
        }
    }

    /// Returns the length of a form's shortest sentence, expanding at most `depth` productions.
    fn min_len(&self, form: &Form, depth: usize) -> usize {
        match form {
            Form::Token(_) => 1,
            Form::Production(_) if depth == 0 => 1_000,
            Form::Production(name) => self.min_len(&self.productions[name], depth - 1),
            Form::Sequence(forms) => forms.iter().map(|form| self.min_len(form, depth)).sum(),
            Form::Choice(forms) => {
                forms.iter().map(|form| self.min_len(form, depth)).min().unwrap_or(0)
            }
            Form::Optional(_) | Form::Repeated(_) => 0,
        }
    }

    /// Whether `name` derives exactly these tokens. Memoization keeps the cost polynomial.
    pub(crate) fn derives(&self, name: &str, tokens: &[String]) -> bool {
        let mut memo = BTreeMap::new();
        self.match_ends(&Form::Production(name.to_owned()), tokens, 0, &mut memo)
            .contains(&tokens.len())
    }

    fn match_ends<'a>(
        &'a self,
        form: &'a Form,
        tokens: &[String],
        at: usize,
        memo: &mut BTreeMap<(String, usize), BTreeSet<usize>>,
    ) -> BTreeSet<usize> {
        match form {
            Form::Token(token) => {
                tokens.get(at).filter(|next| *next == token).map(|_| at + 1).into_iter().collect()
            }
            Form::Production(name) => {
                if let Some(ends) = memo.get(&(name.clone(), at)) {
                    return ends.clone();
                }
                let ends = self.match_ends(&self.productions[name], tokens, at, memo);
                memo.insert((name.clone(), at), ends.clone());
                ends
            }
            Form::Sequence(forms) => forms.iter().fold(BTreeSet::from([at]), |from, form| {
                from.into_iter().flat_map(|at| self.match_ends(form, tokens, at, memo)).collect()
            }),
            Form::Choice(forms) => {
                forms.iter().flat_map(|form| self.match_ends(form, tokens, at, memo)).collect()
            }
            Form::Optional(form) => {
                let mut ends = self.match_ends(form, tokens, at, memo);
                ends.insert(at);
                ends
            }
            Form::Repeated(form) => {
                let mut ends = BTreeSet::from([at]);
                let mut fresh = vec![at];
                while let Some(at) = fresh.pop() {
                    for end in self.match_ends(form, tokens, at, memo) {
                        if ends.insert(end) {
                            fresh.push(end);
                        }
                    }
                }
                ends
            }
        }
    }
}

/// Splits EBNF into names, punctuation and literals, which keep their quotes.
fn words(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut rest = text.trim_start();
    while let Some(first) = rest.chars().next() {
        let length = match first {
            '"' => 2 + rest[1..].find('"').expect("a closing quote"),
            c if c.is_ascii_alphabetic() => {
                rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(rest.len())
            }
            _ => 1,
        };
        words.push(rest[..length].to_owned());
        rest = rest[length..].trim_start();
    }
    words
}

fn choice(rest: &mut &[String]) -> Form {
    let mut forms = vec![sequence(rest)];
    while rest.first().is_some_and(|word| word == "|") {
        *rest = &rest[1..];
        forms.push(sequence(rest));
    }
    if forms.len() == 1 { forms.remove(0) } else { Form::Choice(forms) }
}

fn sequence(rest: &mut &[String]) -> Form {
    let mut forms = Vec::new();
    while let Some((word, tail)) = rest.split_first() {
        let close = match word.as_str() {
            "|" | "." | ")" | "]" | "}" => break,
            "(" => ")",
            "[" => "]",
            "{" => "}",
            _ => "",
        };
        *rest = tail;
        forms.push(if close.is_empty() {
            terminal(word)
        } else {
            let inner = choice(rest);
            assert_eq!(rest.first().map(String::as_str), Some(close), "closes `{word}`");
            *rest = &rest[1..];
            match close {
                ")" => inner,
                "]" => Form::Optional(Box::new(inner)),
                _ => Form::Repeated(Box::new(inner)),
            }
        });
    }
    Form::Sequence(forms)
}

fn terminal(word: &str) -> Form {
    match word.strip_prefix('"') {
        Some(text) => Form::Token(text.trim_end_matches('"').to_owned()),
        None if word.chars().all(|c| c.is_ascii_uppercase()) => Form::Token(word.to_owned()),
        None => Form::Production(word.to_owned()),
    }
}

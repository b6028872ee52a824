//! Diagnostics and suggestions for trailing tokens after a value.

use super::lexer::TokenKind;
use super::literal;
use super::parser::{Parsed, Parser};
use crate::lang::Code;
use crate::lang::check::builtins::BUILTINS;
use crate::lang::diagnostics::names;

/// Maximum number of bytes inspected in the value, and in the rest of the line.
const TEXT_BYTES_MAX: usize = 200;

/// Maximum length of a string that is quoted in a suggestion.
const SUGGESTION_BYTES_MAX: usize = 60;

/// Attributes whose value is never free text.
const NON_TEXT_ATTRIBUTES: [&str; 16] = [
    "when", "weight", "chance", "count", "rolls", "on", "type", "range", "cron", "per", "window",
    "enabled", "default", "duration", "every", "table",
];

/// Help for an unmatched closing bracket. Simply removing it could change the meaning.
pub(crate) const UNOPENED_HELP: &str =
    "add the matching opening bracket; remove this one only if none is missing";

/// Attributes whose value is free text.
pub(crate) const TEXT_ATTRIBUTES: [&str; 3] = ["doc", "unit", "deprecated"];

const NUMBER_ATTRIBUTES: [&str; 4] = ["weight", "count", "rolls", "range"];

/// Attributes whose value may be two numbers in brackets.
const RANGE_ATTRIBUTES: [&str; 3] = ["count", "rolls", "range"];

impl Parser<'_> {
    /// Expects the end of the line after a statement.
    pub(crate) fn finish_line(&mut self) -> Parsed<()> {
        if self.at(TokenKind::Comma) && self.peek().kind != TokenKind::Number {
            let token = self.token;
            let last = matches!(self.peek().kind, TokenKind::Newline | TokenKind::End);
            let (message, help) = match last {
                true => ("a comma at the end of a statement", "remove it"),
                false => (
                    "a comma after a value",
                    "write one value; what follows is another statement, on its own line",
                ),
            };
            let _: Parsed<()> = self.fail(
                Code::SeveralOnLine,
                (token.start, token.end),
                message,
                "the end of the line ends a statement; commas separate elements inside brackets",
                help,
            );
            self.advance();
        }
        let token = self.token;
        match token.kind {
            TokenKind::Newline | TokenKind::End => Ok(()),
            TokenKind::BraceClose => {
                let _: Parsed<()> = self.fail(
                    Code::SeveralOnLine,
                    (token.start, token.end),
                    "this `}` is on the same line as a statement",
                    "as in HCL, a block over several lines is closed on a line of its own",
                    "remove it, or put it on the next line if the block around it ends here",
                );
                Ok(())
            }
            // The preceding block was already reported as unclosed.
            _ if self.follows_unclosed() || self.is_top_block_at_line_start() => Ok(()),
            kind => {
                let before = self.slice(0, self.previous_end);
                let beside_quote = before.ends_with('"') || kind == TokenKind::Text;
                let after_function = BUILTINS.iter().any(|known| known.0 == self.last_word());
                let quoted = self.slice(self.attribute.1, self.previous_end).contains('"');
                let suggestion = self.trailing_help();
                let message = match kind {
                    TokenKind::Name => {
                        format!("`{}` begins a second statement on this line", self.lexeme(token))
                    }
                    _ => {
                        format!("`{}` is left over at the end of the statement", self.lexeme(token))
                    }
                };
                self.fail(
                    Code::SeveralOnLine,
                    (token.start, token.end),
                    message,
                    "one statement takes one line; only brackets can span several",
                    match kind {
                        _ if suggestion.is_some() => suggestion.as_deref().unwrap_or_default(),
                        _ if self.in_attribute("cron") && !quoted => {
                            "a cron expression is a string: write it between double quotes"
                        }
                        TokenKind::ParenClose | TokenKind::BracketClose => UNOPENED_HELP,
                        _ if token.start == self.previous_end && beside_quote => {
                            "a text has one quote on each side: remove the others"
                        }
                        TokenKind::Comma
                            if self.in_attribute("count") || self.in_attribute("rolls") =>
                        {
                            "a range needs square brackets: write `[fewest, most]`"
                        }
                        TokenKind::Comma if self.in_attribute("range") => {
                            "a range needs square brackets: write `[smallest, largest]`"
                        }
                        TokenKind::Name if self.lexeme(token) == "if" => {
                            "a conditional is written `condition ? value : other value`"
                        }
                        TokenKind::Name if matches!(self.lexeme(token), "then" | "do") => {
                            "remove it: a condition ends with its line"
                        }
                        TokenKind::Name if after_function => {
                            "a function takes its argument in brackets"
                        }
                        TokenKind::Comma => "a decimal has a point: 0.5",
                        TokenKind::BraceOpen => "a block has no `=`: write `kind \"name\" {`",
                        _ => "start a new line, or join the two parts with an operator",
                    },
                )
            }
        }
    }

    /// Whether the current token is on the first line of the attribute `name`.
    fn in_attribute(&self, name: &str) -> bool {
        let (start, end) = self.attribute;
        self.slice(start, end) == name && !self.slice(end, self.token.start).contains('\n')
    }

    /// Returns help for a value that continues after a space: a spelled-out duration or range, or an unquoted
    /// string.
    pub(crate) fn trailing_help(&self) -> Option<String> {
        let (name, end) = (self.attribute_name(), self.previous_end);
        let from = end.saturating_sub(TEXT_BYTES_MAX as u32).max(self.attribute.1);
        let value = self.slice(from, end).trim_start().strip_prefix('=')?.trim_start();
        let rest = self.text.get(self.token.start as usize..)?;
        let length = rest.bytes().take(TEXT_BYTES_MAX).position(|byte| byte == b'\n');
        let line = rest.get(..length.or((rest.len() < TEXT_BYTES_MAX).then_some(rest.len()))?)?;
        let after_space = self.token.kind == TokenKind::Name && self.token.start > end;
        if !after_space || value.contains('\n') {
            return None;
        }
        let word = self.lexeme(self.token);
        let line = line.trim_end().trim_end_matches('}').trim_end();
        let is_last = line == word;
        let high = self.peek();
        if !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
            let duration = literal::suggest_duration(&format!("{value} {word}"));
            if let Some(duration) = duration.filter(|_| !NUMBER_ATTRIBUTES.contains(&name)) {
                return Some(format!("a duration is a string: write \"{duration}\""));
            }
            let range =
                RANGE_ATTRIBUTES.contains(&name) && word == "to" && high.kind == TokenKind::Number;
            if range {
                let high = self.lexeme(high);
                return Some(format!("a range needs square brackets: write `[{value}, {high}]`"));
            }
            return is_last.then(|| unit_help(word, name))?;
        }
        // `trigger.noise < 60 dB`
        let number = self.last_word();
        if is_last && number.starts_with(|c: char| c.is_ascii_digit()) {
            return match literal::suggest_duration(&format!("{number} {word}")) {
                // `trigger.distance < 60 m`
                Some(duration) if word.len() == 1 => Some(format!(
                    "a duration is a string: write \"{duration}\"; a number has no unit: remove `{word}`"
                )),
                Some(duration) => Some(format!("a duration is a string: write \"{duration}\"")),
                None => unit_help(word, name),
            };
        }
        let known = ["true", "false", "trigger", "param", "condition", "not"].contains(&value)
            || BUILTINS.iter().any(|builtin| builtin.0 == value);
        // Letters, digits and sentence punctuation.
        let is_prose = |byte: u8| byte.is_ascii_alphanumeric() || b" ,.!?'_".contains(&byte);
        let plain =
            !line.contains("--") && (line.bytes().all(|byte| is_prose(byte) || !byte.is_ascii()));
        let is_expression = !TEXT_ATTRIBUTES.contains(&name)
            && (matches!(word, "if" | "else" | "and" | "or" | "not" | "in" | "is")
                || line.split(' ').any(|word| matches!(word, "if" | "else"))
                || ["trigger.", "param.", "condition."].iter().any(|prefix| line.contains(prefix)));
        if known || !plain || is_expression || NON_TEXT_ATTRIBUTES.contains(&name) {
            return None;
        }
        names::is_name(&value.to_ascii_lowercase()).then(|| {
            let text = format!("{value} {line}");
            match text.len() <= SUGGESTION_BYTES_MAX {
                true => {
                    format!("a string needs double quotes: write `{name} = \"{text}\"`")
                }
                false => "a string needs double quotes: add one at each end".to_owned(),
            }
        })
    }
}

/// Returns help for a unit `word` after a number in the attribute `name`.
fn unit_help(word: &str, name: &str) -> Option<String> {
    Some(match word.to_ascii_lowercase().as_str() {
        "percent" | "pct" if name == "weight" => {
            format!("remove `{word}`: a weight is relative to the sum of all weights")
        }
        "percent" | "pct" => "write a fraction as a decimal: 5 % is 0.05".to_owned(),
        "k" | "hundred" | "thousand" | "million" | "billion" | "dozen" => {
            "write the whole number in digits".to_owned()
        }
        "month" | "months" | "year" | "years" => {
            "the largest unit of a duration is the day: write for example \"30d\"".to_owned()
        }
        "if" | "else" | "then" | "do" | "and" | "or" | "not" | "in" | "is" | "to" => return None,
        _ if !names::is_name(&word.to_ascii_lowercase()) => return None,
        _ => format!("remove `{word}`: a number is written without its unit"),
    })
}

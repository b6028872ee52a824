//! A streaming lexer. Tokens are produced on demand and not stored.
//!
//! A malformed token is still emitted, with its error attached, so that the parser can continue. As in HCL,
//! names may contain dashes; otherwise `a-1` would mean something different to other HCL tools.

use super::foreign;
use crate::lang::Code;
use crate::lang::limits::{NAME_BYTES_MAX, STRING_BYTES_MAX};
use crate::scope::is_hidden;

/// Ignored at the start of a file. HCL permits only one.
pub(crate) const BYTE_ORDER_MARK: char = '\u{feff}';

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TokenKind {
    Name,
    Number,
    Text,
    Newline,
    End,
    /// Invalid input, which the parser reports and skips.
    Bad,
    /// Emitted only by [`Lexer::with_comments`].
    Comment,
    Assign,
    Equal,
    NotEqual,
    Less,
    LessEqual,
    Greater,
    GreaterEqual,
    And,
    Or,
    Not,
    Plus,
    Minus,
    Star,
    Slash,
    Percent,
    Question,
    Colon,
    Comma,
    Dot,
    Ellipsis,
    ParenOpen,
    ParenClose,
    BracketOpen,
    BracketClose,
    BraceOpen,
    BraceClose,
}

impl TokenKind {
    /// Whether a value can end with this token.
    pub(crate) fn ends_value(self) -> bool {
        use TokenKind::*;
        matches!(self, Name | Number | Text | Newline | ParenClose | BracketClose | BraceClose)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LexError {
    pub(crate) code: Code,
    pub(crate) start: u32,
    pub(crate) end: u32,
}

/// A token with its byte range and its first error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Token {
    pub(crate) kind: TokenKind,
    pub(crate) start: u32,
    pub(crate) end: u32,
    pub(crate) error: Option<LexError>,
}

/// A cursor into a text of at most [`crate::lang::limits::SOURCE_BYTES_MAX`] bytes, so offsets fit in 32 bits. Copy
/// it to look ahead.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lexer<'a> {
    text: &'a str,
    at: usize,
    /// Remaining byte budget for failed searches for a heredoc's terminator. Each one scans to the end of the
    /// text, and nothing else bounds their number while the parser skips tokens.
    heredoc_bytes: usize,
    /// Whether comments are emitted instead of skipped.
    comments: bool,
}

impl<'a> Lexer<'a> {
    pub(crate) fn new(text: &'a str) -> Lexer<'a> {
        // Some Windows editors write a byte order mark, and HCL tools skip it.
        let at = if text.starts_with(BYTE_ORDER_MARK) { BYTE_ORDER_MARK.len_utf8() } else { 0 };
        Lexer { text, at, heredoc_bytes: 2 * text.len(), comments: false }
    }

    /// Creates a lexer that emits [`TokenKind::Comment`] tokens.
    pub(crate) fn with_comments(text: &'a str) -> Lexer<'a> {
        Lexer { comments: true, ..Lexer::new(text) }
    }

    fn rest(&self) -> &'a str {
        self.text.get(self.at..).unwrap_or("")
    }

    fn peek(&self) -> Option<char> {
        self.rest().chars().next()
    }

    fn take_while(&mut self, keep: impl Fn(char) -> bool) {
        let rest = self.rest();
        self.at += rest.find(|c| !keep(c)).unwrap_or(rest.len());
    }

    /// Returns the next token, or [`TokenKind::End`] forever at the end. Total time is linear in the text.
    pub(crate) fn next(&mut self) -> Token {
        loop {
            self.take_while(|c| c == ' ' || c == '\t');
            let rest = self.rest();
            if rest.starts_with('#') || rest.starts_with("//") {
                let start = self.at;
                self.at += rest.find('\n').unwrap_or(rest.len());
                if let Some(error) = find_hidden(self.text, start, self.at) {
                    return self.token(TokenKind::Bad, start, Some(error));
                }
                if self.comments {
                    return self.token(TokenKind::Comment, start, None);
                }
            } else if rest.starts_with("/*") {
                let start = self.at;
                match rest.find("*/") {
                    Some(length) if length >= 2 => self.at += length + 2,
                    // `/*/` is not closed: look for the end past the opening.
                    _ => match rest.get(2..).and_then(|inner| inner.find("*/")) {
                        Some(length) => self.at += length + 4,
                        None => {
                            self.at = self.text.len();
                            let error = lex_error(Code::UnterminatedComment, start, start + 2);
                            return self.token(TokenKind::Bad, start, Some(error));
                        }
                    },
                }
                if let Some(error) = find_hidden(self.text, start, self.at) {
                    return self.token(TokenKind::Bad, start, Some(error));
                }
                if self.comments {
                    return self.token(TokenKind::Comment, start, None);
                }
            } else if let Some(length) = foreign::dash_comment(rest) {
                let start = self.at;
                let end = start + rest.find('\n').unwrap_or(rest.len());
                self.at = foreign::before_brace(self.text, start, end).unwrap_or(end);
                let error = lex_error(Code::UnknownCharacter, start, start + length);
                return self.token(TokenKind::Bad, start, Some(error));
            } else {
                return self.lex_token();
            }
        }
    }

    fn token(&self, kind: TokenKind, start: usize, error: Option<LexError>) -> Token {
        Token { kind, start: start as u32, end: self.at as u32, error }
    }

    fn lex_token(&mut self) -> Token {
        let start = self.at;
        let Some(first) = self.peek() else { return self.token(TokenKind::End, start, None) };
        let rest = self.rest();
        if first == '\n' || rest.starts_with("\r\n") {
            self.at += if first == '\n' { 1 } else { 2 };
            return self.token(TokenKind::Newline, start, None);
        }
        if let Some(kind) = single_char_token(first) {
            self.at += 1;
            return self.token(kind, start, None);
        }
        if let Some(length) = foreign::unopened_word(rest) {
            self.at += length;
            let error = lex_error(Code::UnterminatedString, start, self.at);
            return self.token(TokenKind::Text, start, Some(error));
        }
        if first == '_'
            || first.is_ascii_alphabetic()
            || (!first.is_ascii() && first.is_alphanumeric())
        {
            return self.name();
        }
        if first.is_ascii_digit() {
            return self.number();
        }
        if first == '"' {
            return self.string(false);
        }
        if let Some(length) = foreign::quoted_length(rest) {
            self.at += length;
            let error = lex_error(Code::UnknownCharacter, start, self.at);
            return self.token(TokenKind::Text, start, Some(error));
        }
        if let Some(length) = foreign::sigil_name(rest) {
            self.at += length;
            let error = lex_error(Code::UnknownCharacter, start, start + 1);
            return self.token(TokenKind::Name, start, Some(error));
        }
        if foreign::is_conflict_marker(rest)
            && (start == 0 || self.text.as_bytes()[start - 1] == b'\n')
        {
            return self.conflict();
        }
        if rest.starts_with("<<") {
            return self.heredoc();
        }
        if let Some((length, kind)) = foreign::operator(rest) {
            self.at += length;
            let error = lex_error(Code::UnknownCharacter, start, self.at);
            return self.token(kind, start, Some(error));
        }
        if let Some((length, kind)) = punctuation(rest) {
            self.at += length;
            return self.token(kind, start, None);
        }
        // A run of stray characters is one error. The first is always consumed, to make progress.
        self.at += first.len_utf8();
        self.take_while(|c| is_stray(c) && is_hidden(c) == is_hidden(first));
        let code = if is_hidden(first) { Code::HiddenCharacter } else { Code::UnknownCharacter };
        let error = lex_error(code, start, self.at);
        self.token(TokenKind::Bad, start, Some(error))
    }

    fn name(&mut self) -> Token {
        let start = self.at;
        self.take_while(|c| c == '_' || c == '-' || c.is_alphanumeric());
        let text = self.text.get(start..self.at).unwrap_or("");
        let code = if text.len() > NAME_BYTES_MAX {
            Some(Code::NameTooLong)
        } else if !text.is_ascii() {
            Some(Code::NonAsciiName)
        } else if text.contains('-') {
            Some(Code::DashInName)
        } else {
            None
        };
        self.token(TokenKind::Name, start, code.map(|code| lex_error(code, start, self.at)))
    }

    fn number(&mut self) -> Token {
        let start = self.at;
        self.take_while(|c| c == '_' || c == '.' || c.is_alphanumeric());
        let text = self.text.get(start..self.at).unwrap_or("");
        // A suffix such as `..9` or `.abs` is part of the malformed number.
        let code = number_error(text);
        self.token(TokenKind::Number, start, code.map(|code| lex_error(code, start, self.at)))
    }

    /// Lexes a string token again as free text, which may contain joiners and escape any character.
    pub(crate) fn relex_as_prose(&self, token: Token) -> Token {
        let mut lexer = Lexer { at: token.start as usize, ..*self };
        if lexer.peek() == Some('"') { lexer.string(true) } else { token }
    }

    fn string(&mut self, is_prose: bool) -> Token {
        let start = self.at;
        if let Some(length) = foreign::unclosed_word(self.rest()) {
            self.at += length;
            let error = lex_error(Code::UnterminatedString, start, self.at);
            return self.token(TokenKind::Text, start, Some(error));
        }
        self.at += 1;
        let mut first: Option<LexError> = None;
        loop {
            let here = self.at;
            let mut report = |code, from: usize, to: usize| {
                first.get_or_insert(lex_error(code, from, to));
            };
            match self.peek() {
                next @ (None | Some('\n' | '\r'))
                    if next != Some('\r') || self.rest().starts_with("\r\n") =>
                {
                    if foreign::is_doubled_quote(self.text, start, here) {
                        self.at = start + 1;
                        let error = lex_error(Code::UnterminatedString, start, self.at);
                        return self.token(TokenKind::Bad, start, Some(error));
                    }
                    // The missing quote takes precedence over other errors in the string.
                    self.at = foreign::before_brace(self.text, start, here).unwrap_or(here);
                    first = Some(lex_error(Code::UnterminatedString, start, self.at));
                    break;
                }
                Some('"') => {
                    self.at += 1;
                    if here - start - 1 > STRING_BYTES_MAX {
                        report(Code::NameTooLong, start, self.at);
                    }
                    break;
                }
                Some('\\') => {
                    self.at += escape_length(self.rest(), is_prose).unwrap_or_else(|| {
                        let next = self.rest().get(1..).and_then(|rest| rest.chars().next());
                        let length =
                            1 + next.filter(|c| *c != '\n' && *c != '\r').map_or(0, char::len_utf8);
                        report(Code::BadEscape, here, here + length);
                        // Seeded defect: advances two bytes regardless of the character's length.
                        if cfg!(cairn_planted = "lexer") { 2 } else { length }
                    });
                }
                Some('$' | '%') if matches!(self.rest().get(..3), Some("$${" | "%%{")) => {
                    self.at += 3;
                }
                Some('$' | '%') if self.rest().get(1..2) == Some("{") => {
                    self.at += template_length(self.rest());
                    report(Code::Template, here, self.at);
                }
                None => break,
                Some(c) => {
                    self.at += c.len_utf8();
                    if is_hidden(c) && !(is_prose && is_joiner(c)) {
                        report(Code::HiddenCharacter, here, self.at);
                    }
                }
            }
        }
        self.token(TokenKind::Text, start, first)
    }

    /// Consumes an unresolved merge conflict as one invalid token.
    fn conflict(&mut self) -> Token {
        let (start, rest) = (self.at, self.rest());
        let line = rest.find('\n').unwrap_or(rest.len());
        let closed = if self.heredoc_bytes > 0 { rest.find("\n>>>>>>>") } else { None };
        match closed.and_then(|at| rest.get(at + 1..).map(|end| (at, end))) {
            Some((at, end)) => self.at += at + 1 + end.find('\n').unwrap_or(end.len()),
            None => {
                self.heredoc_bytes = self.heredoc_bytes.saturating_sub(rest.len());
                self.at += line;
            }
        }
        let length = rest.get(..line).unwrap_or("").trim_end().len();
        self.token(
            TokenKind::Bad,
            start,
            Some(lex_error(Code::UnknownCharacter, start, start + length)),
        )
    }

    fn heredoc(&mut self) -> Token {
        let start = self.at;
        self.at += 2;
        if self.peek() == Some('-') {
            self.at += 1;
        }
        let tag_at = self.at;
        self.take_while(|c| c == '_' || c.is_ascii_alphanumeric());
        let tag = self.text.get(tag_at..self.at).unwrap_or("");
        let end = self.at;
        if !tag.is_empty() && self.heredoc_bytes > 0 {
            // Swallow the body, so that its lines are not reported one by one.
            let mut line_at = self.at;
            self.heredoc_bytes = self.heredoc_bytes.saturating_sub(self.rest().len());
            for line in self.rest().split_inclusive('\n') {
                line_at += line.len();
                if line.trim() == tag {
                    self.heredoc_bytes += self.rest().len();
                    self.at = line_at - (line.len() - line.trim_end().len());
                    break;
                }
            }
        }
        self.token(TokenKind::Text, start, Some(lex_error(Code::Heredoc, start, end)))
    }
}

fn lex_error(code: Code, start: usize, end: usize) -> LexError {
    LexError { code, start: start as u32, end: end as u32 }
}

/// Returns the token for a character that never starts a longer token.
fn single_char_token(first: char) -> Option<TokenKind> {
    use TokenKind::*;
    Some(match first {
        '+' => Plus,
        '%' => Percent,
        '?' => Question,
        ':' => Colon,
        ',' => Comma,
        '(' => ParenOpen,
        ')' => ParenClose,
        '[' => BracketOpen,
        ']' => BracketClose,
        '{' => BraceOpen,
        '}' => BraceClose,
        _ => return None,
    })
}

fn punctuation(rest: &str) -> Option<(usize, TokenKind)> {
    use TokenKind::*;
    let long: &[(&str, TokenKind)] = &[
        ("...", Ellipsis),
        ("==", Equal),
        ("!=", NotEqual),
        ("<=", LessEqual),
        (">=", GreaterEqual),
        ("&&", And),
        ("||", Or),
    ];
    if let Some((text, kind)) = long.iter().find(|(text, _)| rest.starts_with(text)) {
        return Some((text.len(), *kind));
    }
    let kind = match rest.as_bytes().first()? {
        b'=' => Assign,
        b'<' => Less,
        b'>' => Greater,
        b'!' => Not,
        b'-' => Minus,
        b'*' => Star,
        b'/' => Slash,
        b'.' => Dot,
        _ => return None,
    };
    Some((1, kind))
}

/// Whether `c` cannot start a token.
fn is_stray(c: char) -> bool {
    !(c == ' '
        || c == '\t'
        || c == '\n'
        || c == '"'
        || c == '_'
        || c.is_alphanumeric()
        || "#=<>!+-*/%?:,.()[]{}".contains(c))
}

/// Whether `c` is an invisible character that scripts and emoji need, and not a bidi override.
fn is_joiner(c: char) -> bool {
    matches!(c, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}'..='\u{2064}')
}

/// Finds the first forbidden invisible character in a comment.
fn find_hidden(text: &str, start: usize, end: usize) -> Option<LexError> {
    let comment = text.get(start..end).unwrap_or("");
    // Fast path: most comments are printable ASCII.
    let plain = |b: u8| b.is_ascii() && (b >= b' ' || b == b'\t') && b != 0x7f;
    if comment.bytes().all(plain) {
        return None;
    }
    let (at, c) = comment.char_indices().find(|(at, c)| {
        let line_end = || text.get(start + at + 1..).is_some_and(|rest| rest.starts_with('\n'));
        is_hidden(*c) && !is_joiner(*c) && *c != '\n' && !(*c == '\r' && line_end())
    })?;
    Some(lex_error(Code::HiddenCharacter, start + at, start + at + c.len_utf8()))
}

fn number_error(text: &str) -> Option<Code> {
    let (whole, decimals) = match text.split_once('.') {
        Some((whole, decimals)) => (whole, Some(decimals)),
        None => (text, None),
    };
    let digits = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
    if !digits(whole)
        || decimals.is_some_and(|part| !digits(part))
        || (whole.len() > 1 && whole.starts_with('0'))
    {
        return Some(Code::BadNumber);
    }
    if decimals.is_some_and(|part| part.len() > 6) {
        return Some(Code::TooManyDecimals);
    }
    super::literal::number(text).is_none().then_some(Code::NumberTooLarge)
}

/// Returns the length of the escape sequence at the start of `rest`, if it is valid.
fn escape_length(rest: &str, is_prose: bool) -> Option<usize> {
    let (digits, length) = match rest.as_bytes().get(1)? {
        b'"' | b'\\' | b'n' | b'r' | b't' => return Some(2),
        b'u' => (rest.get(2..6)?, 6),
        b'U' => (rest.get(2..10)?, 10),
        _ => return None,
    };
    let value = u32::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+'))?;
    char::from_u32(value).filter(|c| is_prose || !is_hidden(*c)).map(|_| length)
}

/// Returns the length of the template at the start of `rest`, up to its `}` or the end of the line.
fn template_length(rest: &str) -> usize {
    let mut depth = 0_u32;
    let mut quoted = false;
    for (at, c) in rest.char_indices() {
        match c {
            '\n' => return at,
            '"' if depth == 0 => return at,
            '"' => quoted = !quoted,
            '{' if !quoted => depth += 1,
            '}' if !quoted => {
                depth -= 1;
                if depth == 0 {
                    return at + 1;
                }
            }
            _ => {}
        }
    }
    rest.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kinds(text: &str) -> Vec<TokenKind> {
        let mut lexer = Lexer::new(text);
        let mut kinds = Vec::new();
        loop {
            let token = lexer.next();
            if token.kind == TokenKind::End {
                return kinds;
            }
            kinds.push(token.kind);
        }
    }

    fn errors(text: &str) -> Vec<Code> {
        let mut lexer = Lexer::new(text);
        let mut codes = Vec::new();
        loop {
            let token = lexer.next();
            codes.extend(token.error.map(|error| error.code));
            if token.kind == TokenKind::End {
                return codes;
            }
        }
    }

    #[test]
    fn tokens_of_a_line() {
        use TokenKind::*;
        assert_eq!(
            kinds("when = trigger.level >= 10 && !x # why\n/* a\nb */}"),
            [
                Name,
                Assign,
                Name,
                Dot,
                Name,
                GreaterEqual,
                Number,
                And,
                Not,
                Name,
                Newline,
                BraceClose
            ]
        );
    }

    #[test]
    fn malformed_tokens_carry_error_codes() {
        for (text, expected) in [
            ("1.5.2", Code::BadNumber),
            ("1e5", Code::BadNumber),
            ("007", Code::BadNumber),
            ("1.", Code::BadNumber),
            ("0.1234567", Code::TooManyDecimals),
            ("9223372036854775808", Code::NumberTooLarge),
            ("\"abc\n", Code::UnterminatedString),
            ("\"a\\q\"", Code::BadEscape),
            ("\"a ${x} b\"", Code::Template),
            ("\"a %{if x} b\"", Code::Template),
            ("<<EOT\nbody \"\nEOT\n", Code::Heredoc),
            ("/* no end", Code::UnterminatedComment),
            ("/*/", Code::UnterminatedComment),
            ("a-b", Code::DashInName),
            ("zo\u{301}ne", Code::UnknownCharacter),
            ("zоne", Code::NonAsciiName),
            ("@@@", Code::UnknownCharacter),
            ("²", Code::NonAsciiName),
            ("\u{202e}", Code::HiddenCharacter),
            ("# a\u{202e}b", Code::HiddenCharacter),
            ("\"a\u{200b}b\"", Code::HiddenCharacter),
            ("a\rb", Code::HiddenCharacter),
            ("# a\r", Code::HiddenCharacter),
        ] {
            assert_eq!(errors(text), [expected], "{text:?}");
        }
        for allowed in
            ["# 👩\u{200d}🚀 ❤\u{fe0f}", "// نمی\u{200c}خواهم", "/* คำ\u{200b}ถาม \u{200f}שלום */"]
        {
            assert_eq!(errors(allowed), [], "{allowed}");
        }
        for bidi in ['\u{202a}', '\u{202e}', '\u{2066}', '\u{2069}'] {
            assert_eq!(errors(&format!("# a{bidi}b")), [Code::HiddenCharacter]);
        }
        assert_eq!(errors("a\r\n# b\r\n/* c\r\n */ \"\\u0041\" 9223372036854775807"), []);
    }

    #[test]
    fn names_are_limited_to_128_bytes() {
        assert_eq!(errors(&"a".repeat(128)), []);
        assert_eq!(errors(&"a".repeat(129)), [Code::NameTooLong]);
    }
}

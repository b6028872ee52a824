//! Checks the syntax of JSON, YAML, TOML and XML files. The parsed form is only used for validation: a
//! version carries the original bytes.

#[cfg(test)]
mod tests;

use std::borrow::Cow;

use cairn_bundle::problem::Problem;
use encoding_rs::{DecoderResult, Encoding, UTF_8};

use crate::document::{Finding, Node, Position, Purpose, Tree, VALUES_MAX, json, toml, xml, yaml};
pub(crate) use crate::document::{Style, Token};

/// Maximum size of a YAML or TOML file that is checked. Their parsers need many times as much memory.
const PARSED_BYTES_MAX: usize = 16 << 20;

const UNCHECKED: &str = "or list it in `unchecked` to carry it as it is";

/// A format that is recognized by a file's extension.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Json,
    Yaml,
    Toml,
    Xml,
}

impl Format {
    pub fn of(path: &str) -> Option<Format> {
        match path.rsplit_once('.')?.1.to_ascii_lowercase().as_str() {
            "json" => Some(Format::Json),
            "yaml" | "yml" => Some(Format::Yaml),
            "toml" => Some(Format::Toml),
            "xml" => Some(Format::Xml),
            _ => None,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Format::Json => "JSON",
            Format::Yaml => "YAML",
            Format::Toml => "TOML",
            Format::Xml => "XML",
        }
    }
}

/// A decoded file, without its byte order mark.
pub struct Text<'a> {
    name: &'a str,
    format: Format,
    encoding: &'static Encoding,
    text: Cow<'a, str>,
    allows_comments: bool,
}

impl<'a> Text<'a> {
    /// Decodes by the byte order mark or the XML declaration, and otherwise as UTF-8.
    pub fn decode(name: &'a str, format: Format, bytes: &'a [u8]) -> Result<Self, Problem> {
        let mut file =
            Text { name, format, encoding: UTF_8, text: Cow::Borrowed(""), allows_comments: false };
        if matches!(format, Format::Yaml | Format::Toml) && bytes.len() > PARSED_BYTES_MAX {
            let (length, format) = (bytes.len(), format.name());
            let message = format!(
                "{length} bytes of {format} are too many to check, limit {PARSED_BYTES_MAX}"
            );
            return Err(Problem::error(name, message).help(format!("split the file, {UNCHECKED}")));
        }
        // The parsers buffer every token of an inline list, at about 300 bytes per item.
        let separators = || memchr::memchr3_iter(b',', b'[', b'{', bytes).count();
        if matches!(format, Format::Yaml | Format::Toml) && separators() > VALUES_MAX {
            let message =
                format!("more than {VALUES_MAX} commas and brackets are too many to check");
            return Err(Problem::error(name, message).help(format!("split the file, {UNCHECKED}")));
        }
        let (encoding, skipped) = match Encoding::for_bom(bytes) {
            Some(marked) => marked,
            None if format == Format::Xml => {
                (xml::encoding(bytes).map_err(|finding| file.invalid(finding))?, 0)
            }
            None => (UTF_8, 0),
        };
        let bytes = &bytes[skipped..];
        file.encoding = encoding;
        if let Some(text) = encoding.decode_without_bom_handling_and_without_replacement(bytes) {
            return Ok(Text { text, ..file });
        }
        let mut decoder = encoding.new_decoder_without_bom_handling();
        let mut valid = String::with_capacity(bytes.len().saturating_mul(3));
        let (result, _) = decoder.decode_to_string_without_replacement(bytes, &mut valid, true);
        debug_assert!(matches!(result, DecoderResult::Malformed(..)));
        let at = Position::START.past(&valid);
        let problem = file.error(at, format!("the text is not valid {}", encoding.name()));
        Err(problem.help(format!("save the file as UTF-8, {UNCHECKED}")))
    }

    /// Returns the first syntax error, and adds warnings to `warnings`.
    pub fn check(&self, warnings: &mut Vec<Problem>) -> Result<(), Problem> {
        if self.encoding != UTF_8 && matches!(self.format, Format::Json | Format::Toml) {
            let (format, encoding) = (self.format.name(), self.encoding.name());
            let message = format!("the file is {encoding}, but {format} must be UTF-8");
            let help = format!("save the file as UTF-8, {UNCHECKED}");
            warnings.push(Problem::warning(self.name, message).help(help));
        }
        let mut tree = Tree::new(Purpose::Check, usize::MAX);
        let result = self.read(&mut tree);
        for (at, text) in &tree.warnings {
            let (message, help) = split_advice(text);
            warnings.push(Problem::warning(self.name, message).at(at.line, at.column).help(help));
        }
        result
    }

    /// Sets whether JSON may have comments and trailing commas.
    #[must_use]
    pub fn with_comments(self, allows_comments: bool) -> Self {
        Text { allows_comments, ..self }
    }

    /// The file's documents; only YAML can have several, and XML has none.
    pub fn documents(&self) -> Result<Vec<Node>, Problem> {
        let mut tree = Tree::new(Purpose::Validate, VALUES_MAX);
        let result = self.read(&mut tree);
        if result.is_err() && tree.node_count > VALUES_MAX {
            let message = format!("more than {VALUES_MAX} values are too many to validate");
            let help = "split the file, or remove it from `schemas`";
            return Err(Problem::error(self.name, message).help(help));
        }
        result.map(|()| tree.documents)
    }

    /// Checks the syntax, and returns the file's tokens.
    pub(crate) fn tokens(&self) -> Result<Vec<Token>, Problem> {
        let mut tree = Tree::new(Purpose::Tokens, usize::MAX);
        self.read(&mut tree).map(|()| tree.tokens)
    }

    fn read(&self, tree: &mut Tree) -> Result<(), Problem> {
        let result = match self.format {
            Format::Json => json::parse(&self.text, self.allows_comments, tree),
            Format::Yaml => self.check_characters().and_then(|()| yaml::read(&self.text, tree)),
            Format::Toml => toml::read(&self.text, tree),
            Format::Xml => self.check_characters().and_then(|()| xml::read(&self.text, tree)),
        };
        result.map_err(|finding| self.invalid(finding))
    }

    pub fn error(&self, at: Position, message: impl Into<String>) -> Problem {
        Problem::error(self.name, message).at(at.line, at.column)
    }

    fn invalid(&self, (at, text): Finding) -> Problem {
        let text = text.replace(char::is_control, " ");
        let (reason, help) = split_advice(&text);
        self.error(at, format!("invalid {}: {reason:.300}", self.format.name()))
            .help(format!("{help:.300}, {UNCHECKED}"))
    }

    /// Rejects the control characters that YAML and XML forbid but their parsers accept.
    fn check_characters(&self) -> Result<(), Finding> {
        let is_forbidden = |c: char| match c {
            '\t' | '\n' | '\r' | '\u{85}' => false,
            c => c < ' ' || (c.is_control() && self.format == Format::Yaml),
        };
        match self.text.char_indices().find(|(_, c)| is_forbidden(*c)) {
            Some((at, c)) => {
                let at = Position::START.past(&self.text[..at]);
                Err((at, format!("control character U+{:04X}", u32::from(c))))
            }
            None => Ok(()),
        }
    }
}

fn split_advice(text: &str) -> (&str, &str) {
    text.rsplit_once("; ").unwrap_or((text, "correct the file"))
}

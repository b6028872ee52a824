//! Checks the syntax of JSON, YAML, TOML and XML files. The parsed form is only used for validation: a
//! version carries the original bytes.

mod json;
mod node;
#[cfg(test)]
mod tests;
mod token;
mod toml;
mod xml;
mod yaml;
mod yaml_indentation;

use std::borrow::Cow;
use std::rc::Rc;

use cairn_bundle::problem::{Problem, line_col};
use encoding_rs::{DecoderResult, Encoding, UTF_8};

pub use node::{At, Node};
pub(crate) use token::{Style, Token};

/// Maximum nesting depth of values, equal to serde_json's limit.
const DEPTH_MAX: usize = 128;
/// Maximum number of values in a schema-validated file, and of values that YAML aliases may add to any file.
const VALUES_MAX: usize = 1_000_000;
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
}

impl<'a> Text<'a> {
    /// Decodes by the byte order mark or the XML declaration, and otherwise as UTF-8.
    pub fn decode(name: &'a str, format: Format, bytes: &'a [u8]) -> Result<Self, Problem> {
        let mut file = Text { name, format, encoding: UTF_8, text: Cow::Borrowed("") };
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
            None if format == Format::Xml => (xml::encoding(&file, bytes)?, 0),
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
        let at = At::Byte(valid.len());
        file.text = Cow::Owned(valid);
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
        match self.format {
            Format::Json => json::check(self, warnings).map(drop),
            Format::Yaml => yaml::parse(self, false, None, warnings).map(drop),
            Format::Toml => toml::check(self),
            Format::Xml => xml::check(self, warnings),
        }
    }

    /// The file's documents; only YAML can have several, and XML has none.
    pub fn documents(&self) -> Result<Vec<Rc<Node>>, Problem> {
        match self.format {
            Format::Json => json::parse(self).map(|root| vec![root]),
            Format::Yaml => yaml::parse(self, true, None, &mut Vec::new()),
            Format::Toml => toml::parse(self).map(|root| vec![root]),
            Format::Xml => Ok(Vec::new()),
        }
    }

    /// Checks the syntax, and returns the file's tokens.
    pub(crate) fn tokens(&self) -> Result<Vec<Token>, Problem> {
        let mut tokens = Vec::new();
        match self.format {
            Format::Json => token::flatten(&self.text, &*json::parse(self)?, &mut tokens),
            Format::Yaml => drop(yaml::parse(self, false, Some(&mut tokens), &mut Vec::new())?),
            Format::Toml => token::flatten(&self.text, &*toml::parse(self)?, &mut tokens),
            Format::Xml => xml::tokenize(self, &mut tokens)?,
        }
        Ok(tokens)
    }

    pub fn error(&self, at: At, message: impl Into<String>) -> Problem {
        let (line, column) = match at {
            At::Line(line, column) => (line, column),
            At::Byte(offset) => line_col(&self.text, offset as u32),
        };
        Problem::error(self.name, message).at(line, column)
    }

    fn invalid(&self, at: At, reason: impl std::fmt::Display) -> Problem {
        self.invalid_with(at, reason, "correct the file")
    }

    fn invalid_with(&self, at: At, reason: impl std::fmt::Display, help: &str) -> Problem {
        let reason = reason.to_string().replace(char::is_control, " ");
        self.error(at, format!("invalid {}: {reason:.300}", self.format.name()))
            .help(format!("{help}, {UNCHECKED}"))
    }

    /// Rejects the control characters that YAML and XML forbid but their parsers accept.
    fn check_characters(&self) -> Result<(), Problem> {
        let is_forbidden = |c: char| match c {
            '\t' | '\n' | '\r' | '\u{85}' => false,
            c => c < ' ' || (c.is_control() && self.format == Format::Yaml),
        };
        match self.text.char_indices().find(|(_, c)| is_forbidden(*c)) {
            Some((at, c)) => {
                Err(self.invalid(At::Byte(at), format!("control character U+{:04X}", u32::from(c))))
            }
            None => Ok(()),
        }
    }

    fn too_many_values(&self) -> Problem {
        let message = format!("more than {VALUES_MAX} values are too many to validate");
        Problem::error(self.name, message).help("split the file, or remove it from `schemas`")
    }
}

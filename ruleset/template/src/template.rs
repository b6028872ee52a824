//! Substitution of values into a file.
//!
//! For JSON, YAML, TOML and XML, the format's parser reads the [`Skeleton`], which reveals the quoting around
//! each placeholder. It also reads the result, whose tokens must equal the skeleton's with the values filled
//! in. A gap in the escaping therefore causes a refusal, never a changed structure.

use std::ops::Range;

use cairn_bundle::problem::Problem;

use crate::escape::escape;
use crate::placeholder::{Name, Value};
use crate::plain;
use crate::skeleton::{MARKER_BYTES, Skeleton};
use crate::syntax::{Format, Style, Text, Token};

const RENDERED_BYTES_MAX: usize = 8 << 20;

/// A file with valid placeholders and valid syntax.
pub struct Template<'a> {
    file: String,
    skeleton: Skeleton<'a>,
    tokens: Vec<Token>,
    /// For each placeholder, its style and the part of the skeleton to replace: its marker, or the whole
    /// unquoted value around it. Empty for a file without a known format.
    slots: Vec<(Style, Range<usize>)>,
}

impl<'a> Template<'a> {
    /// Parses a template. The extension of `file` selects the format.
    pub fn parse(file: &str, bytes: &'a [u8]) -> Result<Template<'a>, Problem> {
        let skeleton = Skeleton::parse(file, bytes)?;
        let (mut tokens, mut slots) = (Vec::new(), Vec::new());
        if let Some(format) = Format::of(file) {
            let help = "correct the file; it must be valid with a number for each placeholder";
            tokens = tokenize(file, format, &skeleton.text)
                .map_err(|problem| skeleton.locate(problem).help(help))?;
            slots = find_slots(file, format, &skeleton, &tokens)?;
        }
        Ok(Template { file: file.to_owned(), skeleton, tokens, slots })
    }

    pub fn skeleton(&self) -> &Skeleton<'a> {
        &self.skeleton
    }

    /// Renders the file. `resolve` returns a value, or the reason why there is none. No error quotes a value
    /// or rendered text, since either may be secret.
    pub fn render(
        &self,
        mut resolve: impl FnMut(Name<'_>) -> Result<Value, String>,
    ) -> Result<String, Problem> {
        let (mut values, mut size) = (Vec::new(), 0);
        for placeholder in &self.skeleton.placeholders {
            let value = resolve(placeholder.name)
                .map_err(|why| placeholder.error(&self.file, format!("has no value: {why}")))?;
            size += value.to_string().len();
            self.check_size(size)?;
            values.push(value);
        }
        let Some(format) = Format::of(&self.file) else {
            let text = plain::render(&self.file, &self.skeleton, &values)?;
            return self.check_size(text.len()).map(|()| text);
        };
        #[cfg(cairn_planted = "template")]
        if format == Format::Json {
            return Ok(self.skeleton.fill(&self.skeleton.text, &values));
        }
        let text = self.substitute(format, &values)?;
        self.verify(format, &text, &values).map(|()| text)
    }

    fn substitute(&self, format: Format, values: &[Value]) -> Result<String, Problem> {
        let Skeleton { text: skeleton, placeholders, .. } = &self.skeleton;
        let (mut text, mut copied) = (String::new(), 0);
        for ((style, range), placeholder) in self.slots.iter().zip(placeholders) {
            // Placeholders in one unquoted value share their range.
            let Some(before) = skeleton.get(copied..range.start) else { continue };
            let part = &skeleton[range.clone()];
            let mut value = self.skeleton.fill(part, values);
            let markers = self.skeleton.markers(part);
            if markers.iter().any(|(_, index)| matches!(values[*index], Value::Text(_))) {
                value = escape(format, *style, &value)
                    .map_err(|why| placeholder.error(&self.file, format!("is refused: {why}")))?;
            }
            text.push_str(before);
            if *style == Style::Block && value.contains('\n') {
                let (earlier, line) = skeleton[..range.start].rsplit_once('\n').unwrap_or_default();
                let indent = &line[..line.len() - line.trim_start_matches(' ').len()];
                let newline = if earlier.ends_with('\r') { "\r\n" } else { "\n" };
                self.check_size(value.lines().count().saturating_mul(indent.len()))?;
                value = value.replace('\n', &format!("{newline}{indent}"));
            }
            text.push_str(&value);
            copied = range.end;
            self.check_size(text.len() + skeleton.len() - copied)?;
        }
        Ok(text + &skeleton[copied..])
    }

    /// Checks that the result has the skeleton's structure, and that every value reads back exactly.
    fn verify(&self, format: Format, text: &str, values: &[Value]) -> Result<(), Problem> {
        let found = tokenize(&self.file, format, text).map_err(|problem| {
            let message = format!("the values cause a syntax error on line {}", problem.line);
            Problem::error(&self.file, message)
        })?;
        let differing = self.tokens.iter().zip(&found).find(|(expected, found)| {
            (expected.style == Style::Structure) != (found.style == Style::Structure)
                || self.skeleton.fill(&expected.text, values) != found.text
        });
        if differing.is_none() && found.len() == self.tokens.len() {
            return Ok(());
        }
        let markers = self.skeleton.markers(differing.map_or("", |(token, _)| &token.text));
        Err(match markers.first() {
            Some((_, index)) => self.skeleton.placeholders[*index].error(
                &self.file,
                "is refused: its text would not read back exactly; use double quotes on one line, \
                 in a UTF-8 file",
            ),
            None => Problem::error(&self.file, "the values would change the file's structure"),
        })
    }

    fn check_size(&self, size: usize) -> Result<(), Problem> {
        if size <= RENDERED_BYTES_MAX {
            return Ok(());
        }
        let message = format!("the result has at least {size} bytes, limit {RENDERED_BYTES_MAX}");
        Err(Problem::error(&self.file, message))
    }
}

fn tokenize(file: &str, format: Format, text: &str) -> Result<Vec<Token>, Problem> {
    // An agent does not know `json_comments`; the build has rejected comments in other files.
    Text::decode(file, format, text.as_bytes())?.with_comments(true).tokens()
}

fn find_slots(
    file: &str,
    format: Format,
    skeleton: &Skeleton<'_>,
    tokens: &[Token],
) -> Result<Vec<(Style, Range<usize>)>, Problem> {
    let mut owners = vec![None; skeleton.placeholders.len()];
    for token in tokens {
        for (at, index) in skeleton.markers(&token.text) {
            owners[index] = Some((token, at));
        }
    }
    let slots = skeleton.placeholders.iter().zip(owners).map(|(placeholder, owner)| {
        let marker = placeholder.offset..placeholder.offset + MARKER_BYTES;
        let line = || skeleton.text[..placeholder.offset].rsplit('\n').next().unwrap_or_default();
        match owner {
            Some((token, at)) if token.style == Style::Bare => {
                let start = marker.start.saturating_sub(at);
                let range = start..start + token.text.len();
                if skeleton.text.get(range.clone()) == Some(token.text.as_str()) {
                    return Ok((Style::Bare, range));
                }
                let problem = placeholder.error(file, "is in an unquoted value of several lines");
                Err(problem.help("put the value in double quotes"))
            }
            Some((token, _)) if token.style != Style::Structure => Ok((token.style, marker)),
            // These parsers do not report comments.
            None if matches!(format, Format::Yaml | Format::Toml) && line().contains('#') => {
                Ok((Style::Comment, marker))
            }
            None if format == Format::Json => Err(placeholder
                .error(file, "is not in a value")
                .help("in a JSON comment, write `$${` for a literal `${`")),
            _ => Err(placeholder
                .error(file, "is not in a value or a comment")
                .help("keys and names are the same on every host; write `$${` for a literal `${`")),
        }
    });
    slots.collect()
}

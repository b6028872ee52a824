//! A template's text with a sample value, called a marker, in place of each placeholder.
//!
//! A marker is a number, because every format accepts one both inside and outside quotes. It consists of a
//! prefix that the file does not contain, and the placeholder's index.

use cairn_bundle::problem::{Problem, line_col};

use crate::placeholder::{Name, Placeholder};

const TEMPLATE_BYTES_MAX: usize = 4 << 20;
const PLACEHOLDER_BYTES_MAX: usize = 256;
const INDEX_DIGITS: usize = 4;
const PLACEHOLDERS_MAX: usize = 10_usize.pow(INDEX_DIGITS as u32);
/// Only the first digit is a 9, so adjacent digits cannot produce an earlier match.
const PREFIXES: [&str; 4] = ["97318245", "96427153", "98153726", "95862314"];
pub(crate) const MARKER_BYTES: usize = PREFIXES[0].len() + INDEX_DIGITS;

const PLACEHOLDER_HELP: &str = "write `${node.name}`, `${node.id}`, `${node.zone}`, \
    `${node.shard}`, `${instance.name}`, `${var.NAME}`, `${param.NAME}` or `${secret.NAME}`, or \
    `$${` for a literal `${`";

/// A template with sample values, for parsers and schemas.
pub struct Skeleton<'a> {
    pub text: String,
    pub placeholders: Vec<Placeholder<'a>>,
    source: &'a str,
    prefix: &'static str,
    /// The end of each replacement, in `text` and in `source`.
    ends: Vec<(usize, usize)>,
}

impl<'a> Skeleton<'a> {
    pub(crate) fn parse(file: &str, bytes: &'a [u8]) -> Result<Skeleton<'a>, Problem> {
        let source = decode(file, bytes)?;
        let Some(prefix) = PREFIXES.into_iter().find(|prefix| !source.contains(prefix)) else {
            let message = format!("a template cannot contain all of {}", PREFIXES.join(", "));
            return Err(Problem::error(file, message).help("put one of them in a parameter"));
        };
        let (mut text, mut placeholders, mut ends) = (String::new(), Vec::new(), Vec::new());
        let (mut copied, mut counted, mut line, mut column) = (0, 0, 1, 1);
        for (start, _) in source.match_indices("${") {
            text.push_str(&source[copied..start]);
            if source[..start].ends_with('$') {
                copied = start + 1;
                ends.push((text.len(), copied));
                continue;
            }
            (line, column) = match line_col(&source[counted..], (start - counted) as u32) {
                (1, columns) => (line, column + columns - 1),
                (lines, column) => (line + lines - 1, column),
            };
            let error = |message: String| Problem::error(file, message).at(line, column);
            let (written, name) =
                split(&source[start..]).map_err(|message| error(message).help(PLACEHOLDER_HELP))?;
            let index = placeholders.len();
            if index == PLACEHOLDERS_MAX {
                let message = format!("more than {PLACEHOLDERS_MAX} placeholders");
                return Err(error(message).help("split the file"));
            }
            let offset = text.len();
            placeholders.push(Placeholder { name, text: written, line, column, offset });
            text.push_str(&format!("{prefix}{index:0INDEX_DIGITS$}"));
            (counted, copied) = (start, start + written.len());
            ends.push((text.len(), copied));
        }
        text.push_str(&source[copied..]);
        Ok(Skeleton { text, placeholders, source, prefix, ends })
    }

    /// Returns the offset and the placeholder's index of each marker in `text`.
    pub fn markers(&self, text: &str) -> Vec<(usize, usize)> {
        let (mut markers, mut end) = (Vec::new(), 0);
        for (at, prefix) in text.match_indices(self.prefix) {
            let digits = text.get(at + prefix.len()..at + MARKER_BYTES).filter(|_| at >= end);
            let index = digits.and_then(|digits| digits.parse::<usize>().ok());
            if let Some(index) = index.filter(|index| *index < self.placeholders.len()) {
                markers.push((at, index));
                end = at + MARKER_BYTES;
            }
        }
        markers
    }

    /// Replaces the markers in `text`. `values` has one item for each placeholder.
    pub(crate) fn fill(&self, text: &str, values: &[impl ToString]) -> String {
        let (mut filled, mut copied) = (String::new(), 0);
        for (at, index) in self.markers(text) {
            filled.push_str(&text[copied..at]);
            filled.push_str(&values[index].to_string());
            copied = at + MARKER_BYTES;
        }
        filled + &text[copied..]
    }

    /// Converts a problem in the skeleton to one in the template's source.
    pub fn locate(&self, mut problem: Problem) -> Problem {
        let written: Vec<&str> = self.placeholders.iter().map(|one| one.text).collect();
        problem.message = self.fill(&problem.message, &written);
        if problem.line == 0 || problem.column == 0 {
            return problem;
        }
        let lines = self.text.split_inclusive('\n').take(problem.line as usize - 1);
        let start: usize = lines.map(str::len).sum();
        let mut rest = cairn_bundle::bom::without_bom(&self.text[start..]).chars();
        rest.by_ref().take(problem.column as usize - 1).for_each(drop);
        let at = self.text.len() - rest.as_str().len();
        let (end, source_end) = self.ends.iter().rfind(|ends| ends.0 <= at).unwrap_or(&(0, 0));
        let (line, column) = line_col(self.source, (source_end + at - end) as u32);
        problem.at(line, column)
    }
}

fn decode<'a>(file: &str, bytes: &'a [u8]) -> Result<&'a str, Problem> {
    if bytes.len() > TEMPLATE_BYTES_MAX {
        let message = format!("the template has {} bytes, limit {TEMPLATE_BYTES_MAX}", bytes.len());
        return Err(Problem::error(file, message).help("split it, or remove it from `templates`"));
    }
    let valid = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    // UTF-16 without a byte order mark can be valid UTF-8.
    let length = valid.find('\0').unwrap_or(valid.len());
    if length == bytes.len() {
        return Ok(valid);
    }
    let (line, column) = line_col(valid, length as u32);
    let problem = Problem::error(file, "the template is not UTF-8 text").at(line, column);
    Err(problem.help("save it as UTF-8, or remove it from `templates`"))
}

/// Returns the placeholder at the start of `text`.
fn split(text: &str) -> Result<(&str, Name<'_>), String> {
    let mut line = text.bytes().take(PLACEHOLDER_BYTES_MAX).take_while(|byte| *byte >= b' ');
    let end = line.position(|byte| byte == b'}').ok_or("`${` has no closing `}`")?;
    let written = &text[..=end];
    let name = Name::parse(&text[2..end]).ok_or(format!("unknown placeholder `{written}`"))?;
    Ok((written, name))
}

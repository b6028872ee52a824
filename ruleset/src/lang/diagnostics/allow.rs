//! `# allow C1107` comments, which accept a line that has a meaning but is almost always a mistake.
//!
//! As comments, they change no digest, and every release accepts them.

use std::ops::Range;

use crate::lang::Code;

/// The byte range of each line with such a comment, in order, and its codes.
#[derive(Default)]
pub(crate) struct Allowed(Vec<(Range<usize>, Vec<Code>)>);

impl Allowed {
    /// Reads the comments of a file. A reason may follow the codes.
    pub(crate) fn read(text: &str) -> Allowed {
        let (mut lines, mut start) = (Vec::new(), 0);
        for line in text.split_inclusive('\n') {
            let after = line.match_indices("allow C").find_map(|(at, _)| {
                let before = line[..at].trim_end();
                (before.ends_with('#') || before.ends_with("//")).then(|| &line[at..])
            });
            if let Some(after) = after {
                let words = after.split(|c: char| !c.is_ascii_alphanumeric());
                let words = words.filter(|word| !word.is_empty()).skip(1);
                let mut codes = Vec::from_iter(words.map_while(|word| Code::parse(word).ok()));
                codes.sort();
                lines.push((start..start + line.len(), codes));
            }
            start += line.len();
        }
        Allowed(lines)
    }

    /// Whether the line that contains the byte `at` allows `code`.
    pub(crate) fn contains(&self, code: Code, at: u32) -> bool {
        let at = at as usize;
        let line = self.0.get(self.0.partition_point(|(line, _)| line.end <= at));
        line.is_some_and(|(line, codes)| line.contains(&at) && codes.binary_search(&code).is_ok())
    }
}

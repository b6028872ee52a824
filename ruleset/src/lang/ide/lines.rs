//! Conversion between byte offsets and editor positions (line and column).

/// The unit in which an editor counts columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// Bytes.
    Utf8,
    /// UTF-16 code units, the LSP default.
    Utf16,
    /// Characters.
    Utf32,
}

impl Encoding {
    fn width(self, c: char) -> u32 {
        match self {
            Encoding::Utf8 => c.len_utf8() as u32,
            Encoding::Utf16 => c.len_utf16() as u32,
            Encoding::Utf32 => 1,
        }
    }
}

/// The start offsets of a text's lines. As in LSP, a line ends at `\n`, `\r\n` or a lone `\r`. Each query
/// takes the text, so that the caller can edit it; call [`LineStarts::replaced`] after each edit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LineStarts(Vec<u32>);

impl LineStarts {
    /// Finds the lines. Linear in the text.
    pub fn new(text: &str) -> LineStarts {
        let mut starts = vec![0];
        starts.extend((1..=text.len()).filter(|at| starts_line(text, *at)).map(|at| at as u32));
        LineStarts(starts)
    }

    /// Updates the offsets after bytes `start..end` were replaced by `new_bytes` bytes. `text` is the edited
    /// text. Only the new bytes are scanned; later offsets are shifted.
    pub fn replaced(&mut self, text: &str, start: usize, end: usize, new_bytes: usize) {
        // Whether a line starts at an offset depends on the bytes on both sides of it.
        let from = self.0.partition_point(|at| (*at as usize) < start.max(1));
        let to = self.0.partition_point(|at| *at as usize <= end).max(from);
        let new_end = start + new_bytes;
        for at in self.0.iter_mut().skip(to) {
            *at = (*at as usize - end + new_end) as u32;
        }
        let inserted = (start.max(1)..=new_end).filter(|at| starts_line(text, *at));
        self.0.splice(from..to, inserted.map(|at| at as u32));
    }

    /// Returns the length of a line in bytes, including its terminator.
    pub fn line_bytes(&self, text: &str, line: u32) -> usize {
        self.line(text, line).map_or(0, |(_, content)| content.len())
    }

    fn line<'t>(&self, text: &'t str, line: u32) -> Option<(u32, &'t str)> {
        let start = *self.0.get(line as usize)?;
        let next = self.0.get(line as usize + 1).map_or(text.len(), |end| *end as usize);
        Some((start, text.get(start as usize..next).unwrap_or("")))
    }

    /// As [`Lines::position`].
    pub fn position(&self, text: &str, offset: u32, encoding: Encoding) -> (u32, u32) {
        let offset = floor_boundary(text, offset as usize);
        let line = self.0.partition_point(|start| *start as usize <= offset).max(1) - 1;
        let start = self.0.get(line).map_or(0, |start| *start as usize);
        let before = text.get(start..offset).unwrap_or("");
        let column = before.chars().map(|c| encoding.width(c)).sum();
        (line as u32, column)
    }

    /// As [`Lines::offset`].
    pub fn offset(&self, text: &str, line: u32, column: u32, encoding: Encoding) -> u32 {
        let Some((start, content)) = self.line(text, line) else { return text.len() as u32 };
        let content = content.trim_end_matches(['\n', '\r']);
        let mut seen = 0;
        for (at, c) in content.char_indices() {
            seen += encoding.width(c);
            if seen > column {
                return start + at as u32;
            }
        }
        start + content.len() as u32
    }
}

/// Whether a line starts at `at`, which must be positive.
fn starts_line(text: &str, at: usize) -> bool {
    let bytes = text.as_bytes();
    match bytes.get(at - 1) {
        Some(b'\n') => true,
        Some(b'\r') => bytes.get(at) != Some(&b'\n'),
        _ => false,
    }
}

/// A text with the starts of its lines.
#[derive(Clone, Debug)]
pub struct Lines<'a> {
    text: &'a str,
    starts: LineStarts,
}

impl<'a> Lines<'a> {
    /// Finds the lines. Linear in the text.
    pub fn new(text: &'a str) -> Lines<'a> {
        Lines { text, starts: LineStarts::new(text) }
    }

    /// Returns the 0-based line and column. An offset past the end or inside a character is rounded down.
    pub fn position(&self, offset: u32, encoding: Encoding) -> (u32, u32) {
        self.starts.position(self.text, offset, encoding)
    }

    /// Returns the byte offset of a position, clamped to the end of its line and of the text.
    pub fn offset(&self, line: u32, column: u32, encoding: Encoding) -> u32 {
        self.starts.offset(self.text, line, column, encoding)
    }
}

/// Returns the nearest character boundary at or before `at`.
pub(super) fn floor_boundary(text: &str, at: usize) -> usize {
    let mut at = at.min(text.len());
    while !text.is_char_boundary(at) {
        at -= 1;
    }
    at
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ALL: [Encoding; 3] = [Encoding::Utf8, Encoding::Utf16, Encoding::Utf32];

    #[test]
    fn columns_count_in_the_negotiated_unit() {
        let lines = Lines::new("é𝄞x\r\nb\rc\nd");
        let end = "é𝄞".len() as u32;
        assert_eq!(ALL.map(|encoding| lines.position(end, encoding)), [(0, 6), (0, 3), (0, 2)]);
        assert_eq!(lines.offset(0, 3, Encoding::Utf16), end);
        // In the middle of a surrogate pair: the character's start.
        assert_eq!(lines.offset(0, 2, Encoding::Utf16), "é".len() as u32);
        assert_eq!([1, 2, 3].map(|line| lines.offset(line, 0, Encoding::Utf16)), [9, 11, 13]);
        assert_eq!(lines.offset(0, 99, Encoding::Utf8), end + 1);
        assert_eq!(lines.offset(9, 0, Encoding::Utf8), 14);
        assert_eq!(lines.position(99, Encoding::Utf8), (3, 1));
    }

    proptest! {
        #[test]
        fn positions_round_trip(text in "[ab\né𝄞\r]{0,40}", at in 0_usize..200) {
            let lines = Lines::new(&text);
            let at = floor_boundary(&text, at);
            // An offset inside `\r\n` maps to the end of the line.
            prop_assume!(!(at > 0 && text[..at].ends_with('\r') && text[at..].starts_with('\n')));
            for encoding in ALL {
                let (line, column) = lines.position(at as u32, encoding);
                prop_assert_eq!(lines.offset(line, column, encoding), at as u32);
            }
        }

        #[test]
        fn starts_follow_edits(
            mut text in "[ab\né𝄞\r]{0,40}",
            edits in prop::collection::vec((0_usize..200, 0_usize..20, "[a\né\r]{0,5}"), 1..8),
        ) {
            let mut starts = LineStarts::new(&text);
            for (at, length, inserted) in edits {
                let start = floor_boundary(&text, at);
                let end = floor_boundary(&text, start + length);
                text.replace_range(start..end, &inserted);
                starts.replaced(&text, start, end, inserted.len());
                prop_assert_eq!(&starts, &LineStarts::new(&text), "{:?}", text);
            }
        }

        #[test]
        fn any_position_maps_to_a_char_boundary(text in ".{0,40}", line in 0_u32..9, column: u32, at: u32) {
            let lines = Lines::new(&text);
            for encoding in ALL {
                let offset = lines.offset(line, column, encoding);
                prop_assert!(text.is_char_boundary(offset as usize));
                lines.position(at, encoding);
            }
        }
    }
}

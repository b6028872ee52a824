//! Generated source text: indentation, and the embedding of user-written strings.

/// The text indented by its brackets: a line that begins with a closing one ends a block, a line that ends with an
/// opening one begins one. So templates may be indented as suits the place where they stand.
pub(super) fn indented(text: &str, indent: &str) -> String {
    let (mut out, mut depth) = (String::new(), 0_usize);
    for line in text.lines().map(|line| line.trim_start_matches(' ')) {
        depth = depth.saturating_sub(usize::from(line.starts_with(['}', ')', ']'])));
        if !line.is_empty() {
            out += &indent.repeat(depth);
        }
        out += line;
        out.push('\n');
        depth += usize::from(line.ends_with(['{', '(', '[']));
    }
    out
}

/// The lines of each item, every one behind a line break: a template puts them at the end of the line before.
pub(super) fn each<T>(
    items: impl IntoIterator<Item = T>,
    mut lines: impl FnMut(T) -> String,
) -> String {
    items.into_iter().map(|item| format!("\n{}", lines(item))).collect()
}

/// The same for lines that are not always there.
pub(super) fn only(wanted: bool, lines: &str) -> String {
    each(wanted.then_some(lines), str::to_owned)
}

/// Names as the elements of a list of strings.
pub(super) fn strings(names: &[String]) -> String {
    each(names, |name| format!("{},", quoted(name)))
}

/// Text as one line of a comment: nothing in it ends the comment.
pub(super) fn comment(text: &str) -> String {
    // U+2028 and U+2029 end a line in C# and TypeScript.
    let ends = |c: char| c.is_control() || matches!(c, '\\' | '\u{2028}' | '\u{2029}');
    let plain = |c: char| if ends(c) { ' ' } else { c };
    text.chars()
        .map(plain)
        .collect::<String>()
        .replace("*/", "* /")
        .replace("<", "(")
        .replace(">", ")")
        .replace('&', "and")
}

/// A string literal that all languages read alike.
pub(super) fn quoted(text: &str) -> String {
    let mut literal = String::from("\"");
    for c in text.chars() {
        match c {
            '"' | '\\' => literal.extend(['\\', c]),
            '\n' => literal.push_str("\\n"),
            '\r' => literal.push_str("\\r"),
            '\t' => literal.push_str("\\t"),
            c if c.is_control() => literal.push(' '),
            c => literal.push(c),
        }
    }
    literal.push('"');
    literal
}

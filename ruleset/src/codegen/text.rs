//! Generated source text: indentation, and the embedding of user-written strings.

/// Reindents text by its brackets, so that a template's own indentation does not matter. A line that ends
/// with an opening bracket opens a block, and a line that starts with a closing bracket closes it.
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

/// Renders each item, preceded by a newline. Templates put the result at the end of the previous line.
pub(super) fn each<T>(
    items: impl IntoIterator<Item = T>,
    mut lines: impl FnMut(T) -> String,
) -> String {
    items.into_iter().map(|item| format!("\n{}", lines(item))).collect()
}

/// Returns `lines` preceded by a newline if `condition` holds, and an empty string otherwise.
pub(super) fn only_if(condition: bool, lines: &str) -> String {
    each(condition.then_some(lines), str::to_owned)
}

pub(super) fn string_list(names: &[String]) -> String {
    each(names, |name| format!("{},", quoted(name)))
}

/// Sanitizes text for a single comment line, so that it cannot end the comment.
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

/// Returns a string literal that means the same in every target language.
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

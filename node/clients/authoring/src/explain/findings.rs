//! The pages of the fleet's finding codes, from the manual's tables.

use cairn_types::health::Code;

const MANUAL: &str = include_str!("../../../../../docs/troubleshooting.md");

/// Returns a finding's cause, and its page in Markdown.
pub(super) fn page(code: Code) -> Option<(String, String)> {
    let start = format!("| `{}` | ", code.name());
    let row = MANUAL.lines().find_map(|line| line.strip_prefix(&start)?.strip_suffix(" |"))?;
    let (cause, action) = row.split_once(" | ")?;
    let (name, severity, cause) = (code.name(), code.severity().name(), without_links(cause));
    let page = format!(
        "# {name} ({severity})\n\nCause: {cause}.\n\nAction: {}.\n\nThe manual has more, in docs/troubleshooting.md.\n",
        without_links(action)
    );
    Some((cause, page))
}

fn without_links(mut text: &str) -> String {
    let mut plain = String::new();
    while let Some((before, target)) = text.split_once("](") {
        plain.extend(before.rsplitn(2, '[').collect::<Vec<_>>().into_iter().rev());
        text = target.split_once(')').map_or("", |(_, rest)| rest);
    }
    plain + text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_finding_has_a_page_without_links() {
        for code in Code::ALL {
            assert!(page(*code).is_some_and(|(_, page)| !page.contains("](")), "{code:?}");
        }
        assert_eq!(without_links("a [b](c.md#d) e [f](g)."), "a b e f.");
    }
}

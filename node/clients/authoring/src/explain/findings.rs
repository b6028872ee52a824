//! The pages of the fleet's finding codes and alerts, from the manual's tables.

use cairn_types::health::Code;

const MANUAL: &str = include_str!("../../../../../docs/troubleshooting.md");

const ALERTS: &str = include_str!("../../../../../docs/monitoring-reference.md");

/// Returns the name of each alert, with its severity, condition and action.
pub(super) fn alerts() -> impl Iterator<Item = (&'static str, [&'static str; 3])> {
    ALERTS.lines().filter_map(|line| {
        let (name, rest) = line.strip_circumfix("| `", " |")?.split_once("` | ")?;
        let cells = Vec::from_iter(rest.split(" | ")).try_into().ok()?;
        name.starts_with("Cairn").then_some((name, cells))
    })
}

/// Returns an alert's condition, and its page in Markdown.
pub(super) fn alert_page(name: &str) -> Option<(String, String)> {
    let (name, [severity, condition, action]) =
        alerts().find(|one| one.0.eq_ignore_ascii_case(name))?;
    let (condition, action) = (without_links(condition), without_links(action));
    let page = format!(
        "# {name} ({severity})\n\nCondition: {condition}.\n\nAction: {action}.\n\nThe manual has more, in docs/monitoring-reference.md.\n"
    );
    Some((condition, page))
}

/// Returns a finding's cause, and its page in Markdown.
pub(super) fn page(code: Code) -> Option<(String, String)> {
    let start = format!("| `{}` | ", code.name());
    let row = MANUAL.lines().find_map(|line| line.strip_circumfix(&start, " |"))?;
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
    fn every_alert_has_a_page() {
        let rules = include_str!("../../../../../helm/cairn/monitoring/alerts.yaml");
        let names =
            Vec::from_iter(rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")));
        assert_eq!(Vec::from_iter(alerts().map(|(name, _)| name)), names);
        assert!(alert_page("cairndiskfull").unwrap().1.starts_with("# CairnDiskFull (critical)"));
    }

    #[test]
    fn every_finding_has_a_page_without_links() {
        for code in Code::ALL {
            assert!(page(*code).is_some_and(|(_, page)| !page.contains("](")), "{code:?}");
        }
        assert_eq!(without_links("a [b](c.md#d) e [f](g)."), "a b e f.");
    }
}

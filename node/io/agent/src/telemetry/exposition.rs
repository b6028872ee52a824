//! The Prometheus text format, which `prometheus-client` does not implement.

/// Converts OpenMetrics text to the Prometheus text format 0.0.4.
///
/// For counters, gauges and histograms the samples are the same, and `# EOF` is an ordinary comment. Only the
/// `HELP` and `TYPE` lines of a counter differ: they name the sample, including its `_total`.
pub fn prometheus_text(openmetrics: &str) -> String {
    let mut text = String::with_capacity(openmetrics.len());
    let mut lines = openmetrics.lines().peekable();
    while let Some(line) = lines.next() {
        let help = line.strip_prefix("# HELP ").and_then(|rest| rest.split_once(' '));
        let is_counter = |next: &&str| next.starts_with("# TYPE ") && next.ends_with(" counter");
        match help {
            Some((name, help)) if lines.next_if(is_counter).is_some() => {
                text += &format!("# HELP {name}_total {help}\n# TYPE {name}_total counter");
            }
            _ => text += line,
        }
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_metadata_of_counters_is_renamed() {
        let gauge = "# HELP b Bytes.\n# TYPE b gauge\nb 2\n# EOF\n";
        let text =
            prometheus_text(&format!("# HELP a Sent.\n# TYPE a counter\na_total 1\n{gauge}"));
        assert_eq!(
            text,
            format!("# HELP a_total Sent.\n# TYPE a_total counter\na_total 1\n{gauge}")
        );
    }
}

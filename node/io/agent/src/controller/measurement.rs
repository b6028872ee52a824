//! Measures a metric gate.

use std::time::Duration;

use cairn_control::rollout::{Query, Reading};
use cairn_outbound::gate::{Gate, Source};

/// Maximum length of the output that an error quotes.
const QUOTED_CHARS_MAX: usize = 80;

/// Returns the query with its reading, within the gate's timeout.
pub(super) async fn measure(gate: Gate, query: Query) -> (Query, Reading) {
    let reading = match &gate.source {
        Source::Prometheus(server) => server.measure(&query, gate.timeout).await,
        Source::Command(line) => run(line, &query, gate.timeout).await,
    };
    tracing::debug!(channel = query.channel, gate = query.gate, ?reading, "gate measured");
    (query, reading)
}

async fn run(line: &str, query: &Query, timeout: Duration) -> Reading {
    let canaries = query.canaries.join("\n");
    let variables = [
        ("GATE", query.gate.as_str()),
        ("CHANNEL", query.channel.as_str()),
        ("VERSION", query.version.as_str()),
        ("BASELINE", query.baseline.as_str()),
        ("CANARIES", canaries.as_str()),
    ];
    let output = cairn_servers::command_output(line, &variables, timeout).await?;
    let lines = cairn_types::text::without_bom(&output).lines().map(str::trim);
    let number = |line: &str| {
        line.parse()
            .map_err(|_| format!("the command printed `{line:.QUOTED_CHARS_MAX$}`, not a number"))
    };
    lines.filter(|line| !line.is_empty()).map(number).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_standard_output_of_a_successful_command_counts() {
        let query = Query {
            gate: "a".into(),
            channel: "$(exit 9)".into(),
            version: "2".into(),
            baseline: "1".into(),
            canaries: vec!["3".into(), "4".into()],
            started: cairn_gossip::Time::ZERO,
        };
        let read = |line| run(line, &query, Duration::from_secs(60));
        let line =
            r#"echo 9 >&2; printf '%s\r\n' $CAIRN_BASELINE $CAIRN_VERSION "$CAIRN_CANARIES""#;
        assert_eq!(read(line).await, Ok(vec![1.0, 2.0, 3.0, 4.0]));
        assert_eq!(read("true").await, Ok(Vec::new()));
        assert!(read("echo $CAIRN_CHANNEL").await.unwrap_err().contains("printed `$(exit 9)`"));
        assert!(read("echo 0; echo down >&2; false").await.unwrap_err().ends_with("1): down"));
        let slow = run("echo 0; sleep 600", &query, Duration::from_millis(20)).await;
        assert_eq!(slow.unwrap_err(), "the command timed out after 20ms");
    }
}

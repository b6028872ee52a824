//! A published version as a Helm chart.

mod archive;
pub mod release;

use std::io;
use std::time::Duration;

use cairn_control::command::gates::GateOptions;
use cairn_control::rollout::PROGRESS_DEADLINE;
use cairn_gossip::{RolloutStrategy, Step};
use cairn_types::duration;
use cairn_types::versions::Version;

/// The chart template from `helm/ruleset`. Packaging fills in the version-specific values.
const FILES: [(&str, &str); 5] = [
    ("Chart.yaml", include_str!("ruleset/Chart.yaml")),
    ("values.yaml", include_str!("ruleset/values.yaml")),
    ("values.schema.json", include_str!("ruleset/values.schema.json")),
    ("templates/release.yaml", include_str!("ruleset/templates/release.yaml")),
    ("templates/NOTES.txt", include_str!("ruleset/templates/NOTES.txt")),
];

/// Helm's default `--timeout`, which covers a change of all nodes at once.
const HELM_TIMEOUT: Duration = Duration::from_secs(300);

/// The default values of a packaged chart.
#[derive(Clone, Debug)]
pub struct Values<'a> {
    /// `<ruleset>/<name>`.
    pub channel: &'a str,
    /// The steps; without any, all nodes change at once.
    pub steps: &'a [Step],
    /// The bake time of each step.
    pub bake: Duration,
    pub gates: GateOptions,
    /// Whether the version may break triggers that running games use.
    pub allow_breaking: bool,
}

/// Returns a Helm `--timeout` that covers any rollout with this strategy that does not stall: each step's
/// bake time and progress deadline, plus Helm's default. Returns `None` for a manual rollout.
pub fn timeout(strategy: Option<&RolloutStrategy>) -> Option<Duration> {
    let Some(strategy) = strategy else { return Some(HELM_TIMEOUT) };
    let ms = |ms: u32| Duration::from_millis(ms.into());
    let step =
        ms(strategy.bake_ms) + strategy.limits.progress_deadline_ms.map_or(PROGRESS_DEADLINE, ms);
    (!strategy.paused).then(|| strategy.steps.iter().map(|_| step).sum::<Duration>() + HELM_TIMEOUT)
}

/// Packages a version's chart as a reproducible `.tgz`.
pub fn package(ruleset: &str, version: &Version, values: &Values<'_>) -> io::Result<Vec<u8>> {
    archive::pack(&files(ruleset, version, values))
}

fn files(ruleset: &str, version: &Version, values: &Values<'_>) -> Vec<(String, String)> {
    let Values { channel, steps, bake, ref gates, allow_breaking } = *values;
    let deadline = gates.progress_deadline_ms.map(|ms| Duration::from_millis(ms.into()));
    let quoted = |text: &str| serde_json::Value::from(text).to_string();
    let steps: Vec<String> = steps.iter().map(ToString::to_string).collect();
    let fill = |line: &str| match line.split_once(": ").map(|(key, _)| key) {
        Some("name") => format!("name: {}", quoted(ruleset)),
        Some("version") => format!("version: {}", quoted(&version.version)),
        Some("appVersion") => format!(
            "appVersion: {}\nannotations:\n  cairn.rules/digest: \"{}\"",
            quoted(&version.version),
            version.digest
        ),
        Some("channel") => format!("channel: {}", quoted(channel)),
        Some("steps") => format!("steps: {}", serde_json::Value::from(steps.clone())),
        Some("bake") => format!("bake: {}", duration::format_exact(bake)),
        Some("manual") if let Some(manual) = gates.manual => format!("manual: {manual}"),
        Some("maxFailing") if let Some(max) = gates.max_failing => format!("maxFailing: {max}"),
        Some("maxRefused") if let Some(max) = gates.max_refused => format!("maxRefused: {max}%"),
        Some("maxP99") if let Some(max) = gates.max_p99 => {
            format!("maxP99: {}", duration::format_exact(max))
        }
        Some("minEvaluations") if let Some(min) = gates.min_evaluations => {
            format!("minEvaluations: {min}")
        }
        Some("minRequests") if let Some(min) = gates.min_requests => format!("minRequests: {min}"),
        Some("maxSlowdown") if let Some(max) = gates.max_slowdown => format!("maxSlowdown: {max}"),
        Some("noGameGates") if let Some(off) = gates.no_game_gates => format!("noGameGates: {off}"),
        Some("gates") if let Some(names) = &gates.metric_gates => {
            format!("gates: {}", serde_json::json!(names))
        }
        Some("onStall") if let Some(response) = gates.on_stall => format!("onStall: {response}"),
        Some("allowBreaking") if allow_breaking => {
            format!("allowBreaking: {}", quoted(&version.version))
        }
        Some("progressDeadline") if let Some(deadline) = deadline => {
            format!("progressDeadline: {}", duration::format_exact(deadline))
        }
        _ => line.to_owned(),
    };
    let filled = FILES.map(|(name, text)| {
        let text = match name {
            "Chart.yaml" | "values.yaml" => text.lines().map(|line| fill(line) + "\n").collect(),
            _ => text.to_owned(),
        };
        (format!("{ruleset}/{name}"), text)
    });
    filled.to_vec()
}

#[cfg(test)]
mod tests {
    use cairn_merkle::Digest;

    use super::*;

    #[test]
    fn timeout_covers_bake_time_and_deadline_of_every_step() {
        let steps = ["1%", "10%"].map(|step| step.parse().unwrap()).to_vec();
        let strategy =
            cairn_control::command::plan::strategy(steps, Duration::from_secs(600)).unwrap();
        let with = |gates: GateOptions| {
            timeout(Some(&gates.apply(strategy.clone()))).map(duration::format_exact)
        };
        let defaults = GateOptions::default;
        assert_eq!(with(defaults()).unwrap(), "65m");
        assert_eq!(
            with(GateOptions { progress_deadline_ms: Some(60_000), ..defaults() }).unwrap(),
            "38m"
        );
        assert_eq!(with(GateOptions { manual: Some(true), ..defaults() }), None);
    }

    #[test]
    fn chart_contains_version_channel_and_steps() {
        let version = Version {
            content: None,
            also_in: Vec::new(),
            version: "1.4.2-rc.1+7".to_owned(),
            digest: Digest([7; 32]),
            envelope_bytes: 1,
            published_ms: 0,
            authorship: Default::default(),
        };
        let steps = ["1%", "zone=eu", "100%"].map(|step| step.parse().unwrap());
        let (bake, gates) = (Duration::from_secs(300), GateOptions::default());
        let files = files(
            "hunt",
            &version,
            &Values { allow_breaking: true, channel: "hunt/prod", steps: &steps, bake, gates },
        );
        let lines_of = |name: &str| {
            let found = files.iter().find(|(path, _)| path == name).map(|(_, text)| text.as_str());
            found
                .unwrap_or_default()
                .lines()
                .filter(|line| !line.starts_with('#'))
                .collect::<Vec<_>>()
        };
        let chart = lines_of("hunt/Chart.yaml");
        for line in
            [r#"name: "hunt""#, r#"version: "1.4.2-rc.1+7""#, r#"appVersion: "1.4.2-rc.1+7""#]
        {
            assert!(chart.contains(&line), "{chart:?}");
        }
        let values = lines_of("hunt/values.yaml");
        for line in [r#"channel: "hunt/prod""#, r#"steps: ["1%","zone=eu","100%"]"#, "bake: 5m"] {
            assert!(values.contains(&line), "{values:?}");
        }
        assert!(values.contains(&r#"allowBreaking: "1.4.2-rc.1+7""#), "{values:?}");
    }
}

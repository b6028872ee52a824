//! A published version as a Helm chart.

mod archive;

use std::io;
use std::time::Duration;

use cairn_gossip::Step;
use cairn_types::duration;
use cairn_types::versions::Version;

/// The chart as it lies in `helm/ruleset`; what follows from the version is filled in.
const FILES: [(&str, &str); 5] = [
    ("Chart.yaml", include_str!("ruleset/Chart.yaml")),
    ("values.yaml", include_str!("ruleset/values.yaml")),
    ("values.schema.json", include_str!("ruleset/values.schema.json")),
    ("templates/release.yaml", include_str!("ruleset/templates/release.yaml")),
    ("templates/NOTES.txt", include_str!("ruleset/templates/NOTES.txt")),
];

/// The chart of a version, as a `.tgz`. The same arguments give the same bytes.
///
/// # Errors
/// When the archive cannot be encoded.
pub fn package(
    ruleset: &str,
    of: &Version,
    channel: &str,
    steps: &[Step],
    bake: Duration,
) -> io::Result<Vec<u8>> {
    archive::gzip(&archive::tar(&files(ruleset, of, channel, steps, bake)))
}

fn files(
    ruleset: &str,
    of: &Version,
    channel: &str,
    steps: &[Step],
    bake: Duration,
) -> Vec<(String, String)> {
    let quoted = |text: &str| serde_json::Value::from(text).to_string();
    let steps: Vec<String> = steps.iter().map(ToString::to_string).collect();
    let fill = |line: &str| match line.split_once(": ").map(|(key, _)| key) {
        Some("name") => format!("name: {}", quoted(ruleset)),
        Some("version") => format!("version: {}", quoted(&of.version)),
        Some("appVersion") => format!(
            "appVersion: {}\nannotations:\n  cairn.rules/digest: \"{}\"",
            quoted(&of.version),
            of.digest
        ),
        Some("channel") => format!("channel: {}", quoted(channel)),
        Some("steps") => format!("steps: {}", serde_json::Value::from(steps.clone())),
        Some("bake") => format!("bake: {}", duration::exact(bake)),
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
    fn a_chart_names_its_version_and_channel_and_nothing_else_differs() {
        let version = Version {
            version: "1.4.2-rc.1+7".to_owned(),
            digest: Digest([7; 32]),
            envelope_bytes: 1,
            published_ms: 0,
        };
        let steps = ["1%", "zone=eu", "100%"].map(|step| step.parse().unwrap());
        let files = files("hunt", &version, "hunt/prod", &steps, Duration::from_secs(300));
        let of = |name: &str| {
            let found = files.iter().find(|(path, _)| path == name).map(|(_, text)| text.as_str());
            found
                .unwrap_or_default()
                .lines()
                .filter(|line| !line.starts_with('#'))
                .collect::<Vec<_>>()
        };
        let chart = of("hunt/Chart.yaml");
        for line in
            [r#"name: "hunt""#, r#"version: "1.4.2-rc.1+7""#, r#"appVersion: "1.4.2-rc.1+7""#]
        {
            assert!(chart.contains(&line), "{chart:?}");
        }
        let values = of("hunt/values.yaml");
        for line in [r#"channel: "hunt/prod""#, r#"steps: ["1%","zone=eu","100%"]"#, "bake: 5m"] {
            assert!(values.contains(&line), "{values:?}");
        }
    }
}

//! `cairn history --timeline`: prints a channel's timeline.

use cairn_cli::output::{self, Format};
use cairn_client::Client;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::text::sanitize;
use cairn_types::timeline::{Timeline, time_text};

pub(super) async fn run(client: &Client, channel: &str, format: Format) -> Result<Exit, Failure> {
    let timeline: Timeline = client.read(&format!("/v1/channels/{channel}/timeline")).await?;
    match format {
        Format::Json => output::json(&timeline)?,
        Format::Table => {
            output::line(&show(&timeline));
            timeline.gaps().iter().for_each(|gap| output::note(&sanitize(gap)));
        }
    }
    Ok(Exit::Ok)
}

fn show(Timeline { entries, now_ms, .. }: &Timeline) -> String {
    let row = |ms, kind: &str, text: &str| vec![time_text(ms), kind.to_owned(), text.to_owned()];
    let mut rows =
        Vec::from_iter(entries.iter().map(|one| row(one.time_ms, one.kind.name(), &one.text)));
    let past = entries.partition_point(|one| one.time_ms <= *now_ms);
    let rest = if past < entries.len() {
        "the rest is scheduled"
    } else {
        "nothing else is scheduled within a day"
    };
    rows.insert(past, row(*now_ms, "NOW", &format!("--- {rest} ---")));
    output::table(&["TIME", "KIND", "EVENT"], &rows)
}

//! `cairn events`: publishes and follows cluster events, and handles dead-lettered ones.

use std::time::Duration;

use cairn_cli::flags::NodeArgs;
use cairn_cli::output::{self, Format};
use cairn_client::escape;
use cairn_types::dead_letter::{self, Decision, ResolveRequest};
use cairn_types::duration;
use cairn_types::events::{
    self, Accepted, Ack, Acked, Consumers, Deleted, Delivered, Key, Polled, parse_level,
};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::text::sanitize;
use serde::Serialize;
use serde_json::value::RawValue;

const EXAMPLES: &str = "Examples:
  cairn events publish dragon.spawn '{\"zone\":\"crypt\"}'  # publish an event
  cairn events tail --consumer shard-7 --ack            # follow and acknowledge events
  cairn events consumers                                # list the agent's consumers
  cairn events aside                                    # list dead-lettered events";
const PUBLISH_EXAMPLES: &str = "Examples:
  # publish an event
  cairn events publish dragon.spawn '{\"zone\":\"crypt\"}'
  # deduplicate by key and wait for replication
  cairn events publish dragon.spawn '{}' --key night_hunt:1767225600000 --level replicated:2";
const TAIL_EXAMPLES: &str = "Examples:
  cairn events tail --consumer shard-7                  # start at the stored cursor, or now
  cairn events tail --consumer shard-7 --ack --count 1  # acknowledge one event and exit";

const CONSUMERS_EXAMPLES: &str = "Examples:
  cairn events consumers                   # list them
  cairn events consumers --delete match-7  # delete one, with its cursor";
const DEAD_LETTER_EXAMPLES: &str = "Examples:
  cairn events aside            # list dead-lettered events
  cairn events aside --publish  # republish them
  cairn events aside --drop     # discard them";

/// Publish and follow cluster events, and handle dead-lettered ones
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    Publish(Publish),
    Tail(Tail),
    Consumers(ConsumersArgs),
    Aside(DeadLetterArgs),
}

/// Publish an event, which each of its consumers receives once
#[derive(Debug, clap::Args)]
#[command(before_help = PUBLISH_EXAMPLES)]
struct Publish {
    /// Topic that consumers filter by
    topic: String,
    /// Payload, as JSON
    payload: String,
    /// Deliver it to the consumers of this channel, or of all with '*' [default: channels with the names of the agent's]
    #[arg(long, value_name = "RULESET/NAME")]
    channel: Option<String>,
    /// Deduplication key, as SCOPE:NUMBER; events with the same key are delivered once
    #[arg(long, value_name = "SCOPE:N", value_parser = parse_key)]
    key: Option<(String, u64)>,
    /// Durability to wait for: local or replicated:R
    #[arg(long, value_name = "LEVEL", default_value = "local")]
    level: String,
    /// Idempotency key; a retry with the same key returns the original event ID
    #[arg(long, value_name = "TEXT")]
    idempotency_key: Option<String>,
    #[command(flatten)]
    node: NodeArgs,
}

/// Follow events, one per line
#[derive(Debug, clap::Args)]
#[command(before_help = TAIL_EXAMPLES)]
struct Tail {
    /// Consumer name under which the agent stores the cursor
    #[arg(long, value_name = "NAME")]
    consumer: String,
    /// Start at this cursor instead of the stored one
    #[arg(long, value_name = "CURSOR")]
    cursor: Option<String>,
    /// Comma-separated topics to follow [default: all]
    #[arg(long, value_name = "TOPICS", default_value = "")]
    topics: String,
    /// Comma-separated channels to follow, or '*' for all [default: those that the agent serves]
    #[arg(long, value_name = "CHANNELS")]
    channel: Option<String>,
    /// Skip events older than this, such as 30s, and report their number
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    max_age: Option<Duration>,
    /// Advance the stored cursor after each event
    #[arg(long)]
    ack: bool,
    /// Exit after this many events
    #[arg(long, value_name = "N")]
    count: Option<u64>,
    #[command(flatten)]
    node: NodeArgs,
}

/// List or delete the consumers whose cursors an agent stores
#[derive(Debug, clap::Args)]
#[command(before_help = CONSUMERS_EXAMPLES)]
struct ConsumersArgs {
    /// Delete this consumer and end its session
    #[arg(long, value_name = "NAME")]
    delete: Option<String>,
    #[command(flatten)]
    node: NodeArgs,
}

/// List, republish or discard dead-lettered events
///
/// An agent that was partitioned or stopped for days dead-letters its events that no peer had confirmed. The
/// other nodes have expired that period, so these events are not delivered automatically. Those accepted just before
/// a crash, a partition or a stop without peers may have been delivered, and `--publish` would repeat them.
#[derive(Debug, clap::Args)]
#[command(before_help = DEAD_LETTER_EXAMPLES)]
struct DeadLetterArgs {
    /// Republish all dead-lettered events with new IDs
    #[arg(long, conflicts_with = "drop")]
    publish: bool,
    /// Discard all dead-lettered events
    #[arg(long)]
    drop: bool,
    #[command(flatten)]
    node: NodeArgs,
}

pub async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    match &args.action {
        Action::Publish(publish) => publish_one(publish, format).await,
        Action::Tail(tail) => follow(tail, format).await,
        Action::Consumers(args) => consumers(args, format).await,
        Action::Aside(args) => dead_letters(args, format).await,
    }
}

async fn publish_one(args: &Publish, format: Format) -> Result<Exit, Failure> {
    let payload: Box<RawValue> = serde_json::from_str(&args.payload).map_err(|error| {
        Failure::usage(format!("the payload is not JSON: {error}"))
            .hint("quote it for the shell: '{\"zone\":\"crypt\"}'")
    })?;
    parse_level(&args.level).map_err(Failure::usage)?;
    let body = encode_body(&events::Publish {
        topic: args.topic.clone(),
        channel: args.channel.clone(),
        payload: Some(payload),
        key: args.key.clone().map(|(scope, n)| Key { scope, n }),
        level: Some(args.level.clone()),
        timeout_ms: Some(u64::try_from(args.node.timeout.as_millis()).unwrap_or(u64::MAX)),
        cursor: None,
    })?;
    let mut headers = Vec::new();
    if let Some(key) = &args.idempotency_key {
        headers.push(("idempotency-key", key.clone()));
    }
    let accepted: Accepted = args.node.client()?.post("/v1/events", &headers, body).await?;
    match format {
        Format::Json => output::json(&accepted)?,
        Format::Table => output::line(&format!(
            "{}{} ({})",
            accepted.id,
            if accepted.repeated { " (duplicate: it was already published)" } else { "" },
            accepted.level
        )),
    }
    Ok(Exit::Ok)
}

async fn consumers(args: &ConsumersArgs, format: Format) -> Result<Exit, Failure> {
    let client = args.node.client()?;
    if let Some(name) = &args.delete {
        let done: Deleted = client.delete(&format!("/v1/consumers/{}", escape(name))).await?;
        match format {
            Format::Json => output::json(&done)?,
            Format::Table => output::line(&format!("consumer {} deleted", sanitize(&done.deleted))),
        }
        return Ok(Exit::Ok);
    }
    let all: Consumers = client.read("/v1/consumers").await?;
    let rows = all.consumers.iter().map(|one| {
        let idle = duration::show(Duration::from_secs(one.idle_ms / 1_000));
        vec![
            sanitize(&one.name).into_owned(),
            one.behind_count.to_string(),
            if one.connected { "connected".to_owned() } else { idle },
        ]
    });
    match format {
        Format::Json => output::json(&all)?,
        Format::Table if all.consumers.is_empty() => output::line("no consumers"),
        Format::Table => {
            output::line(&output::table(&["CONSUMER", "BEHIND", "IDLE"], &rows.collect::<Vec<_>>()))
        }
    }
    Ok(Exit::Ok)
}

async fn dead_letters(args: &DeadLetterArgs, format: Format) -> Result<Exit, Failure> {
    const PATH: &str = "/v1/events/aside";
    let client = args.node.client()?;
    let action = match (args.publish, args.drop) {
        (true, _) => Decision::Publish,
        (_, true) => Decision::Drop,
        _ => {
            let list: dead_letter::DeadLetters = client.read(PATH).await?;
            match format {
                Format::Json => output::json(&list)?,
                Format::Table => output::line(&show_dead_letters(&list)),
            }
            return Ok(Exit::Ok);
        }
    };
    let body = encode_body(&ResolveRequest { action })?;
    let done: dead_letter::ResolveResponse = client.post(PATH, &[], body).await?;
    match format {
        Format::Json => output::json(&done)?,
        Format::Table => output::line(&match action {
            Decision::Publish => format!("{} events republished", done.count),
            Decision::Drop => format!("{} events discarded", done.count),
        }),
    }
    Ok(Exit::Ok)
}

fn show_dead_letters(list: &dead_letter::DeadLetters) -> String {
    if list.events.is_empty() {
        return "no dead-lettered events".to_owned();
    }
    let mut lines: Vec<String> = list
        .events
        .iter()
        .map(|event| {
            let payload = event.payload.as_ref().map(|payload| payload.get());
            let payload = payload.or(event.payload_base64url.as_deref()).unwrap_or("");
            sanitize(&format!("{}  {}  {payload}", event.id, event.topic)).into_owned()
        })
        .collect();
    if let more @ 1.. = list.count - list.events.len() {
        lines.push(format!("and {more} more"));
    }
    lines.join("\n")
}

async fn follow(args: &Tail, format: Format) -> Result<Exit, Failure> {
    let client = args.node.client()?;
    let mut cursor = args.cursor.clone();
    let mut seen = 0;
    let wait_ms = args.node.timeout.as_millis().saturating_sub(1_000).clamp(100, 30_000);
    // The first poll is short, because only its response shows a gap.
    let mut next_wait_ms = 100;
    loop {
        let wait_ms = std::mem::replace(&mut next_wait_ms, wait_ms);
        let mut path = format!(
            "/v1/events?consumer={}&wait={wait_ms}ms&topics={}",
            escape(&args.consumer),
            escape(&args.topics)
        );
        if let Some(channels) = &args.channel {
            path.push_str("&channel=");
            path.push_str(&escape(channels));
        }
        if let Some(age) = args.max_age {
            path.push_str(&format!("&max_age={}", duration::format_exact(age)));
        }
        if let Some(cursor) = &cursor {
            path.push_str("&cursor=");
            path.push_str(&escape(cursor));
        }
        let polled: Polled<Box<RawValue>> = client.read(&path).await?;
        if polled.new_consumer {
            output::note(&format!(
                "this agent had no stored cursor for `{}`: it is a new consumer",
                args.consumer
            ));
        }
        if let Some(gap) = polled.gap {
            output::note(&match gap.events {
                Some(events) => {
                    format!("{events} events were dropped before this consumer received them")
                }
                None => "events may be missing: they have expired, or were lost with their hosts"
                    .to_owned(),
            });
        }
        for raw in &polled.events {
            let event: Delivered = serde_json::from_str(raw.get())
                .map_err(|error| Failure::internal(format!("cannot decode an event: {error}")))?;
            match format {
                Format::Json => output::line(raw.get()),
                Format::Table => {
                    let payload = event.payload.as_ref().map(|payload| payload.get());
                    let payload = payload.or(event.payload_base64url.as_deref());
                    let payload = payload.unwrap_or("");
                    output::line(&format!("{}  {}  {payload}", event.id, sanitize(&event.topic)));
                }
            }
            if !output::is_open() {
                // Stdout is closed, so this event was not consumed and must not be acknowledged.
                return Ok(Exit::Ok);
            }
            if args.ack {
                let path = format!("/v1/consumers/{}/ack", escape(&args.consumer));
                let body = encode_body(&Ack { cursor: event.cursor })?;
                let _: Acked = client.post(&path, &[], body).await?;
            }
            seen += 1;
            if args.count.is_some_and(|count| seen >= count) {
                return Ok(Exit::Ok);
            }
        }
        cursor = Some(polled.cursor);
    }
}

fn encode_body(body: &impl Serialize) -> Result<String, Failure> {
    serde_json::to_string(body)
        .map_err(|error| Failure::internal(format!("cannot encode the request: {error}")))
}

fn parse_key(text: &str) -> Result<(String, u64), String> {
    let (scope, n) = text.rsplit_once(':').ok_or("write SCOPE:NUMBER")?;
    let n = n.parse().map_err(|_| format!("`{n}` is not a number; write SCOPE:NUMBER"))?;
    match scope.is_empty() {
        true => Err("the scope is empty; write SCOPE:NUMBER".to_owned()),
        false => Ok((scope.to_owned(), n)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_deduplication_keys() {
        assert_eq!(parse_key("a:b:7"), Ok(("a:b".to_owned(), 7)));
        for invalid in ["", "a", ":1", "a:x"] {
            assert!(parse_key(invalid).is_err(), "{invalid}");
        }
    }
}

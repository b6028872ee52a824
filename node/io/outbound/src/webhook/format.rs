//! The bodies of notifications. In a chat, a user's text never becomes a mention or markup.

use cairn_bundle::value::instant_text;
use cairn_control::health::notify::{Event, Message};
use cairn_types::health::Severity;
use cairn_types::text::sanitize;
use serde_json::{Value, json};

/// Longer texts are truncated. Discord rejects more than 2,000 characters, and Slack splits at 4,000.
const CHAT_BYTES_MAX: usize = 1_900;
const DISCORD_SUPPRESS_EMBEDS: u8 = 4;

#[derive(Clone, Copy, Debug)]
pub(super) enum Format {
    Json,
    Slack,
    Discord,
}

impl Format {
    pub(super) fn body(self, message: &Message, signer: Option<&str>) -> Value {
        let text = summary(message, signer);
        let chat = format!("{} (id {})", self.escape(&text), message.id);
        match self {
            Format::Json if let Some(severity) = message.event.severity() => json!({
                "id": message.id.to_string(),
                "event": message.event.name(),
                "channel": Some(&message.channel).filter(|name| !name.is_empty()),
                "code": message.rule,
                "severity": severity,
                "time": instant_text(message.id.time_ms.cast_signed()),
                "text": text,
            }),
            Format::Json => json!({
                "id": message.id.to_string(),
                "event": message.event.name(),
                "channel": message.channel,
                "generation": message.generation,
                "version": message.version,
                "previous_version": message.previous_version,
                "rule": message.rule,
                "actor": message.actor,
                "signer": signer,
                "automatic": message.is_automatic,
                "reason": message.reason,
                "time": instant_text(message.id.time_ms.cast_signed()),
                "text": text,
            }),
            Format::Slack => json!({
                "text": chat,
                "mrkdwn": false,
                "link_names": false,
                "parse": "none",
                "unfurl_links": false,
                "unfurl_media": false,
            }),
            Format::Discord => json!({
                "content": chat,
                "allowed_mentions": {"parse": []},
                "flags": DISCORD_SUPPRESS_EMBEDS,
            }),
        }
    }

    fn escape(self, text: &str) -> String {
        let mut escaped = String::new();
        for character in text.chars() {
            match (self, character) {
                _ if escaped.len() >= CHAT_BYTES_MAX => return escaped + "…",
                (Format::Slack, '&') => escaped.push_str("&amp;"),
                (Format::Slack, '<') => escaped.push_str("&lt;"),
                (Format::Slack, '>') => escaped.push_str("&gt;"),
                (Format::Discord, '\\' | '*' | '_' | '~' | '`' | '|' | '<' | '[' | ']') => {
                    escaped.extend(['\\', character]);
                }
                _ => escaped.push(character),
            }
        }
        escaped
    }
}

/// Returns one line, so that a reason can neither start a block of markup nor pose as another message.
fn summary(message: &Message, signer: Option<&str>) -> String {
    let Message { channel, actor, reason, .. } = message;
    let [version, rule] =
        [&message.version, &message.rule].map(|one| one.as_deref().unwrap_or_default());
    let versions = match &message.previous_version {
        Some(previous) => format!("from {previous} to {version}"),
        None => format!("to {version}"),
    };
    let place = if channel.is_empty() { String::new() } else { format!(" on {channel}") };
    let what = match message.event {
        Event::Finding(severity) => {
            let kind = if severity == Severity::Problem { "Problem" } else { "Warning" };
            return sanitize(&format!("{kind} {rule}{place}: {reason}")).into_owned();
        }
        Event::Resolved(_) => {
            let open =
                if reason.is_empty() { String::new() } else { format!("; still open: {reason}") };
            return sanitize(&format!("Resolved: {rule}{place}{open}")).into_owned();
        }
        Event::Rollout => format!("Rollout started on {channel} {versions}, by"),
        Event::Release => format!("Release on {channel} {versions}, by"),
        Event::Rollback if message.is_automatic => {
            format!("Automatic rollback on {channel} {versions}, after a change by")
        }
        Event::Rollback => format!("Rollback on {channel} {versions}, by"),
        Event::Stall => format!("Rollout stalled on {channel} {versions}, started by"),
        Event::Kill => format!("Killed {rule} on {channel}, by"),
        Event::Unkill => format!("Enabled {rule} again on {channel}, by"),
    };
    let key = signer.map(|signer| format!(" (key {signer})")).unwrap_or_default();
    sanitize(&format!("{what} {actor}{key}: {reason}")).into_owned()
}

#[cfg(test)]
mod tests {
    use cairn_control::health::notify::Id;

    use super::*;

    fn body(format: Format, reason: &str) -> Value {
        let message = Message {
            id: Id { time_ms: 0, hash: [1; 8] },
            event: Event::Rollback,
            channel: "hunt/prod".into(),
            generation: Some(3),
            version: Some("1".into()),
            previous_version: Some("2".into()),
            rule: None,
            actor: "ann".into(),
            key: [0; 32],
            reason: reason.into(),
            is_automatic: false,
        };
        format.body(&message, Some("ops"))
    }

    #[test]
    fn mentions_and_markup_stay_text() {
        let reason = "@everyone <!here> *a* [b](c) &";
        let line = |reason: &str| {
            format!(
                "Rollback on hunt/prod from 2 to 1, by ann (key ops): {reason} (id 0101010101010101)"
            )
        };
        let (slack, discord) = (body(Format::Slack, reason), body(Format::Discord, reason));
        assert_eq!(slack["text"], line("@everyone &lt;!here&gt; *a* [b](c) &amp;"));
        assert!(slack["mrkdwn"] == false && slack["link_names"] == false);
        assert_eq!(discord["content"], line(r"@everyone \<!here> \*a\* \[b\](c) &"));
        assert_eq!(discord["allowed_mentions"], json!({"parse": []}));
        assert_eq!(body(Format::Json, reason)["reason"], reason);
    }

    #[test]
    fn long_text_is_one_line_within_the_limit_and_keeps_its_id() {
        for (format, field) in [(Format::Slack, "text"), (Format::Discord, "content")] {
            let body = body(format, &"*&\n🎲".repeat(1_000));
            let text = body[field].as_str().unwrap();
            assert!(
                text.len() <= 2_000 && !text.contains('\n') && text.ends_with("0101)"),
                "{text}"
            );
        }
    }
}

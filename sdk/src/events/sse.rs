//! Decodes the agent's server-sent events.

use std::io::BufRead;

use serde::Deserialize;
use serde_json::value::RawValue;

use super::http::{Failure, MESSAGE_BYTES_MAX, read_line};
use super::message::{Delivery, Key};

pub(super) enum Frame {
    Open(Opened),
    Event {
        cursor: String,
        event: Delivery,
    },
    End {
        is_replaced: bool,
    },
    /// A heartbeat, or a type from a later release.
    Other,
}

#[derive(Deserialize)]
pub(super) struct Opened {
    pub(super) cursor: String,
    pub(super) gap: Option<Gap>,
    #[serde(default)]
    pub(super) new_consumer: bool,
}

#[derive(Deserialize)]
pub(super) struct Gap {
    pub(super) events: Option<u64>,
}

pub(super) fn read(reader: &mut impl BufRead) -> Result<Frame, Failure> {
    let mut bytes = Vec::new();
    while !bytes.ends_with(b"\n\n") {
        read_line(reader, &mut bytes, MESSAGE_BYTES_MAX)?;
    }
    let (mut kind, mut id, mut data) = ("", "", String::new());
    // Data lines keep their terminators, which restores a payload's line breaks byte for byte.
    for line in str::from_utf8(&bytes).map_err(Failure::malformed)?.split_inclusive(['\n', '\r']) {
        match line.split_once(':') {
            Some(("event", value)) => kind = value.trim(),
            Some(("id", value)) => id = value.trim(),
            Some(("data", value)) => data.push_str(value.strip_prefix(' ').unwrap_or(value)),
            _ => {}
        }
    }
    match kind {
        "open" => serde_json::from_str(&data).map(Frame::Open).map_err(Failure::malformed),
        "end" => Ok(Frame::End { is_replaced: id == "replaced" }),
        "" if !data.is_empty() => event(&data).map_err(Failure::malformed),
        _ => Ok(Frame::Other),
    }
}

fn event(data: &str) -> serde_json::Result<Frame> {
    #[derive(Deserialize)]
    struct Encoded {
        id: String,
        topic: String,
        channel: Option<String>,
        payload: Option<Box<RawValue>>,
        payload_base64url: Option<Box<RawValue>>,
        key: Option<Key>,
        time_ms: u64,
        cursor: String,
    }
    let Encoded { id, topic, channel, payload, payload_base64url, key, time_ms, cursor } =
        serde_json::from_str(data)?;
    let payload = payload.or(payload_base64url).as_deref().map_or("null", RawValue::get).to_owned();
    Ok(Frame::Event { cursor, event: Delivery { id, topic, channel, payload, key, time_ms } })
}

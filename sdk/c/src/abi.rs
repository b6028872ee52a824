//! The plain data types of the C ABI.

use std::ffi::c_char;

use cairn_sdk::Type;

/// The status of a call.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum cairn_status {
    /// The call succeeded.
    CAIRN_OK = 0,
    /// The channel has no live version: the agent has not activated one yet, or uses a different state
    /// directory. The call can be retried.
    CAIRN_NOT_LIVE = 1,
    /// The input is invalid for these rules: an unknown name, an out-of-range value or a missing field.
    CAIRN_REFUSED = 2,
    /// The agent's files are unreadable, or writable by other users.
    CAIRN_FILES = 3,
    /// A rule failed, or the library had an internal error.
    CAIRN_FAULT = 4,
    /// The publisher's queue is full, and the event was not queued. The call can be retried.
    CAIRN_FULL = 5,
    /// A flush ran out of time.
    CAIRN_TIMEOUT = 6,
    /// The subscription has ended permanently. The message begins with the problem code.
    CAIRN_ENDED = 7,
}

/// Liveness of the local agent.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum cairn_agent {
    /// No agent has run yet.
    CAIRN_AGENT_UNKNOWN = 0,
    /// The agent is running.
    CAIRN_AGENT_RUNNING = 1,
    /// No heartbeat for 15 seconds. The last activated version stays live.
    CAIRN_AGENT_GONE = 2,
}

/// The type of a raw value.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum cairn_type {
    /// 0 or 1.
    CAIRN_BOOL = 0,
    /// An integer.
    CAIRN_INT = 1,
    /// A decimal, times 1,000,000.
    CAIRN_DECIMAL = 2,
    /// Milliseconds.
    CAIRN_DURATION = 3,
    /// Milliseconds since 1970.
    CAIRN_INSTANT = 4,
    /// The index of an enum value; `text` holds its name.
    CAIRN_ENUM = 5,
    /// The index of a string in this version; `text` holds the string.
    CAIRN_SYMBOL = 6,
}

impl cairn_type {
    pub(crate) fn of(ty: Type) -> cairn_type {
        match ty {
            Type::Bool => cairn_type::CAIRN_BOOL,
            Type::Int => cairn_type::CAIRN_INT,
            Type::Decimal => cairn_type::CAIRN_DECIMAL,
            Type::Duration => cairn_type::CAIRN_DURATION,
            Type::Instant => cairn_type::CAIRN_INSTANT,
            Type::Enum(_) => cairn_type::CAIRN_ENUM,
            Type::Symbol => cairn_type::CAIRN_SYMBOL,
        }
    }
}

/// A UTF-8 string that is not NUL-terminated: print it with `%.*s`.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct cairn_text {
    /// Pointer to the first byte.
    pub data: *const c_char,
    /// Length in bytes.
    pub length: usize,
}

impl cairn_text {
    pub(crate) fn of(text: &str) -> cairn_text {
        cairn_text { data: text.as_ptr().cast(), length: text.len() }
    }
}

/// A parameter, or a value of an outcome.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct cairn_value {
    /// The name in the rules.
    pub name: cairn_text,
    /// The type of `raw`.
    pub r#type: cairn_type,
    /// The raw value.
    pub raw: i64,
    /// The name of an enum value or the text of a symbol; otherwise empty.
    pub text: cairn_text,
}

/// An item dropped by a loot table.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct cairn_drop {
    /// The game's id for the item.
    pub item: cairn_text,
    /// The quantity.
    pub count: u32,
}

/// A player's pity counter: the number of times a loot table entry did not drop.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct cairn_misses {
    /// The loot table.
    pub table: cairn_text,
    /// The entry.
    pub entry: cairn_text,
    /// The number of misses.
    pub misses: u32,
}

/// An outcome emitted by a rule that fired.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct cairn_outcome {
    /// The rule.
    pub rule: cairn_text,
    /// The label after `emit` or `broadcast`.
    pub label: cairn_text,
    /// Whether the rule uses `broadcast`. This publishes nothing: to reach all servers, the game must
    /// publish an event.
    pub broadcast: bool,
    /// The outcome's payload values.
    pub values: *const cairn_value,
    /// Length of `values`.
    pub value_count: usize,
    /// The outcome's drops.
    pub drops: *const cairn_drop,
    /// Length of `drops`.
    pub drop_count: usize,
}

/// The result of an evaluation or a roll.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct cairn_answer {
    /// Rules that fired.
    pub fired: *const cairn_text,
    /// Length of `fired`.
    pub fired_count: usize,
    /// Rules disabled by a kill switch.
    pub off: *const cairn_text,
    /// Length of `off`.
    pub off_count: usize,
    /// Outcomes of the rules that fired.
    pub outcomes: *const cairn_outcome,
    /// Length of `outcomes`.
    pub outcome_count: usize,
    /// All drops, in outcome order.
    pub drops: *const cairn_drop,
    /// Length of `drops`.
    pub drop_count: usize,
    /// The player's updated pity counters. Store them in place of the previous ones, and pass them to the
    /// next evaluation or roll.
    pub misses: *const cairn_misses,
    /// Length of `misses`.
    pub misses_count: usize,
}

/// The version that a handle reads, and how stale it may be.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct cairn_version {
    /// Increases with every activation, including rollbacks. 0 for a bundle shipped with the game.
    pub generation: u64,
    /// The rule set.
    pub ruleset: cairn_text,
    /// The semantic version.
    pub version: cairn_text,
    /// The bundle's digest.
    pub digest: cairn_text,
    /// The hash of all names, types and ranges. Equals the constant in code generated for this schema.
    pub schema: cairn_text,
    /// Whether the agent is running.
    pub agent: cairn_agent,
    /// Changes each time the agent starts; 0 if unknown.
    pub agent_run: u64,
    /// Milliseconds since the coordinator or a peer last confirmed the desired state to the agent; 0 if
    /// unknown.
    pub stale_ms: u64,
}

/// The back end that executes a handle's rules. Results are identical on all; speed differs.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct cairn_backend {
    /// `machine-code`, `interpreter` or `mixed`.
    pub name: cairn_text,
    /// The reason for a fallback to the interpreter; empty if every fragment runs at full speed.
    pub reason: cairn_text,
}

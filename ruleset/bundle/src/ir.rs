//! The typed intermediate representation: names resolved to dense indices, every value an `i64`.
//!
//! The checker builds one [`Program`] from the sources; the interpreter evaluates it directly and
//! the emitters translate it. Evaluation cannot fail: the checker's interval analysis has rejected
//! overflow, division by zero and probabilities outside [0, 1].
//!
//! # Values
//! | type | representation |
//! |---|---|
//! | bool | 0 or 1 |
//! | int | itself |
//! | decimal | value × 10⁶ |
//! | duration, instant | milliseconds (an instant since the Unix epoch) |
//! | enum | index of the value in its declaration |
//! | symbol | index into [`Program::symbols`] |

use serde::{Deserialize, Serialize};

use crate::bounded;
use crate::limits::{ENTRIES_MAX, ENUM_VALUES_MAX, EXCEPT_MAX, FIELDS_MAX, PITIES_MAX};
use crate::scope::Scope;

/// The fixed-point representation of 1.0. Decimals have six fractional digits.
pub const DECIMAL_ONE: i64 = 1_000_000;

/// Maximum instant: the last millisecond of the year 9999. The minimum is 0. Hosts reject a context whose
/// `now_ms` is out of range, which the interval analysis relies on.
pub const INSTANT_MAX: i64 = 253_402_300_799_999;

/// The type of an expression, a field, a parameter or a payload field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Type {
    /// 0 or 1.
    Bool,
    /// An integer.
    Int,
    /// A number with six decimals, times 10⁶.
    Decimal,
    /// Milliseconds.
    Duration,
    /// Milliseconds since the Unix epoch.
    Instant,
    /// Index of a value of the enum with this index in [`Program::enums`].
    Enum(u16),
    /// Index into [`Program::symbols`]. Only constants, and choices between constants, have this type.
    Symbol,
}

/// A type with the inclusive range that hosts enforce before a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slot {
    /// The value's type.
    pub ty: Type,
    /// Smallest value allowed, in the representation of `ty`.
    pub min: i64,
    /// Largest value allowed.
    pub max: i64,
}

/// `enum "zone" { values = [...] }`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnumDef {
    /// Enum name.
    pub name: String,
    /// Values in declared order; at most 4,096.
    #[serde(deserialize_with = "bounded::names::<ENUM_VALUES_MAX, _>")]
    pub values: Vec<String>,
}

/// `param "drop_bonus" { ... }`. The index of a parameter is its slot in the parameter page.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParamDef {
    /// Parameter name.
    pub name: String,
    /// Type and range.
    pub slot: Slot,
    /// The value that is used when no override applies.
    pub value: i64,
    /// Per-zone and per-shard values, sorted by scope. Scopes are unique and all values are in range.
    pub overrides: Vec<OverrideDef>,
    /// Display unit, if declared.
    pub unit: Option<String>,
    /// Documentation from the rule source.
    pub doc: String,
}

/// `override { zone = "eu-west" value = 1.5 }`: a parameter value for one zone or shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OverrideDef {
    /// The zone and shard to which the override applies.
    pub scope: Scope,
    /// The parameter's value in this scope.
    pub value: i64,
}

/// A named, typed value: a trigger's field.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldDef {
    /// Field name.
    pub name: String,
    /// Type and range.
    pub slot: Slot,
}

/// `trigger "boss_kill" { fields = {...} }`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriggerDef {
    /// Trigger name.
    pub name: String,
    /// Fields in declared order: field `i` is context slot `i`.
    #[serde(deserialize_with = "bounded::list::<FIELDS_MAX, _, _>")]
    pub fields: Vec<FieldDef>,
}

/// `counter "claims" { on = loot_claim per = player window = "1m" }`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CounterDef {
    /// Counter name.
    pub name: String,
    /// Index of the trigger that is counted.
    pub trigger: u16,
    /// Length of the sliding window in milliseconds.
    pub window_ms: u64,
    /// Largest count a host may supply (counts saturate there).
    pub max: i64,
}

/// A timer's schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Schedule {
    /// Five-field cron in an IANA time zone.
    Cron {
        /// The expression as written.
        expression: String,
        /// IANA name, for example `Europe/Paris`.
        zone: String,
    },
    /// A fixed interval, aligned to the Unix epoch.
    Every {
        /// Interval in milliseconds.
        period_ms: u64,
    },
}

/// The policy for firings that were missed while there was no leader.
///
/// A timer segment encodes it as described in [`crate::meta`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Missed {
    /// Fire late, once per missed instant.
    Fire,
    /// Skip the firing and record the skip.
    Skip,
    /// Fire the latest missed instant if it is recent, and skip the others.
    #[default]
    Latest,
}

/// An inclusive range of local dates, in days since 1970-01-01.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Days {
    /// First day of the range.
    pub first: u32,
    /// Last day of the range.
    pub last: u32,
}

/// `except = ["2026-12-24..2026-12-26"]` and `until`: when a timer does not fire.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Except {
    /// IANA time zone of the dates. Empty if there are no dates.
    pub zone: String,
    /// Excluded date ranges, sorted and disjoint.
    #[serde(deserialize_with = "bounded::list::<EXCEPT_MAX, _, _>")]
    pub days: Vec<Days>,
    /// End time, from which the timer neither fires nor is active. Encoded in the timer segment's extension
    /// lists; see [`crate::meta`].
    #[serde(skip)]
    pub until_ms: Option<i64>,
}

/// `timer "night_hunt" { ... }`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimerDef {
    /// Timer name.
    pub name: String,
    /// The cron expression or interval.
    pub schedule: Schedule,
    /// Time for which `active(timer)` stays true after each firing, or 0 for none.
    pub duration_ms: u64,
    /// Policy for missed firings.
    pub missed: Missed,
    /// Exclusive upper bound on the jitter of each firing, or 0 for none. See [`crate::schedule`].
    pub jitter_ms: u64,
    /// Excluded dates and end time.
    pub except: Except,
}

/// The reward of a loot table entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Loot {
    /// An item, by its game-defined id.
    Item(String),
    /// A roll on another table, by its index in [`Program::tables`]; the reference graph has no cycle.
    Table(u16),
}

/// One entry of a loot table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryDef {
    /// Entry name, unique within the table.
    pub name: String,
    /// The item or nested table.
    pub loot: Loot,
    /// Draw weight, at least 1. With `guaranteed`: 0, or a packed [`crate::loot::Chance`]. Read it with
    /// [`EntryDef::draw_weight`] and [`EntryDef::chance`].
    pub weight: u32,
    /// Minimum and maximum quantity, drawn uniformly. For a nested table, the number of rolls.
    pub count: (u32, u32),
    /// Whether the entry is conditional. The conditions are compiled into each fragment that uses
    /// the table, see [`FragmentDef::masks`].
    pub conditional: bool,
    /// Whether the entry is excluded from weighted draws. Such an entry drops once per roll request or, if it
    /// has a [chance](EntryDef::chance), is tried once per roll.
    pub guaranteed: bool,
}

/// `pity "lich_crown" { after = 50 }`: a limit on an entry's consecutive misses. The miss count is per-player
/// state; see [`crate::pity`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PityDef {
    /// Index of the entry in its table. The entry must have a weight or a chance.
    pub entry: u16,
    /// Number of misses after which the next draw is forced to the entry.
    pub after: u32,
    /// Number of misses at which soft pity starts to raise the weight. Less than `after`.
    pub soft_from: u32,
    /// Weight added per miss from `soft_from` on, or 0 for no soft pity.
    pub soft_step: u32,
    /// Bitmask of other weighted entries that also reset the miss count. Encoded in the loot segment's
    /// extension lists; see [`crate::meta`].
    #[serde(skip)]
    pub or_better: u64,
}

/// `loot_table "crypt_rare" { ... }`. A table has at most 64 entries. If any are weighted, at least one of
/// those is unconditional. The total weight, including the maximum soft pity, is at most 2³¹.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableDef {
    /// Table name.
    pub name: String,
    /// Entries in declared order.
    #[serde(deserialize_with = "bounded::list::<ENTRIES_MAX, _, _>")]
    pub entries: Vec<EntryDef>,
    /// Minimum and maximum number of draws per roll, chosen uniformly. The pair also packs the flag for
    /// drawing without replacement, so read it with [`TableDef::draws`].
    pub rolls: (u32, u32),
    /// Pities in declaration order, which is their precedence. At most one per entry.
    #[serde(deserialize_with = "bounded::list::<PITIES_MAX, _, _>")]
    pub pities: Vec<PityDef>,
    /// Game-defined alias for `name`. Encoded in the loot segment's extension lists; see [`crate::meta`].
    #[serde(skip)]
    pub id: Option<String>,
}

/// The trigger or timer that runs a fragment's rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum On {
    /// A trigger in a game instance, by index.
    Trigger(u16),
    /// A timer, by index, evaluated by the controller with `now` = the timer's instant.
    Timer(u16),
}

/// A binary operator. Both operands are always evaluated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BinaryOp {
    /// Sum; the checker proved that it cannot overflow (as for every operator here).
    Add,
    /// Difference.
    Sub,
    /// Product in which at least one operand is an integer.
    Mul,
    /// Decimal product: `a * b / 10⁶`, truncated toward zero.
    MulDecimal,
    /// Quotient truncated toward zero; the divisor's interval excludes zero.
    Div,
    /// Decimal quotient: `a * 10⁶ / b`, truncated toward zero.
    DivDecimal,
    /// Remainder with the dividend's sign.
    Rem,
    /// `a == b`.
    Eq,
    /// `a != b`.
    Ne,
    /// `a < b`.
    Lt,
    /// `a <= b`.
    Le,
    /// `a > b`.
    Gt,
    /// `a >= b`.
    Ge,
    /// Logical AND of two booleans, without short-circuiting.
    And,
    /// Logical OR of two booleans, without short-circuiting.
    Or,
    /// The smaller operand.
    Min,
    /// The larger operand.
    Max,
}

impl BinaryOp {
    /// All operators in declaration order, for exhaustive tests.
    pub const ALL: [BinaryOp; 17] = [
        BinaryOp::Add,
        BinaryOp::Sub,
        BinaryOp::Mul,
        BinaryOp::MulDecimal,
        BinaryOp::Div,
        BinaryOp::DivDecimal,
        BinaryOp::Rem,
        BinaryOp::Eq,
        BinaryOp::Ne,
        BinaryOp::Lt,
        BinaryOp::Le,
        BinaryOp::Gt,
        BinaryOp::Ge,
        BinaryOp::And,
        BinaryOp::Or,
        BinaryOp::Min,
        BinaryOp::Max,
    ];
}

/// An expression. Evaluating one has no effect and cannot fail; both arms of `Select` are evaluated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Expr {
    /// A literal or a folded constant.
    Const(i64),
    /// Context slot: a field of the trigger.
    Field(u16),
    /// Parameter page slot.
    Param(u16),
    /// `rate(counter)`: the count in the window, supplied by the host.
    Rate(u16),
    /// `active(timer)`: 0 or 1, supplied by the host.
    Active(u16),
    /// The context's `now_ms`.
    Now,
    /// Logical NOT.
    Not(Box<Expr>),
    /// Negation.
    Neg(Box<Expr>),
    /// Absolute value.
    Abs(Box<Expr>),
    /// A binary operation.
    Binary(BinaryOp, Box<Expr>, Box<Expr>),
    /// `condition ? then : otherwise`.
    Select(Box<Expr>, Box<Expr>, Box<Expr>),
    /// `chance(p)`: 1 when draw number `draw` of the rule falls under `p` (a decimal in [0, 1]).
    Chance {
        /// Probability × 10⁶.
        p: Box<Expr>,
        /// The rule's name hash, mixed into the seed (see [`crate::rng`]).
        rule_hash: u64,
        /// Number of the draw within the rule.
        draw: u32,
    },
    /// `bucket(n)`: the player's stable bucket in `0..n`, `1 ≤ n ≤ 2³¹`. Computed like `pick`, with the
    /// player id as the seed, `salt` as the rule hash and draw number 0.
    Bucket {
        /// Number of buckets.
        n: Box<Expr>,
        /// Name hash of the rule, condition or table that holds the call, so that a condition
        /// splits players in the same way in every rule.
        salt: u64,
    },
    /// `pick(n)`: a uniform integer in `0..n`, `1 ≤ n ≤ 2³¹`.
    Pick {
        /// Number of outcomes.
        n: Box<Expr>,
        /// As in `Chance`.
        rule_hash: u64,
        /// As in `Chance`.
        draw: u32,
    },
}

/// A named value of an outcome's payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PayloadDef {
    /// Key in the payload.
    pub name: String,
    /// Type of the value.
    pub ty: Type,
    /// The expression that computes the value.
    pub value: Expr,
}

/// Whether an outcome goes back to the caller or to the whole fleet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Audience {
    /// `emit`: returned to the caller of the evaluation.
    Caller,
    /// `broadcast`: a cluster event.
    Cluster,
}

/// The loot that an outcome asks the host to roll.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LootDef {
    /// Index of the table.
    pub table: u16,
    /// Number of rolls. The checker keeps it within 0..=1,000.
    pub count: Expr,
    /// First draw number of the rolls; the rule's expressions use the numbers below.
    pub draw_base: u32,
}

/// One `emit` or `broadcast` of a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutcomeDef {
    /// The outcome's label, for example `drop` or `dragon.spawn`.
    pub name: String,
    /// The outcome's recipient.
    pub audience: Audience,
    /// Loot, when the outcome names a table.
    pub loot: Option<LootDef>,
    /// Payload values in declaration order.
    pub payload: Vec<PayloadDef>,
}

/// The policy for a rule whose fragment fails at run time. It does not apply to out-of-range inputs, which
/// are rejected earlier, or to disabled fragments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnFault {
    /// The rule counts as not fired.
    Skip,
    /// The whole evaluation is an error.
    Fail,
}

/// One rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleDef {
    /// Rule name, unique within the rule set.
    pub name: String,
    /// [`crate::rng::name_hash`] of the name.
    pub hash: u64,
    /// The condition under which the rule fires.
    pub when: Expr,
    /// The 1 to 8 outcomes that the rule produces when it fires.
    pub outcomes: Vec<OutcomeDef>,
    /// Policy for evaluation failures.
    pub on_fault: OnFault,
}

/// The eligibility mask that a fragment computes for a loot table's entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MaskDef {
    /// Index of the table.
    pub table: u16,
    /// One expression per entry in declared order; `Const(1)` for the unconditional ones.
    pub entries: Vec<Expr>,
}

/// The rules of one source file for one trigger or timer: one WebAssembly module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FragmentDef {
    /// `<file stem>/<trigger>` or `<file stem>/timer.<timer>`.
    pub name: String,
    /// The trigger or timer that runs the fragment.
    pub on: On,
    /// Rules in declared order: rule `i` is bit `i` of the result.
    pub rules: Vec<RuleDef>,
    /// Masks of every table with conditional entries that an outcome of this fragment can reach.
    pub masks: Vec<MaskDef>,
}

/// A whole checked rule set. All vectors are in an order that depends on the sources' text and
/// names alone (files sorted by name), so equal sources make equal programs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Program {
    /// Name of the rule set.
    pub ruleset: String,
    /// Version of the language.
    pub dialect: u32,
    /// Name of the context schema, for example `hunt@3`.
    pub context: String,
    /// Interned symbols.
    pub symbols: Vec<String>,
    /// Enums.
    pub enums: Vec<EnumDef>,
    /// Parameters.
    pub params: Vec<ParamDef>,
    /// Triggers.
    pub triggers: Vec<TriggerDef>,
    /// Counters.
    pub counters: Vec<CounterDef>,
    /// Timers.
    pub timers: Vec<TimerDef>,
    /// Loot tables.
    pub tables: Vec<TableDef>,
    /// Fragments, sorted by name.
    pub fragments: Vec<FragmentDef>,
}

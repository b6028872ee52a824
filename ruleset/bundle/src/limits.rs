//! The size limits of a bundle. They are checked before memory is allocated.

/// Maximum size of an encoded [`crate::manifest::Manifest`], checked before decoding.
pub const MANIFEST_BYTES_MAX: usize = 1 << 20;

/// Maximum total size of a bundle's fragments, and of an upload's body.
pub const BUNDLE_BYTES_MAX: usize = 64 << 20;

/// Maximum length of a rule set, fragment or context name, and of an interned string.
pub const NAME_BYTES_MAX: usize = 128;

/// Maximum length of a version string.
pub const VERSION_BYTES_MAX: usize = 64;

/// Maximum size of a code fragment (one WebAssembly module).
pub const CODE_BYTES_MAX: usize = 64 << 10;

/// Maximum size of a data segment (schema, parameters, loot tables, timers).
pub const DATA_BYTES_MAX: usize = 16 << 20;

/// Maximum number of fragments per bundle.
pub const FRAGMENTS_MAX: usize = 8_192;

/// Newest version of the rule language that this build reads; 1 is the oldest.
pub const DIALECT: u32 = 1;

/// Maximum number of enums per rule set.
pub const ENUMS_MAX: usize = 1_024;

/// Maximum number of values per enum.
pub const ENUM_VALUES_MAX: usize = 4_096;

/// Maximum number of triggers per rule set.
pub const TRIGGERS_MAX: usize = 1_024;

/// Maximum number of fields per trigger.
pub const FIELDS_MAX: usize = 64;

/// Maximum number of parameters per rule set: half the capacity of the parameter page.
pub const PARAMS_MAX: usize = 4_096;

/// Maximum number of overrides per parameter.
pub const OVERRIDES_MAX: usize = 64;

/// Maximum number of distinct override scopes (zone, shard or both) per rule set.
pub const SCOPES_MAX: usize = 4_096;

/// Maximum length of a zone or shard name.
pub const SCOPE_NAME_BYTES_MAX: usize = 128;

/// Maximum number of counters per rule set.
pub const COUNTERS_MAX: usize = 256;

/// Maximum number of timers per rule set.
pub const TIMERS_MAX: usize = 1_024;

/// Maximum number of excluded dates or date ranges per timer.
pub const EXCEPT_MAX: usize = 64;

/// Maximum number of days in one excluded range.
pub const EXCEPT_DAYS_MAX: u32 = 366;

/// Maximum timer jitter in milliseconds: one day.
pub const JITTER_MS_MAX: u64 = 86_400_000;

/// Maximum number of loot tables per rule set. Large games have on the order of ten thousand.
pub const TABLES_MAX: usize = 32_768;

/// Maximum number of entries per loot table: the width of an eligibility mask.
pub const ENTRIES_MAX: usize = 64;

/// Maximum number of pities per loot table.
pub const PITIES_MAX: usize = 8;

/// Maximum number of draws per roll of a table.
pub const TABLE_ROLLS_MAX: u32 = 100;

/// Maximum pity threshold, in misses.
pub const PITY_AFTER_MAX: u32 = 100_000;

/// The value at which a player's miss count saturates. It is ten times the maximum threshold, because player
/// state outlives a version that lowers `after`.
pub const MISSES_MAX: u32 = 1_000_000;

/// Maximum number of symbols per rule set.
pub const SYMBOLS_MAX: usize = 65_535;

/// Maximum number of interned strings per manifest.
pub const STRINGS_MAX: usize = 16_384;

/// Maximum number of signatures per manifest.
pub const SIGNATURES_MAX: usize = 16;

/// Maximum number of keys per key list.
pub const KEYS_MAX: usize = 64;

/// Bytes that an evaluator keeps for one counter of one player: the window's sub-buckets and their
/// sum. The SDK's window is exactly this large, which its build asserts.
pub const COUNTER_PLAYER_BYTES: u64 = 56;

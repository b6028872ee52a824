//! Compiler limits. They are enforced before memory is allocated, and exceeding one is an error that states
//! the limit. Unless noted, the values follow from the language's design, or are estimates with tenfold
//! headroom over real rule sets. Bundle readers enforce the same limits.

use crate::limits;

/// Maximum size of a source file.
pub const SOURCE_BYTES_MAX: usize = 1 << 20;
/// Maximum total size of all source files.
pub const RULESET_BYTES_MAX: usize = 16 << 20;
/// Maximum number of source files.
pub const FILE_COUNT_MAX: usize = 1_024;
/// Maximum size of a file's syntax tree arena.
pub const TREE_BYTES_MAX: usize = 128 << 10;
/// Maximum nesting depth of blocks, brackets, unary operators and conditionals.
pub const NESTING_MAX: u32 = 32;
/// Maximum height of an expression tree. Each operator of a chain such as `a && b && …` adds one.
pub const EXPRESSION_HEIGHT_MAX: u8 = 128;
/// Maximum number of binary operators on a path from an expression's root to a leaf, counting whole chains.
/// Matches the limit of other HCL tools.
pub const OPERATOR_COUNT_MAX: u32 = 127;
/// Maximum height of an expression after inlining conditions.
pub const EXPANDED_HEIGHT_MAX: u32 = 192;
/// Maximum length of a name.
pub const NAME_BYTES_MAX: usize = 128;
/// Maximum length of a string literal.
pub const STRING_BYTES_MAX: usize = 4_096;
/// Maximum number of errors listed per compilation.
pub const ERROR_COUNT_MAX: usize = 500;
/// Maximum number of values per enum.
pub const ENUM_VALUE_COUNT_MAX: usize = limits::ENUM_VALUES_MAX;
/// Maximum number of enums.
pub const ENUM_COUNT_MAX: usize = limits::ENUMS_MAX;
/// Maximum number of fields per trigger.
pub const FIELD_COUNT_MAX: usize = limits::FIELDS_MAX;
/// Maximum number of triggers.
pub const TRIGGER_COUNT_MAX: usize = limits::TRIGGERS_MAX;
/// Maximum number of parameters; the parameter page holds 8,192.
pub const PARAM_COUNT_MAX: usize = limits::PARAMS_MAX;
/// Maximum number of overrides per parameter.
pub const OVERRIDE_COUNT_MAX: usize = limits::OVERRIDES_MAX;
/// Maximum number of distinct zones, shards and zone-shard pairs in overrides.
pub const SCOPE_COUNT_MAX: usize = limits::SCOPES_MAX;
/// Maximum length of a zone or shard name.
pub const SCOPE_NAME_BYTES_MAX: usize = limits::SCOPE_NAME_BYTES_MAX;
/// Maximum number of counters; each takes a context slot.
pub const COUNTER_COUNT_MAX: usize = limits::COUNTERS_MAX;
/// Maximum number of timers; each takes a context slot.
pub const TIMER_COUNT_MAX: usize = limits::TIMERS_MAX;
/// Maximum number of loot tables.
pub const TABLE_COUNT_MAX: usize = limits::TABLES_MAX;
/// Maximum number of entries per loot table; each takes one bit of the eligibility mask.
pub const ENTRY_COUNT_MAX: usize = limits::ENTRIES_MAX;
/// Maximum sum of a loot table's weights.
pub const WEIGHT_SUM_MAX: u64 = 1 << 31;
/// Maximum number of items that one entry drops.
pub const ITEM_COUNT_MAX: u32 = 1_000_000;
/// Maximum number of rolls that one entry requests from a nested table.
pub const ENTRY_ITEMS_MAX: u32 = 1_000;
/// Maximum number of draws per roll of a table.
pub const TABLE_ROLLS_MAX: u32 = limits::TABLE_ROLLS_MAX;
/// Maximum number of `pity` blocks per loot table.
pub const PITY_COUNT_MAX: usize = limits::PITIES_MAX;
/// Maximum pity threshold, in misses.
pub const PITY_AFTER_MAX: u32 = limits::PITY_AFTER_MAX;
/// Maximum number of rolls that one outcome requests.
pub const LOOT_COUNT_MAX: i64 = 1_000;
/// Maximum worst-case number of draws per outcome, including nested tables.
pub const OUTCOME_DRAWS_MAX: u64 = 100_000;
/// Maximum nesting depth of loot tables.
pub const TABLE_DEPTH_MAX: u32 = 16;
/// Maximum number of conditions.
pub const CONDITION_COUNT_MAX: usize = 16_384;
/// Maximum number of rules.
pub const RULE_COUNT_MAX: usize = 16_384;
/// Maximum number of rules per fragment. A file's syntax tree fits about 700 at most.
pub const FRAGMENT_RULE_COUNT_MAX: usize = 512;
/// Maximum number of outcomes per rule.
pub const OUTCOME_COUNT_MAX: usize = 8;
/// Maximum number of payload values per outcome.
pub const PAYLOAD_COUNT_MAX: usize = 32;
/// Maximum number of distinct symbols.
pub const SYMBOL_COUNT_MAX: usize = limits::SYMBOLS_MAX;
/// Maximum number of expression nodes per rule, after inlining conditions.
pub const RULE_NODE_COUNT_MAX: u32 = 4_096;
/// Maximum number of expression nodes per fragment. At about six bytes each, code stays near 64 KiB.
pub const FRAGMENT_NODE_COUNT_MAX: u32 = 16_384;
/// Maximum number of expression nodes per rule set, which bounds compile time.
pub const RULESET_NODE_COUNT_MAX: u32 = 1 << 20;
/// Largest count that a host may supply for a counter; counts saturate there.
pub const COUNTER_MAX: i64 = 1_000_000;
/// Longest window of a counter, seven days.
pub const WINDOW_MS_MAX: i64 = 7 * 86_400_000;
/// Shortest period of a timer, one second.
pub const PERIOD_MS_MIN: i64 = 1_000;
/// Longest period of a timer, 366 days.
pub const PERIOD_MS_MAX: i64 = 366 * 86_400_000;
/// Longest duration of a timer, 366 days.
pub const ACTIVE_MS_MAX: i64 = 366 * 86_400_000;
/// Longest jitter of a timer, one day.
pub const JITTER_MS_MAX: i64 = limits::JITTER_MS_MAX as i64;
/// Maximum number of exceptions (dates or date ranges) per timer.
pub const EXCEPT_COUNT_MAX: usize = limits::EXCEPT_MAX;
/// Maximum length of one exception, in days.
pub const EXCEPT_DAYS_MAX: u32 = limits::EXCEPT_DAYS_MAX;
/// Maximum number of `files` blocks.
pub const FILE_SET_COUNT_MAX: usize = 256;
/// Maximum number of data tables.
pub const DATA_TABLE_COUNT_MAX: usize = crate::content::TABLES_MAX;
/// Maximum number of columns per data table.
pub const COLUMN_COUNT_MAX: usize = crate::content::COLUMNS_MAX;
/// Maximum total number of enum values in columns and list parameters, which each copy their enum.
pub const ENUM_COPY_COUNT_MAX: usize = 1 << 20;
/// Maximum number of rows that a `lookup` key can reach. At five operations each, they fit in one rule.
pub const LOOKUP_ROW_COUNT_MAX: usize = 512;
/// Version of the language that this compiler reads.
pub const DIALECT: i64 = limits::DIALECT as i64;

//! Compile-time check that the public names of release 0.1 still exist.

#![allow(unused_imports, reason = "naming them is the test")]

use cairn_ruleset::breaking::{Finding as _, RULES as _, compare as _};
use cairn_ruleset::bundle_error::BundleError as _;
use cairn_ruleset::calendar::{
    Calendar as _, OVERLAPS_MAX as _, Overlap as _, PERIOD_MS_MAX as _, PeriodError as _,
    TIMER_WINDOWS_MAX as _, TimeZone as _, WINDOWS_MAX as _, Window as _, calendar as _,
    document as _,
};
use cairn_ruleset::cases::{
    CASE_COUNT_MAX as _, CASES_READ_MAX as _, CASES_SIZE_MAX as _, Case as _, Clausal as _,
    Coverage as _, Decision as _, Difference as _, EXPECT_COUNT_MAX as _, Expect as _, Fell as _,
    Given as _, Item as _, Kind as _, Meant as _, ROW_COUNT_MAX as _, RuleAt as _,
    TEST_COUNT_MAX as _, TEST_NAME_BYTES_MAX as _, Wanted as _, context as _, interpret as _,
    judge as _, judge_while as _, left_out as _, params as _, unsaid as _,
};
use cairn_ruleset::codegen::{Language as _, generate as _, schema_hash as _};
use cairn_ruleset::contents::{Code as _, Contents as _, Written as _};
use cairn_ruleset::context::{ContextView as _, write as _};
use cairn_ruleset::cost::{
    COUNTER_BYTES as _, Cost as _, FragmentCost as _, RuleCost as _, fragment as _,
};
use cairn_ruleset::emit::rust::{fragment_names as _, module as _, module_name as _};
use cairn_ruleset::emit::{
    BuildError as _, Builder as _, Built as _, bundle as _, encode as _, fragment as _,
};
use cairn_ruleset::envelope::{
    ENVELOPE_BYTES_MAX as _, ENVELOPE_FORMAT as _, Envelope as _, MANIFEST_DOMAIN as _,
};
use cairn_ruleset::explain::{Explained as _, explain as _};
use cairn_ruleset::image::{
    EntryView as _, FieldView as _, FragmentView as _, IMAGE_FORMAT as _, Image as _,
    ImageError as _, OverrideView as _, ParamView as _, TableView as _, TriggerView as _,
    build as _,
};
use cairn_ruleset::import::{
    ATOM_COUNT_MAX as _, CASE_COUNT_MAX as _, DOCUMENT_BYTES_MAX as _, DOCUMENT_COUNT_MAX as _,
    DocumentError as _, Effect as _, Fate as _, IMPORT_BYTES_MAX as _, ImportError as _,
    Imported as _, Input as _, Item as _, LINE_COUNT_MAX as _, NESTING_MAX as _,
    NODE_COUNT_MAX as _, Report as _, Target as _, loot_tables as _, suggest as _, values as _,
};
use cairn_ruleset::inclusion::{Proof as _, root as _};
use cairn_ruleset::interp::{Fault as _, eval as _, run as _, value as _};
use cairn_ruleset::ir::{
    Audience as _, BinaryOp as _, CounterDef as _, DECIMAL_ONE as _, Days as _, EntryDef as _,
    EnumDef as _, Except as _, Expr as _, FieldDef as _, FragmentDef as _, INSTANT_MAX as _,
    Loot as _, LootDef as _, MaskDef as _, Missed as _, On as _, OnFault as _, OutcomeDef as _,
    OverrideDef as _, ParamDef as _, PayloadDef as _, PityDef as _, Program as _, RuleDef as _,
    Schedule as _, Slot as _, TableDef as _, TimerDef as _, TriggerDef as _, Type as _,
};
use cairn_ruleset::key::{
    KeyError as _, KeyId as _, PUBLIC_KEY_HEADER as _, PublicKey as _, SECRET_KEY_HEADER as _,
    SecretKey as _, Signature as _,
};
use cairn_ruleset::lang::ide::{
    Analysis as _, Completion as _, CompletionKind as _, Encoding as _, Fold as _, Hover as _,
    LineStarts as _, Lines as _, Outline as _, RenameError as _, Vocabulary as _, vocabulary as _,
};
use cairn_ruleset::lang::limits::{
    ACTIVE_MS_MAX as _, CONDITION_COUNT_MAX as _, COUNTER_COUNT_MAX as _, COUNTER_MAX as _,
    DIALECT as _, ENTRY_COUNT_MAX as _, ENTRY_ITEMS_MAX as _, ENUM_COUNT_MAX as _,
    ENUM_VALUE_COUNT_MAX as _, ERROR_COUNT_MAX as _, EXCEPT_COUNT_MAX as _, EXCEPT_DAYS_MAX as _,
    EXPANDED_HEIGHT_MAX as _, EXPRESSION_HEIGHT_MAX as _, FIELD_COUNT_MAX as _,
    FILE_COUNT_MAX as _, FRAGMENT_NODE_COUNT_MAX as _, FRAGMENT_RULE_COUNT_MAX as _,
    JITTER_MS_MAX as _, LOOT_COUNT_MAX as _, NAME_BYTES_MAX as _, NESTING_MAX as _,
    OPERATOR_COUNT_MAX as _, OUTCOME_COUNT_MAX as _, OUTCOME_DRAWS_MAX as _,
    OVERRIDE_COUNT_MAX as _, PARAM_COUNT_MAX as _, PAYLOAD_COUNT_MAX as _, PERIOD_MS_MAX as _,
    PERIOD_MS_MIN as _, PITY_AFTER_MAX as _, PITY_COUNT_MAX as _, RULE_COUNT_MAX as _,
    RULE_NODE_COUNT_MAX as _, RULESET_BYTES_MAX as _, RULESET_NODE_COUNT_MAX as _,
    SCOPE_COUNT_MAX as _, SCOPE_NAME_BYTES_MAX as _, SOURCE_BYTES_MAX as _, STRING_BYTES_MAX as _,
    SYMBOL_COUNT_MAX as _, TABLE_COUNT_MAX as _, TABLE_DEPTH_MAX as _, TABLE_ROLLS_MAX as _,
    TIMER_COUNT_MAX as _, TREE_BYTES_MAX as _, TRIGGER_COUNT_MAX as _, WEIGHT_SUM_MAX as _,
    WINDOW_MS_MAX as _,
};
use cairn_ruleset::lang::{
    Checked as _, Clause as _, Code as _, ConditionDef as _, Diagnostic as _, Edit as _,
    FormatError as _, Outline as _, Owner as _, Part as _, SUFFIX as _, Severity as _, Shape as _,
    Source as _, Span as _, TEST_SUFFIX as _, TRACE_SIZE_MAX as _, Tested as _, Trace as _,
    check as _, check_with_cases as _, check_with_trace as _, format as _, imports as _,
    line_col as _, page as _, page_names as _,
};
use cairn_ruleset::layout::{
    ABI as _, ABI_AT as _, CTX_OFFSET as _, CTX_SLOTS_MAX as _, HEADER_BYTES as _, LOOT_SLOTS as _,
    MEMORY_BYTES as _, MEMORY_PAGES as _, NOW_AT as _, OUT_OFFSET as _, OUT_SLOTS_MAX as _,
    OutShape as _, PARAMS_MAX as _, PARAMS_OFFSET as _, PLAYER_AT as _, Record as _, SEED_AT as _,
    TRIGGER_AT as _, context_bytes as _, slot_at as _,
};
use cairn_ruleset::limits::{
    BUNDLE_BYTES_MAX as _, CODE_BYTES_MAX as _, COUNTER_PLAYER_BYTES as _, COUNTERS_MAX as _,
    DATA_BYTES_MAX as _, DIALECT as _, ENTRIES_MAX as _, ENUM_VALUES_MAX as _, ENUMS_MAX as _,
    EXCEPT_DAYS_MAX as _, EXCEPT_MAX as _, FIELDS_MAX as _, FRAGMENTS_MAX as _, JITTER_MS_MAX as _,
    KEYS_MAX as _, MANIFEST_BYTES_MAX as _, MISSES_MAX as _, NAME_BYTES_MAX as _,
    OVERRIDES_MAX as _, PARAMS_MAX as _, PITIES_MAX as _, PITY_AFTER_MAX as _,
    SCOPE_NAME_BYTES_MAX as _, SCOPES_MAX as _, SIGNATURES_MAX as _, STRINGS_MAX as _,
    SYMBOLS_MAX as _, TABLE_ROLLS_MAX as _, TABLES_MAX as _, TIMERS_MAX as _, TRIGGERS_MAX as _,
    VERSION_BYTES_MAX as _,
};
use cairn_ruleset::loot::{
    DEPTH_MAX as _, Drop as _, Entry as _, Gives as _, Head as _, LootError as _, Pity as _,
    ROLLS_MAX as _, Roll as _, Tables as _, roll as _,
};
use cairn_ruleset::manifest::{
    FragmentEntry as _, FragmentKind as _, MANIFEST_FORMAT as _, Manifest as _, Provenance as _,
    version_is_valid as _,
};
use cairn_ruleset::meta::{
    FORMAT as _, FragmentMeta as _, LootMeta as _, LootTables as _, MetaError as _,
    OutcomeMeta as _, Override as _, PARAMS_FORMAT as _, ParamMeta as _, Params as _,
    PayloadMeta as _, RuleMeta as _, SECTION as _, SEGMENT_BYTES_MAX as _, Schema as _,
    Segment as _, Segments as _, Timers as _, context_hash as _,
};
use cairn_ruleset::page::{Key as _, Page as _};
use cairn_ruleset::pity::{Misses as _, PityError as _};
use cairn_ruleset::plan::{
    Action as _, Change as _, Decision as _, Detail as _, Interpreted as _, Kind as _,
    Machine as _, Plan as _, Version as _, Witness as _, plan as _,
};
use cairn_ruleset::reads::Reads as _;
use cairn_ruleset::rng::{
    GAMMA as _, MIX_1 as _, MIX_2 as _, chance as _, draw as _, draw_step as _, mix as _,
    name_hash as _, rule_state as _, scale as _, seed_state as _,
};
use cairn_ruleset::schedule::{
    Change as _, Clockwork as _, EXPRESSION_BYTES_MAX as _, PERIOD_MS_MAX as _, PERIOD_MS_MIN as _,
    Plan as _, ScheduleError as _, YEARS as _, Zones as _, active_at as _, date_text as _,
    falls_on as _, is_short_zone as _, zone_names as _, zone_of as _,
};
use cairn_ruleset::schema_hash::schema_hash as _;
use cairn_ruleset::scope::{Origin as _, Scope as _, ScopeError as _, check_name as _};
use cairn_ruleset::sim::interval::{Z_999 as _, wilson as _};
use cairn_ruleset::sim::odds::{
    Declared as _, STATES_MAX as _, STEPS_MAX as _, declared as _, declared_within as _,
};
use cairn_ruleset::sim::plot::{BARS_MAX as _, Bar as _, percent as _, svg as _};
use cairn_ruleset::sim::{
    Plan as _, ROLLS_PER_PLAYER as _, ROLLS_PER_PLAYER_MAX as _, ROWS_MAX as _, RUNS_MAX as _,
    Row as _, SimError as _, Tally as _, Wide as _, Worth as _, players as _,
};
use cairn_ruleset::trust::{
    KEY_LIST_FORMAT as _, KeyEntry as _, KeyList as _, Role as _, SignedKeyList as _,
    Threshold as _, Trust as _, TrustError as _,
};
use cairn_ruleset::upload::{
    UPLOAD_BYTES_MAX as _, UPLOAD_FORMAT as _, Upload as _, distinct as _, head as _,
};
use cairn_ruleset::value::{
    Names as _, Value as _, ValueError as _, check as _, decimal_text as _, duration_text as _,
    instant_text as _, parse as _, parse_decimal as _, parse_duration as _, parse_instant as _,
};
use cairn_ruleset::whitelist::{
    COST_MAX as _, FUNCTIONS_MAX as _, LOCALS_MAX as _, OUTCOMES_MAX as _, Proof as _,
    RULES_MAX as _, TYPES_MAX as _, WhitelistError as _, examine as _, prove as _,
};

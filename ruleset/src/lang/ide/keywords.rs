//! The language's keywords, each with its editor documentation.
//!
//! Attributes and blocks come from the checker's schemas, and functions from its table of
//! built-ins. A test fails if one of them is undocumented here.

use crate::lang::check::builtins::BUILTINS;
use crate::lang::declare::shape::Schema;
use crate::lang::declare::{
    audiences, blocks, data_tables, file_sets, loot, overrides, params, pity, ruleset_block,
    timers, triggers,
};
use crate::lang::lower::{budget, program};
use crate::lang::syntax::parser::TOP_BLOCKS;
use crate::lang::{cases, imports};

/// Every kind of block.
pub(super) const SCHEMAS: [&Schema; 24] = [
    &ruleset_block::RULESET,
    &imports::IMPORT,
    &budget::BUDGET,
    &blocks::ENUM,
    &triggers::TRIGGER,
    &params::PARAM,
    &overrides::OVERRIDE,
    &audiences::AUDIENCE,
    &audiences::EXPERIMENT,
    &blocks::COUNTER,
    &blocks::CONDITION,
    &timers::TIMER,
    &loot::TABLE,
    &data_tables::DATA_TABLE,
    &data_tables::COLUMN,
    &file_sets::FILES,
    &program::RULE,
    &loot::ENTRY,
    &pity::PITY,
    &program::EMIT,
    &program::BROADCAST,
    &cases::TEST,
    &cases::ROW,
    &cases::expect::EXPECT,
];

pub(super) fn schema(kind: &str) -> Option<&'static Schema> {
    SCHEMAS.into_iter().find(|schema| schema.kind == kind)
}

/// Kind, documentation and snippet body of each block.
const BLOCKS: &[(&str, &str, &str)] = &[
    (
        "import",
        "Adds a file from outside the rule set's folder; the label is its path relative to this file.",
        "",
    ),
    (
        "budget",
        "Cost limits of the rule set. Exceeding one is an error that marks the largest contributors.",
        "  fragment_operations = ${2:2000}\n",
    ),
    (
        "ruleset",
        "Names the rule set, the version of the language and the context that games supply. Exactly one in all files.",
        "  dialect = 1\n  context = \"${2:game}@1\"\n",
    ),
    (
        "enum",
        "A closed list of values, such as the zones of a game.",
        "  values = [\"${2:first}\"]\n",
    ),
    (
        "trigger",
        "An occurrence in one game instance; its fields are the inputs that the instance supplies.",
        "  fields = {\n    ${2:level} = ${3:int(1, 100)}\n  }\n",
    ),
    (
        "param",
        "A tunable value that can change without editing a rule.",
        "  type    = ${2:decimal}\n  default = ${3:1.0}\n  range   = [${4:0.0}, ${5:10.0}]\n  doc     = \"${6}\"\n",
    ),
    (
        "override",
        "Another value of this parameter for a zone, a shard, some players or a time. The first match by player or time wins, then: shard of a zone, shard, zone, default.",
        "  zone  = \"${2:eu-west}\"\n  value = ${3:1.0}\n",
    ),
    ("audience", "A list of players, or a stable share of all players.", "  share = ${2:0.05}\n"),
    (
        "experiment",
        "Splits players into arms that are the same in every rule and parameter.",
        "  arms = { control = 1, ${2:treatment} = 1 }\n",
    ),
    (
        "counter",
        "How often a trigger happened to a player in a sliding window. Read it with `rate(name)`.",
        "  on     = ${2:trigger_name}\n  per    = player\n  window = \"${3:1m}\"\n",
    ),
    (
        "condition",
        "A named boolean expression, checked for each trigger that uses it.",
        "  when = ${2:true}\n",
    ),
    (
        "timer",
        "Fires on a cron schedule in a time zone, or at a fixed interval; with a duration it is active after each instant.",
        "  cron     = \"${2:0 20 * * FRI}\"\n  zone     = \"${3:Europe/Paris}\"\n  duration = \"${4:2h}\"\n",
    ),
    (
        "loot_table",
        "Entries drawn by weight, in proportion to the sum of the weights that are eligible.",
        "  entry \"${2:name}\" { weight = ${3:1} }\n",
    ),
    (
        "data_table",
        "A typed table whose rows come from a spreadsheet, JSON or YAML file. Games read its rows; rules use `lookup`.",
        "  from = \"${2:items.csv}\"\n  key  = \"${3:id}\"\n\n  column \"${3:id}\" { type = ${4:symbol} }\n",
    ),
    ("column", "A column of a data table, with the type of its cells.", "  type = ${2:text}\n"),
    (
        "files",
        "A folder that every version carries byte for byte. The label is the first component of its files' paths.",
        "  from = \"${2:config}\"\n",
    ),
    (
        "rule",
        "Fires on a trigger or a timer and returns one to eight outcomes.",
        "  on   = ${2:trigger_name}\n  when = ${3:true}\n  emit \"${4:name}\" {}\n",
    ),
    (
        "entry",
        "An item or nested table that a table can drop, with its weight.",
        "  weight = ${2:1}\n",
    ),
    ("pity", "Bounds how long a player waits for an entry of this table.", "  after = ${2:50}\n"),
    (
        "emit",
        "Returns an outcome to the caller. Attributes are the values of the payload; `table` and `count` request loot.",
        "  $2\n",
    ),
    (
        "broadcast",
        "A cluster event, once for the whole fleet. Attributes are the values of the payload; `table` and `count` request loot.",
        "  $2\n",
    ),
    (
        "test",
        "Specifies the expected result for one input. Not part of the build.",
        "  on      = ${2:trigger_name}\n  trigger = { $3 }\n  fired   = [$4]\n",
    ),
    ("expect", "An expected outcome, named by the label, with its values.", "  payload = { $2 }\n"),
];

/// Block kind, name, value syntax and documentation of each attribute. An empty kind matches any block.
const ATTRIBUTES: &[(&str, &str, &str, &str)] = &[
    ("budget", "fragment_operations", "whole number", "Maximum operations per evaluation."),
    ("budget", "fragment_bytes", "whole number", "Maximum size of a compiled fragment, in bytes."),
    ("budget", "player_bytes", "whole number", "Maximum counter bytes per player."),
    ("ruleset", "dialect", "whole number", "Version of the language; this compiler reads 1."),
    (
        "ruleset",
        "context",
        "\"name@version\"",
        "The context schema that games supply, for example `\"hunt@3\"`.",
    ),
    (
        "enum",
        "values",
        "[\"name\", …]",
        "The values, at most 4,096. They are numbered in order: append, never reorder.",
    ),
    (
        "trigger",
        "fields",
        "{ name = type, … }",
        "The inputs that a game supplies, each with its type and range; hosts enforce the range.",
    ),
    (
        "override",
        "zone",
        "\"name\"",
        "The zone where it applies, as configured on agents and games.",
    ),
    (
        "override",
        "shard",
        "\"name\"",
        "The shard where it applies; with `zone`, only in that zone.",
    ),
    ("override", "audience", "audience", "The players to whom it applies."),
    ("override", "arm", "experiment.arm", "The arm to whose players it applies."),
    ("override", "from", "\"instant\"", "The first instant at which it applies."),
    ("override", "until", "\"instant\"", "The first instant at which it no longer applies."),
    ("override", "during", "timer", "It applies only while this timer is active."),
    ("override", "variant", "\"text\"", "The name that reads report with this value."),
    ("audience", "players", "[id, …]", "Numbers, or strings such as UUIDs."),
    ("audience", "share", "decimal", "A fraction of all players. Raising it keeps its players."),
    ("audience", "id", "\"text\"", "Selects the share's players. Default: the name."),
    ("experiment", "arms", "{ name = weight, … }", "The arms. Changing them moves players."),
    ("experiment", "share", "decimal", "The fraction of players that is enrolled. Default 1."),
    ("experiment", "id", "\"text\"", "Selects the players and their arms. Default: the name."),
    ("experiment", "external", "true or false", "Whether games read the arm directly."),
    ("override", "value", "literal", "The overriding value, within the parameter's range."),
    (
        "param",
        "type",
        "type",
        "`bool`, `int`, `decimal`, `duration`, `instant`, an enum, `text` or `list(…)`.",
    ),
    (
        "param",
        "default",
        "literal",
        "The value where no override applies. Changing it leaves all compiled code unchanged.",
    ),
    (
        "param",
        "range",
        "[smallest, largest]",
        "Inclusive bounds. The compiler's checks cover the whole range.",
    ),
    ("param", "unit", "\"text\"", "The unit, for display only."),
    ("param", "doc", "\"text\"", "A description of the parameter's effect."),
    ("param", "external", "true or false", "Whether games read it directly, even if no rule does."),
    ("", "deprecated", "\"text\"", "What to use instead; every use becomes a warning."),
    ("counter", "on", "trigger", "The trigger to count."),
    ("counter", "per", "player", "The key by which hits are grouped."),
    (
        "counter",
        "window",
        "\"duration\"",
        "Length of the sliding window, one second to seven days.",
    ),
    ("condition", "when", "expression, bool", "The condition's expression."),
    (
        "timer",
        "cron",
        "\"m h dom mon dow\"",
        "Five fields: minute, hour, day of month, month, day of week.",
    ),
    (
        "timer",
        "zone",
        "\"IANA name\"",
        "The time zone that `cron` is read in, for example `\"Europe/Paris\"`.",
    ),
    (
        "timer",
        "every",
        "\"duration\"",
        "A period from one second to a year, instead of `cron` and `zone`.",
    ),
    ("timer", "duration", "\"duration\"", "How long `active(name)` is true after each instant."),
    (
        "timer",
        "until",
        "\"date time\"",
        "When the timer ends, in the local time of its zone, for example `\"2026-11-08 20:00\"`.",
    ),
    (
        "timer",
        "missed",
        "\"latest\", \"skip\" or \"fire\"",
        "Which instants fire late after a time without a leader: the latest, none or all. Default `\"latest\"`.",
    ),
    (
        "timer",
        "jitter",
        "\"duration\"",
        "Shifts each instant by less than this duration, identically on every node.",
    ),
    (
        "timer",
        "except",
        "[\"date\", \"date..date\"]",
        "Local dates on which the timer does not fire.",
    ),
    (
        "loot_table",
        "rolls",
        "n or [fewest, most]",
        "How many entries are drawn per requested roll. Default 1.",
    ),
    (
        "loot_table",
        "unique",
        "true or false",
        "Whether the draws of one roll are without replacement. Default false.",
    ),
    (
        "loot_table",
        "id",
        "\"text\"",
        "The game's identifier for the table; it can be rolled by this or by its name.",
    ),
    (
        "loot_table",
        "on",
        "trigger",
        "The trigger whose fields the entries' conditions read when the game rolls the table directly.",
    ),
    (
        "entry",
        "guaranteed",
        "true or false",
        "Given once per request in addition to what is drawn; has no weight.",
    ),
    (
        "pity",
        "after",
        "whole number",
        "The number of misses after which the next draw gives the entry.",
    ),
    (
        "pity",
        "soft_from",
        "whole number",
        "The number of misses from which the entry's weight increases.",
    ),
    (
        "pity",
        "soft_step",
        "whole number",
        "What each miss from `soft_from` on adds to the entry's weight.",
    ),
    ("pity", "or_better", "[\"entry\", …]", "Other entries whose drop also resets the miss count."),
    ("entry", "weight", "whole number", "Its share of the sum of all eligible weights."),
    (
        "entry",
        "chance",
        "n / d or decimal",
        "Its own probability on each roll, independent of the other entries; has no weight.",
    ),
    (
        "entry",
        "item",
        "\"text\"",
        "The item given, as the game calls it; without it, the entry's own name.",
    ),
    ("entry", "table", "loot table", "The table that is rolled instead of giving an item."),
    (
        "entry",
        "count",
        "n or [fewest, most]",
        "How many are given, or how often the table is rolled; 0 gives nothing. Default 1.",
    ),
    (
        "entry",
        "when",
        "expression, bool",
        "The entry is eligible only while this is true. It cannot use random draws.",
    ),
    (
        "data_table",
        "from",
        "\"path\"",
        "A CSV, TSV, XLSX, ODS, JSON or YAML file, relative to the rule set's folder, or a list of them.",
    ),
    (
        "data_table",
        "key",
        "\"column\"",
        "The column that identifies a row: a required int, enum, symbol or text. A list is a composite key, and `[]` numbers the rows.",
    ),
    ("data_table", "sheet", "\"name\"", "The sheet of a workbook."),
    ("data_table", "heading_row", "number", "The row of a sheet's headings."),
    ("data_table", "first_row", "number", "The first row of a sheet's data."),
    ("data_table", "comments", "[\"prefix\", …]", "Prefixes that disable a sheet's row."),
    (
        "data_table",
        "encoding",
        "\"name\"",
        "The encoding of a CSV or TSV file that is not Unicode.",
    ),
    ("data_table", "records", "\"key\"", "The key, or list of nested keys, of the records."),
    ("data_table", "doc", "\"text\"", "A description of the table."),
    (
        "column",
        "type",
        "type",
        "The type of the cells. Required unless the column has `references`.",
    ),
    (
        "column",
        "range",
        "[smallest, largest]",
        "Inclusive bounds of the cells or list items. Required if rules read the column.",
    ),
    ("column", "optional", "true or false", "Whether a cell may be empty. Default false."),
    (
        "column",
        "heading",
        "\"text\"",
        "The heading in the source, if it differs from the column's name.",
    ),
    ("column", "position", "number", "The source column, from 1. A `heading` must match it."),
    ("column", "default", "literal", "The value of empty cells."),
    ("column", "round", "\"nearest\", \"down\" or \"up\"", "Rounds excess decimals."),
    ("column", "time_zone", "\"name\"", "The IANA time zone of dates without an offset."),
    ("column", "format", "\"json\" or \"raw\"", "Reads any value as JSON, or a scalar as written."),
    (
        "column",
        "references",
        "data.name or loot",
        "Each value must be a key of that data table, or the name or id of a loot table.",
    ),
    ("column", "doc", "\"text\"", "A description of the column."),
    ("files", "from", "\"path\"", "The folder, relative to the rule set's folder."),
    (
        "files",
        "include",
        "[\"glob\", …]",
        "The files to carry, relative to `from`; without it, all.",
    ),
    ("files", "exclude", "[\"glob\", …]", "The files to leave out."),
    ("files", "unchecked", "[\"glob\", …]", "The files to carry without any check."),
    (
        "files",
        "schemas",
        "{ \"glob\" = \"path\", … }",
        "The JSON Schema that validates the matching files.",
    ),
    ("files", "json_comments", "[\"glob\", …]", "The JSON files that may have comments."),
    ("files", "templates", "[\"glob\", …]", "The files whose placeholders each agent fills in."),
    ("rule", "on", "trigger or timer.name", "The trigger or timer that runs the rule."),
    (
        "rule",
        "when",
        "expression, bool",
        "The rule fires only if this is true; without it, always.",
    ),
    (
        "rule",
        "on_fault",
        "\"skip\" or \"fail\"",
        "What a host does if the rule's fragment fails to run. Default `\"skip\"`.",
    ),
    ("emit", "table", "loot table", "The table that is rolled."),
    ("emit", "count", "expression, int", "How often it is rolled, 0 to 1,000. Default 1."),
    ("broadcast", "table", "loot table", "The table that is rolled."),
    ("broadcast", "count", "expression, int", "How often it is rolled, 0 to 1,000. Default 1."),
    ("test", "on", "trigger or timer.name", "The trigger or timer under test."),
    (
        "test",
        "trigger",
        "{ field = value, … }",
        "Fields of the trigger; omitted fields take their minimum.",
    ),
    ("test", "params", "{ name = value, … }", "Parameters that differ from their defaults."),
    ("test", "rates", "{ counter = hits, … }", "Counter values; omitted ones are 0."),
    (
        "test",
        "active",
        "{ timer = bool, … }",
        "Timers that are active or inactive; others follow their schedule at `now`.",
    ),
    ("test", "seed", "whole number", "The seed for random draws. Default 0."),
    ("test", "player", "number or \"id\"", "The player. Default 0, which is in no audience."),
    ("test", "audience", "audience", "Instead of `player`: picks a player of this audience."),
    ("test", "arm", "experiment.arm", "Instead of `player`: picks a player of this arm."),
    ("test", "zone", "\"name\"", "The game's zone, for parameters with overrides."),
    ("test", "shard", "\"name\"", "The game's shard, for parameters with overrides."),
    (
        "test",
        "pity",
        "{ table = { entry = misses, … }, … }",
        "The player's miss counts; omitted ones are 0.",
    ),
    ("test", "now", "\"instant\"", "The time; without one, no timer is active."),
    ("test", "fired", "[rule, …]", "Rules that fire."),
    ("test", "not_fired", "[rule, …]", "Rules that do not fire."),
    ("test", "fired_exactly", "[rule, …]", "All rules that fire, and no other."),
    ("test", "values", "{ name = value, … }", "Expected parameter values; they need no `on`."),
    ("test", "variants", "{ name = \"text\", … }", "Expected variants of parameters."),
    ("test", "cases", "[{ … }, …]", "Rows that each override the test's inputs and expectations."),
    (
        "expect",
        "rule",
        "rule",
        "The rule whose outcome is meant, when several have one of this name.",
    ),
    ("expect", "payload", "{ name = value, … }", "Values of the outcome."),
    ("expect", "rolls", "whole number", "How often its table is rolled."),
    ("expect", "loot", "{ item = count, … }", "The total count of each dropped item."),
    ("expect", "eligible", "[entry, …]", "Entries that can drop."),
    ("expect", "not_eligible", "[entry, …]", "Entries that cannot drop."),
    (
        "expect",
        "misses",
        "{ table = { entry = misses, … }, … }",
        "The player's miss counts after the outcome's rolls.",
    ),
    ("cases", "name", "\"text\"", "The row's name; by default, its number."),
];

/// Name and documentation of each function.
const FUNCTIONS: &[(&str, &str)] = &[
    ("min", "The smallest of 2 to 16 values of one type."),
    ("max", "The largest of 2 to 16 values of one type."),
    ("clamp", "The value, kept between the two bounds."),
    ("abs", "The value without its sign."),
    ("between", "Whether the value lies between the bounds, both included."),
    ("one_of", "Whether the value equals one of up to 64."),
    ("rate", "Hits of the player in the counter's window."),
    ("active", "Whether the timer is active."),
    ("since", "The duration from the instant to now."),
    (
        "chance",
        "True with this probability, a decimal from 0 to 1; determined by the evaluation's seed.",
    ),
    (
        "pick",
        "A uniformly drawn whole number from 0 to n − 1; determined by the evaluation's seed.",
    ),
    (
        "bucket",
        "A stable number from 0 to n − 1 for each player, independent in each rule, condition and loot table.",
    ),
    (
        "lookup",
        "The cell in the row with this key. The default is required if the row or the cell can be missing.",
    ),
];

/// Name, completion snippet and documentation of each type.
pub(super) const TYPES: &[(&str, &str, &str)] = &[
    ("bool", "bool", "`true` or `false`."),
    ("int", "int(${1:1}, ${2:100})", "Whole numbers in the range, both ends included."),
    ("decimal", "decimal(${1:0.0}, ${2:1.0})", "Numbers with six decimals, exact, never a float."),
    ("duration", "duration(\"${1:0s}\", \"${2:1h}\")", "Milliseconds."),
    ("instant", "instant", "Milliseconds since 1970, up to the year 9999."),
];

/// Types of parameters and columns that rules cannot read, in the form of [`TYPES`].
pub(super) const CONTENT_TYPES: &[(&str, &str, &str)] = &[
    ("text", "text", "Any Unicode text. Only for parameters and columns that games read."),
    ("symbol", "symbol", "An identifier, such as an item id. Only for columns."),
    (
        "list",
        "list(${1:int})",
        "A list of values of one type. Only for parameters and columns that games read.",
    ),
];

/// Prefixes of references, with their documentation.
pub(super) const ROOTS: &[(&str, &str)] = &[
    ("trigger", "A field of the trigger that the rule is on: `trigger.level`."),
    ("param", "The value of a parameter: `param.drop_bonus`."),
    ("condition", "A named condition: `condition.veteran`."),
    ("timer", "A timer, after `on`: `timer.night_hunt`."),
    ("audience", "Whether the player is in an audience: `audience.testers`."),
    ("experiment", "Whether the player is in an arm: `experiment.gift.generous`."),
    ("data", "A data table or its column: `lookup(data.levels.coins, trigger.level)`."),
];

pub(super) fn block_doc(kind: &str) -> Option<&'static str> {
    BLOCKS.iter().find(|(known, ..)| *known == kind).map(|(_, doc, _)| *doc)
}

/// Returns the snippet for a block's body.
pub(super) fn block_body(kind: &str) -> &'static str {
    BLOCKS.iter().find(|(known, ..)| *known == kind).map_or("  $2\n", |(_, _, body)| *body)
}

/// Returns the value syntax and documentation of an attribute.
pub(super) fn attribute(kind: &str, name: &str) -> Option<(&'static str, &'static str)> {
    let lookup = |kind: &str| {
        let found = ATTRIBUTES.iter().find(|(block, known, ..)| *block == kind && *known == name);
        found.map(|(_, _, syntax, doc)| (*syntax, *doc))
    };
    // Rows of `cases` reuse the attributes of `test` and `expect`; some attributes apply to any block.
    let shared = || {
        let known = schema(kind)?;
        known.required.iter().chain(known.optional).find(|known| **known == name)?;
        ["test", "expect", ""].into_iter().find_map(lookup)
    };
    lookup(kind).or_else(shared)
}

/// Returns the usage and documentation of a function.
pub(super) fn function(name: &str) -> Option<(&'static str, &'static str)> {
    let (.., usage) = BUILTINS.iter().find(|known| known.0 == name)?;
    let doc = FUNCTIONS.iter().find(|(known, _)| *known == name).map_or("", |(_, doc)| *doc);
    Some((usage, doc))
}

/// All keywords of the language, for syntax highlighting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Vocabulary {
    /// Kinds of blocks.
    pub blocks: Vec<&'static str>,
    /// Attributes of any block.
    pub attributes: Vec<&'static str>,
    /// Names of built-in functions.
    pub functions: Vec<&'static str>,
    /// Names of built-in types.
    pub types: Vec<&'static str>,
    /// Prefixes of references, such as `trigger`.
    pub roots: Vec<&'static str>,
    /// Keyword literals: `true` and `false`.
    pub constants: Vec<&'static str>,
}

/// Returns the language's keywords, taken from the compiler's own tables.
pub fn vocabulary() -> Vocabulary {
    let sorted = |words: &mut Vec<&'static str>| {
        words.sort_unstable();
        words.dedup();
    };
    let mut blocks: Vec<&str> = TOP_BLOCKS.to_vec();
    let mut attributes = Vec::new();
    for schema in SCHEMAS {
        blocks.extend(schema.blocks);
        attributes.extend(schema.required.iter().chain(schema.optional));
    }
    sorted(&mut blocks);
    sorted(&mut attributes);
    Vocabulary {
        blocks,
        attributes,
        functions: BUILTINS.iter().map(|known| known.0).collect(),
        types: TYPES.iter().chain(CONTENT_TYPES).map(|known| known.0).collect(),
        roots: ROOTS.iter().map(|known| known.0).collect(),
        constants: vec!["true", "false"],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_keyword_is_documented() {
        let known = vocabulary();
        for kind in &known.blocks {
            assert!(schema(kind).is_some(), "no schema of `{kind}` in SCHEMAS");
            assert!(block_doc(kind).is_some(), "undocumented block `{kind}`");
        }
        for schema in SCHEMAS {
            for name in schema.required.iter().chain(schema.optional) {
                let kind = schema.kind;
                assert!(attribute(kind, name).is_some(), "undocumented `{name}` of `{kind}`");
            }
        }
        for name in known.functions {
            assert!(function(name).is_some_and(|(_, doc)| !doc.is_empty()), "no docs: {name}");
        }
    }

    #[test]
    fn every_documented_keyword_exists() {
        for (kind, name, ..) in ATTRIBUTES {
            let Some(schema) = schema(kind) else {
                assert!(kind.is_empty(), "no block is called {kind}");
                continue;
            };
            let mut known = schema.required.iter().chain(schema.optional);
            let payload = schema.open && matches!(*name, "table" | "count");
            assert!(payload || known.any(|known| known == name), "{kind} has no {name}");
        }
        assert!(BLOCKS.iter().all(|(kind, ..)| schema(kind).is_some()));
        assert!(FUNCTIONS.iter().all(|(name, _)| function(name).is_some()));
    }
}

//! Declarations: validates each kind of block and enters it into the scope.

pub(super) mod audiences;
pub(super) mod blocks;
pub(super) mod constant;
pub(super) mod content;
pub(super) mod content_params;
pub(super) mod data_tables;
pub(super) mod except;
pub(super) mod file_sets;
pub(super) mod loot;
pub(super) mod loot_odds;
pub(super) mod overrides;
pub(super) mod params;
pub(super) mod pity;
pub(super) mod ruleset_block;
pub(super) mod scope;
pub(super) mod shape;
pub(crate) mod table_options;
pub(crate) mod targeted;
pub(super) mod timers;
pub(super) mod triggers;
pub(super) mod until;
pub(super) mod value_type;

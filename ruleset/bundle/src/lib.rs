//! The bundle format, and how a bundle is validated, mapped and read. This is all that agents and
//! games need to run rules; it does not include the rule language.
//!
//! | module | purpose |
//! |---|---|
//! | [`ir`], [`meta`] | rules as data: the program and its metadata |
//! | [`manifest`], [`inclusion`], [`envelope`], [`upload`] | a bundle, from its fragments to the file |
//! | [`key`], [`trust`] | signatures and trusted keys |
//! | [`whitelist`], [`layout`] | the permitted code, and the layout of its inputs and outputs |
//! | [`image`], [`page`], [`scope`] | what games map, with the parameters of their zone and shard |
//! | [`guard`], [`typed_name`] | the types that generated code expects of a version |
//! | [`inputs`] | the inputs that rules need, and those that a context omits |
//! | [`content`] | plain files, data tables, and text and list parameters |
//! | [`targeting`] | parameter values by player and time |
//! | [`loot`], [`pity`], [`rng`], [`schedule`] | rolls, draws and timers |
#![warn(missing_docs)]

#[doc(hidden)]
pub mod amounts;
#[doc(hidden)]
pub mod bom;
mod bounded;
pub mod bundle_error;
pub mod content;
pub mod context;
pub mod envelope;
mod fragment;
pub mod guard;
pub mod image;
pub mod inclusion;
pub mod inputs;
pub mod ir;
pub mod key;
pub mod layout;
pub mod limits;
pub mod loot;
pub mod manifest;
pub mod meta;
pub mod page;
#[cfg(feature = "pin")]
pub mod pin;
pub mod pity;
pub mod problem;
pub mod reads;
pub mod rng;
pub mod schedule;
pub mod schema_hash;
pub mod scope;
pub mod slot_names;
pub mod trust;
pub mod typed_name;
pub mod upload;
pub mod value;
pub mod whitelist;

pub use content::targeting;

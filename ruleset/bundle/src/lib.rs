//! What a bundle holds, and how it is checked, mapped and read: all that agents and games need of
//! rules, without the language that they are written in.
//!
//! | module | noun |
//! |---|---|
//! | [`ir`], [`meta`] | rules as data: the program, and what is kept beside its code |
//! | [`manifest`], [`inclusion`], [`envelope`], [`upload`] | a bundle, from its fragments to the file |
//! | [`key`], [`trust`] | who signed it |
//! | [`whitelist`], [`layout`] | what code may do, and where its inputs and outputs stand |
//! | [`image`], [`page`], [`scope`] | what games map, with the parameters of their place |
//! | [`loot`], [`pity`], [`rng`], [`schedule`] | rolls, draws and timers |

mod bounded;
pub mod bundle_error;
pub mod context;
pub mod envelope;
mod fragment;
pub mod image;
pub mod inclusion;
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
pub mod reads;
pub mod rng;
pub mod schedule;
pub mod schema_hash;
pub mod scope;
pub mod trust;
pub mod upload;
pub mod value;
pub mod whitelist;

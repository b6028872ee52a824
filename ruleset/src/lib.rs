//! The rule language and its tools, with the bundle types re-exported from [`cairn_bundle`].
#![warn(missing_docs)]

pub mod breaking;
pub mod calendar;
pub mod cases;
pub mod codegen;
pub mod contents;
pub mod cost;
pub mod data;
mod draw_keys;
pub mod emit;
pub mod encoding;
pub mod explain;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
pub mod import;
pub mod interp;
mod kind;
pub mod lang;
pub mod plan;
pub mod sim;
pub mod targeted;

#[doc(hidden)]
pub use cairn_bundle::amounts;
pub use cairn_bundle::{
    bundle_error, content, context, envelope, image, inclusion, ir, key, layout, limits, loot,
    manifest, meta, page, pity, reads, rng, schedule, schema_hash, scope, targeting, trust, upload,
    value, whitelist,
};

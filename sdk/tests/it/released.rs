//! Compile-time check that the public names of release 0.1 still exist.

#![allow(unused_imports, reason = "naming them is the test")]

use cairn_sdk::engine::{Engine as _, config as _};
use cairn_sdk::live::{
    LIVE_BYTES_MAX as _, LIVE_FORMAT as _, LiveRecord as _, file_stem as _, generation_path as _,
    image_path as _, record_path as _,
};
use cairn_sdk::{
    Audience as _, BUCKETS as _, Code as _, Context as _, Digest as _, Drop as _, Emitted as _,
    Engine as _, Error as _, Evaluator as _, ImageBytes as _, LootRequest as _, On as _,
    OnFault as _, Origin as _, Outcome as _, Page as _, Pity as _, PityError as _, Reader as _,
    Result as _, Roll as _, Scope as _, ScopeError as _, Slot as _, Type as _, Value as _,
    Version as _, Window as _, code_path as _, seal_code as _,
};

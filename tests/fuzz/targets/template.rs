//! See `cairn_ruleset::fuzz::template`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| cairn_ruleset::fuzz::template(data));

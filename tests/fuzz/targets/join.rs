//! See `cairn_trust::join::fuzz`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| cairn_trust::join::fuzz(data));

//! See `cairn_store::fuzz_wal`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| cairn_store::fuzz_wal(data));

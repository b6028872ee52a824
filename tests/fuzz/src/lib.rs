//! Adapts the mutators of `cairn_ruleset::fuzz::mutate` to libFuzzer's buffers.

use cairn_ruleset::fuzz::mutate::Mutate;

/// Mutates the first `size` bytes of `data` in place, and returns the new size, at most `max_size`. `mutate`
/// can fall back to libFuzzer's default mutator.
pub fn mutated(data: &mut [u8], size: usize, max_size: usize, seed: u32, mutate: Mutate) -> usize {
    let mut fallback = |bytes: &mut Vec<u8>, max: usize| {
        let max = max.max(1);
        bytes.truncate(max);
        let size = bytes.len();
        bytes.resize(max, 0);
        let size = libfuzzer_sys::fuzzer_mutate(bytes, size, max);
        bytes.truncate(size);
    };
    let mut output = mutate(&data[..size], max_size, seed, &mut fallback);
    output.truncate(max_size);
    data[..output.len()].copy_from_slice(&output);
    output.len()
}

//! Mutations of wire formats: overlong number encodings, and manifests with a recomputed root.

use cairn_merkle::decode;

use super::Plain;
use super::rng::Rng;
use crate::inclusion;
use crate::manifest::Manifest;

/// The format tag of a manifest in [`crate::fuzz::decoder`].
const MANIFEST: u8 = b'M';

/// Mutates an encoded value, usually keeping its format tag.
pub fn formats(data: &[u8], max: usize, seed: u32, fallback: Plain<'_>) -> Vec<u8> {
    let mut rng = Rng::new(seed);
    let Some((&tag, content)) = data.split_first().filter(|_| rng.below(16) > 0 && max > 1) else {
        let mut bytes = data.to_vec();
        fallback(&mut bytes, max);
        return bytes;
    };
    let mut content = content.to_vec();
    if rng.below(8) > 0 || !pad_varint(&mut content, max - 1, &mut rng) {
        fallback(&mut content, max - 1);
    }
    if tag == MANIFEST && rng.below(4) > 0 {
        recompute_root(&mut content);
    }
    content.insert(0, tag);
    content
}

/// Rewrites a random byte as an overlong two-byte varint. The byte may not actually be a varint.
fn pad_varint(bytes: &mut Vec<u8>, max: usize, rng: &mut Rng) -> bool {
    let at = rng.below(bytes.len());
    match bytes.get_mut(at) {
        Some(byte) if *byte < 0x80 => *byte |= 0x80,
        _ => return false,
    }
    bytes.insert(at + 1, 0);
    bytes.len() <= max
}

/// Recomputes the manifest's Merkle root from its fragments.
fn recompute_root(bytes: &mut [u8]) {
    let Ok((manifest, _)) = decode::take_from_bytes::<Manifest>(bytes) else { return };
    let (old, new) = (manifest.root.0, inclusion::root(&manifest.fragments).0);
    let found = bytes.windows(old.len()).position(|window| window == old);
    if let Some(target) = found.and_then(|at| bytes.get_mut(at..at + old.len())) {
        target.copy_from_slice(&new);
    }
}

#[cfg(test)]
mod tests {
    use super::formats;
    use crate::bundle_error::BundleError;
    use crate::fuzz::mutate::rng::Rng;
    use crate::manifest::Manifest;

    /// Some mutants must be accepted, and some must fail only the final checks.
    #[test]
    fn mutations_get_past_the_root() {
        let start = include_bytes!("../../../../tests/fuzz/corpus/decoder/game-manifest");
        let (mut other, mut padded, mut unsorted, mut root) = (0, 0, 0, 0);
        for seed in 0..4_000 {
            let mut rng = Rng::new(!seed);
            let mutant = formats(start, 2_048, seed, &mut |bytes, max| rng.flip(bytes, max));
            assert!(mutant.len() <= 2_048);
            match mutant.split_first() {
                Some((b'M', bytes)) if mutant != start => match Manifest::decode(bytes) {
                    Ok(_) => other += 1,
                    Err(BundleError::NotCanonical { .. }) => padded += 1,
                    Err(BundleError::Unsorted { .. }) => unsorted += 1,
                    Err(BundleError::WrongRoot { .. }) => root += 1,
                    Err(_) => {}
                },
                _ => {}
            }
        }
        for (label, count) in
            [("other", other), ("padded", padded), ("unsorted", unsorted), ("root", root)]
        {
            assert!(count >= 5, "{label}: {count} of 4000");
        }
    }
}

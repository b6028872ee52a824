//! Compression of content in transit, as raw DEFLATE (RFC 1951). Stored content is never compressed.

use std::cell::RefCell;

use flate2::{Compress, Compression, Decompress, FlushCompress, FlushDecompress, Status};

/// Shorter input is sent uncompressed: it takes only a few packets either way.
pub const BYTES_MIN: usize = 4 << 10;

/// Higher levels save a few percent more, in about twice the time.
const LEVEL: u32 = 3;

/// Bytes that are sampled to recognize input that is compressed already.
const SAMPLE_BYTES: usize = 1_024;

thread_local! {
    // Reused, because one large, aligned allocation per chunk fragments glibc's heap by more than a version's
    // size.
    static COMPRESSOR: RefCell<Compress> = RefCell::new(Compress::new(Compression::new(LEVEL), false));
    static DECOMPRESSOR: RefCell<Decompress> = RefCell::new(Decompress::new(false));
}

/// Input that is not one complete DEFLATE stream within the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the compressed data is corrupt, or expands to more than {bytes_max} bytes")]
pub struct ExpandError {
    pub bytes_max: usize,
}

/// Compresses `bytes`; `None` unless that saves at least a sixteenth. It takes about 10 ms per megabyte, so
/// call it on a thread that may block.
pub fn compress(bytes: &[u8]) -> Option<Vec<u8>> {
    if bytes.len() < BYTES_MIN || looks_random(bytes) {
        return None;
    }
    let mut compressed = Vec::with_capacity(bytes.len() - bytes.len() / 16);
    let status = COMPRESSOR.with_borrow_mut(|stream| {
        stream.reset();
        stream.compress_vec(bytes, &mut compressed, FlushCompress::Finish)
    });
    matches!(status, Ok(Status::StreamEnd)).then_some(compressed)
}

/// Reverses [`compress`]. Allocates at most `bytes_max + 1` bytes for any input.
pub fn expand(compressed: &[u8], bytes_max: usize) -> Result<Vec<u8>, ExpandError> {
    let mut bytes = Vec::with_capacity(bytes_max + 1);
    let is_complete = DECOMPRESSOR.with_borrow_mut(|stream| {
        stream.reset(false);
        let status = stream.decompress_vec(compressed, &mut bytes, FlushDecompress::Finish);
        matches!(status, Ok(Status::StreamEnd)) && stream.total_in() == compressed.len() as u64
    });
    (is_complete && bytes.len() <= bytes_max).then_some(bytes).ok_or(ExpandError { bytes_max })
}

/// Returns whether an evenly spaced sample has about the byte collision rate of random data: one in 256.
fn looks_random(bytes: &[u8]) -> bool {
    let (mut counts, mut equal_pairs) = ([0_usize; 256], 0);
    // An odd stride samples every byte position of aligned numbers.
    let step = (bytes.len() / SAMPLE_BYTES).saturating_sub(1) | 1;
    for byte in bytes.iter().step_by(step).take(SAMPLE_BYTES) {
        equal_pairs += counts[usize::from(*byte)];
        counts[usize::from(*byte)] += 1;
    }
    equal_pairs < SAMPLE_BYTES * SAMPLE_BYTES / 2 / 220
}

#[cfg(test)]
mod tests {
    use cairn_merkle::Digest;

    use super::*;

    fn text() -> Vec<u8> {
        (0..1_000)
            .flat_map(|n| format!("item_{n}: {{ damage: {} }}\n", n % 97).into_bytes())
            .collect()
    }

    #[test]
    fn only_input_that_shrinks_is_compressed() {
        let compressed = compress(&text()).unwrap();
        assert!(compressed.len() < text().len() / 4, "{} bytes", compressed.len());
        assert_eq!(expand(&compressed, text().len()), Ok(text()));
        assert_eq!(compress(&text()[..BYTES_MIN - 1]), None);

        let random: Vec<u8> = (0..1_000_u32).flat_map(|n| Digest::of(&n.to_le_bytes()).0).collect();
        assert!(looks_random(&random) && !looks_random(&text()));
        assert_eq!(compress(&random), None);
        // The sample is uneven, but too little is saved.
        let mostly_random = [&[0; 1_500][..], &random].concat();
        assert!(!looks_random(&mostly_random));
        assert_eq!(compress(&mostly_random), None);
        assert_eq!(compress(&text()), Some(compressed), "the compressor was not reset");
    }

    #[test]
    fn expansion_is_bounded_and_needs_exactly_one_stream() {
        let (compressed, length) = (compress(&text()).unwrap(), text().len());
        let zeros = compress(&vec![0; 8 << 20]).unwrap();
        let longer = [&compressed[..], &[0]].concat();
        let cases: [(&[u8], usize); 6] = [
            (&compressed, length - 1),
            (&zeros, 65_536),
            (&compressed[..compressed.len() - 1], length),
            (&longer, length),
            (&[], length),
            (&[0xff; 100], length),
        ];
        for (input, bytes_max) in cases {
            assert_eq!(expand(input, bytes_max), Err(ExpandError { bytes_max }));
            assert_eq!(expand(&compressed, length), Ok(text()), "the decompressor was not reset");
        }
    }
}

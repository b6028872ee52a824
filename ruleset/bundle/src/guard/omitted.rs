//! The claims with which a context states its [omitted inputs](crate::inputs).

/// Their subject.
pub(crate) const MARKER: [u8; 5] = *b"omits";
/// The bytes of the set of inputs in one claim.
pub(crate) const CLAIM_BYTES: usize = 3;
/// The bit of the first counter.
pub(crate) const FIRST_COUNTER: usize = 8;
/// The bits of the seed, the time and the player.
const HEAD: u8 = 0b111;

#[inline]
pub(crate) const fn claim_count(counters: usize) -> usize {
    (FIRST_COUNTER + counters).div_ceil(8 * CLAIM_BYTES)
}

/// Returns the claims of a new context, which omits the seed, the time, the player and every counter. The bits after
/// its last counter are set too, for the counters of later versions.
pub(crate) fn claims(counters: usize) -> Vec<u64> {
    let claim = |first_byte: u8| {
        let [a, b, c, d, e] = MARKER;
        u64::from_le_bytes([first_byte, 0xff, 0xff, a, b, c, d, e])
    };
    let mut all = vec![claim(0xff); claim_count(counters) - 1];
    all.push(claim(HEAD));
    all
}

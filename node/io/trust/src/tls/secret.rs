//! `cluster.key`: the secrets that make a machine a member.

use cairn_merkle::Digest;
use zeroize::{Zeroize as _, Zeroizing};

use crate::directory::parse_secrets;

/// 32 random bytes that all members share. Zeroized on drop.
pub(super) type Secret = Zeroizing<[u8; 32]>;

/// Parses the secrets in file order. Errors never contain secret material.
pub(super) fn parse(text: &str) -> Result<Vec<Secret>, String> {
    let bytes = |digits: Zeroizing<String>| {
        let mut bytes = digits.parse::<Digest>().map_err(|_| "it contains no hex digits")?;
        let secret = Zeroizing::new(bytes.0);
        bytes.0.zeroize();
        Ok(secret)
    };
    parse_secrets(text)?.into_iter().map(bytes).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: &str = "cairn cluster secret v1";

    #[test]
    fn parse_keeps_order_and_reports_invalid_lines() {
        let (one, two) = ("1f".repeat(32), "a0".repeat(32));
        let expected = [[0x1f; 32], [0xa0; 32]].map(Zeroizing::new);
        assert_eq!(parse(&format!("{HEADER}\n{one}\n{two}\n")).as_deref(), Ok(&expected[..]));
        for (text, reason) in [
            (String::new(), "begin with"),
            (format!("cairn secret key v1\n{one}\n"), "begin with"),
            (format!("{HEADER}\n"), "no secret"),
            (format!("{HEADER}\n{one}\n{one}0\n"), "line 3"),
            (format!("{HEADER}\n{}", [&*one; 9].join("\n")), "more than 8"),
        ] {
            assert!(parse(&text).unwrap_err().contains(reason), "{text:?}");
        }
    }
}

//! Recognizes private keys by their content. Certificates, trust stores and text about keys are not keys.

use memchr::memmem;

/// The ends of the first line of PEM, OpenSSH, OpenPGP and OpenVPN keys.
const ARMORS: [&str; 3] = ["PRIVATE KEY-----", "PRIVATE KEY BLOCK-----", "Static key V1-----"];
const DASHES: &[u8] = b"-----";
/// The starts of PuTTY's key files, and of Cairn's.
const HEADERS: [&str; 3] = ["PuTTY-User-Key-File-", "cairn secret key v", "cairn cluster secret v"];
/// The prefixes of age's keys, and of Cairn's join strings.
const PREFIXES: [&str; 2] = ["AGE-SECRET-KEY-1", "cairn-join-1."];
/// Shorter than a line of any encoded key.
const ENCODED_BYTES_MIN: usize = 40;

/// The extensions of key files. Games also use `.key` for data.
const EXTENSIONS: [&str; 3] = [".key", ".p12", ".pfx"];
/// The length of a key of 128 bits in hexadecimal.
const BARE_BYTES_MIN: usize = 32;

const INTEGER: u8 = 0x02;
const OCTET_STRING: u8 = 0x04;
const OID: u8 = 0x06;
const SEQUENCE: u8 = 0x30;
/// 1.2.840.113549.1, the arc of the PKCS standards.
const PKCS: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01";
/// 1.3.6.1.4.1.42.2, the arc of the algorithms that protect a key in a Java key store.
const JAVA_KEY_PROTECTOR: &[u8] = b"\x2b\x06\x01\x04\x01\x2a\x02";

/// Returns whether a file contains a private key, even an encrypted one.
pub(super) fn is_in(bytes: &[u8]) -> bool {
    let ends = |marker: &'static str| memmem::find_iter(bytes, marker).map(|at| at + marker.len());
    HEADERS.iter().any(|header| bytes.starts_with(header.as_bytes()))
        || ARMORS.into_iter().flat_map(ends).any(|at| is_armored_key(bytes, at))
        || PREFIXES.into_iter().flat_map(ends).any(|at| starts_encoded(&bytes[at..]))
        || is_der_key(bytes)
        || is_java_key_store(bytes)
}

/// Returns whether a key file holds a key that has no marker: only encoded data, or binary data under a private name.
pub(super) fn is_bare(name: &str, bytes: &[u8]) -> bool {
    let name = name.to_ascii_lowercase();
    let Some(stem) = EXTENSIONS.iter().find_map(|end| name.strip_suffix(end)) else { return false };
    let text = bytes.trim_ascii();
    let is_encoded = || {
        text.get(..BARE_BYTES_MIN).is_some_and(|start| start.iter().all(is_base64))
            && text.iter().all(|byte| is_base64(byte) || b"\r\n".contains(byte))
    };
    text.len() >= BARE_BYTES_MIN
        && !stem.split(['.', '-', '_']).any(|word| word.starts_with("pub"))
        && (matches!(stem, "private" | "secret") && str::from_utf8(text).is_err() || is_encoded())
}

fn is_base64(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || b"+/=".contains(byte)
}

/// Returns whether the armor line that ends at `at` is followed by data, as opposed to a placeholder or other text.
fn is_armored_key(bytes: &[u8], at: usize) -> bool {
    let (before, rest) = (&bytes[..at - DASHES.len()], &bytes[at..]);
    if !memmem::rfind(before, DASHES).is_some_and(|at| before[at..].starts_with(b"-----BEGIN")) {
        return false;
    }
    let (body, end) = rest.split_at(memmem::find(rest, DASHES).unwrap_or(rest.len()));
    let mut lines = body.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    let starts_with_data = lines.next().is_some_and(<[u8]>::is_empty)
        && lines.next().is_some_and(|line| {
            line.first().is_some_and(is_base64)
                && line.iter().all(|byte| is_base64(byte) || *byte == b'-')
        });
    // A key may also have headers, or be quoted, escaped or commented out.
    let mut runs = body.split(|byte| !is_base64(byte) && *byte != b'\\');
    let has_data = end.starts_with(b"-----END")
        && !body.contains(&0)
        && runs.any(|run| run.len() >= ENCODED_BYTES_MIN && run.iter().any(u8::is_ascii_digit));
    // Documentation abbreviates the data.
    (starts_with_data || has_data) && memmem::find(body, b"...").is_none()
}

fn starts_encoded(rest: &[u8]) -> bool {
    let is_encoded = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_".contains(byte);
    rest.get(..ENCODED_BYTES_MIN).is_some_and(|start| start.iter().all(is_encoded))
}

fn is_der_key(bytes: &[u8]) -> bool {
    let fields = || {
        let (SEQUENCE, content, _) = der_element(bytes)? else { return None };
        let first = der_element(content)?;
        Some((first, der_element(first.2)?))
    };
    let Some(((tag, first, _), (second_tag, second, rest))) = fields() else { return false };
    match (tag, first, second_tag) {
        // PKCS #1 and DSA.
        (INTEGER, [0], INTEGER) => second.len() >= 64,
        // SEC 1.
        (INTEGER, [1], OCTET_STRING) => (20..=66).contains(&second.len()),
        // PKCS #8.
        (INTEGER, [0 | 1], SEQUENCE) => {
            second.first() == Some(&OID) && rest.first() == Some(&OCTET_STRING)
        }
        // PKCS #12, with a plain, a shrouded or a secret key bag.
        (INTEGER, [3], SEQUENCE) => [1, 2, 5]
            .into_iter()
            .any(|bag| memmem::find(bytes, &[PKCS, &[12, 10, 1, bag]].concat()).is_some()),
        // PKCS #8, encrypted by a scheme of PKCS #5 or #12.
        (SEQUENCE, [OID, _, algorithm @ ..], OCTET_STRING) => {
            matches!(algorithm.strip_prefix(PKCS), Some([5 | 12, ..]))
        }
        _ => false,
    }
}

/// Splits off the first element. Returns its tag, its content and the remaining bytes.
fn der_element(bytes: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (&[tag, size], rest) = bytes.split_first_chunk()?;
    let (length, rest) = match size {
        0..0x80 => (usize::from(size), rest),
        // BER's indefinite length, which some writers of PKCS #12 use.
        0x80 => (rest.len(), rest),
        0x81..=0x84 => {
            let (digits, rest) = rest.split_at_checked(usize::from(size - 0x80))?;
            (digits.iter().fold(0, |sum, digit| sum << 8 | usize::from(*digit)), rest)
        }
        _ => return None,
    };
    rest.split_at_checked(length).map(|(content, rest)| (tag, content, rest))
}

fn is_java_key_store(bytes: &[u8]) -> bool {
    matches!(bytes, [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..])
        && [JAVA_KEY_PROTECTOR, b"javax.crypto.SealedObject"]
            .iter()
            .any(|marker| memmem::find(bytes, marker).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Expands `<`, `>` and `@` to an armor's first line, last line and data, so that this file trips no scanner.
    fn armored(text: &str) -> Vec<u8> {
        let line = |word| format!("-----{word} EC PRIVATE {}-----", "KEY");
        let text = text.replace('<', &line("BEGIN")).replace('>', &line("END"));
        text.replace('@', &"MC4/AQ+w".repeat(8)).into_bytes()
    }

    fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
        let content = parts.concat();
        [&[tag, 0x82][..], &(content.len() as u16).to_be_bytes(), &content].concat()
    }

    #[test]
    fn text_is_a_key_only_with_its_data() {
        for (text, expected) in [
            ("<\n@\n>\n", true),
            ("<\r\nshort\r\n>", true),
            ("<\nProc-Type: 4,ENCRYPTED\n\n@\n>", true),
            ("tls:\n  key: |\n    <\n    @\n    >", true),
            (r#"{"private_key": "<\n@\n>\n"}"#, true),
            ("# <\n# @\n# >", true),
            ("AGE-SECRET-KEY-1QQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQ", true),
            ("cairn secret key v1\n00", true),
            ("cairn cluster secret v1\n00", true),
            ("cairn public key v1\n00", false),
            ("-----BEGIN CERTIFICATE-----\n@\n-----END CERTIFICATE-----", false),
            ("-----BEGIN PUBLIC KEY-----\n@\n-----END PUBLIC KEY-----", false),
            ("<\n${secret.tls}\n>\n@", false),
            ("<\nMIIE...\n>\n-----BEGIN CERTIFICATE-----\n@", false),
            ("grep -q '<' \"$1\"\nsum=@", false),
            ("from < to >", false),
            ("<\0@\0>", false),
            ("keys start with AGE-SECRET-KEY-1, and join strings with cairn-join-1.", false),
        ] {
            assert_eq!(is_in(&armored(text)), expected, "{text}");
        }
    }

    #[test]
    fn a_key_file_without_a_marker_differs_from_game_data() {
        let (encoded, binary) = (armored("@\r\n@=\n"), [0x95; 64]);
        for (name, bytes, expected) in [
            ("master.key", &encoded[..], true),
            ("server.PFX", &encoded, true),
            ("secret.key", &binary, true),
            ("public.key", &encoded, false),
            ("digest.txt", &encoded, false),
            ("chitin.key", &binary, false),
            ("secret.key", b"name = the key of the secret door", false),
            ("controls.key", b"forward=W\nback=S\nleft=A\nright=D\njump=J\n", false),
        ] {
            assert_eq!(is_bare(name, bytes), expected, "{name}");
        }
    }

    #[test]
    fn binary_keys_differ_from_certificates_and_trust_stores() {
        let version = |number| [INTEGER, 1, number];
        let algorithm = |arcs: &[u8]| der(SEQUENCE, &[&[OID, 7 + arcs.len() as u8], PKCS, arcs]);
        let (data, number) = (der(OCTET_STRING, &[&[7; 32]]), der(INTEGER, &[&[7; 256]]));
        for (case, (fields, expected)) in [
            (&[&version(0)[..], &number][..], true),
            (&[&version(1), &data], true),
            (&[&version(0), &algorithm(&[1, 1]), &data], true),
            (&[&algorithm(&[5, 13]), &data], true),
            (&[&version(3), &algorithm(&[12, 10, 1, 2])], true),
            (&[&version(3), &algorithm(&[12, 10, 1, 3])], false),
            (&[&algorithm(&[1, 1]), &der(0x03, &[&number])], false),
            (&[&number, &version(3)], false),
        ]
        .into_iter()
        .enumerate()
        {
            let bytes = der(SEQUENCE, fields);
            assert_eq!(is_in(&bytes), expected, "case {case}");
            assert!((0..bytes.len()).all(|length| !is_in(&bytes[..length])), "case {case}");
        }
        let store = b"\xfe\xed\xfe\xed\0\0\0\x02";
        assert!(!is_in(store) && is_in(&[store, JAVA_KEY_PROTECTOR].concat()));
    }
}

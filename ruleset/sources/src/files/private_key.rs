//! Recognizes files that look like private keys.

use cairn_ruleset::data::Problem;
use memchr::memmem;

/// Extensions of key files and key stores, whose content has no marker. Cairn's own keys end in `.key`.
const EXTENSIONS: [&str; 5] = [".key", ".p12", ".pfx", ".jks", ".keystore"];
/// Markers of PEM and OpenSSH, OpenPGP, PuTTY and age keys.
const MARKERS: [&str; 4] =
    ["PRIVATE KEY-----", "PRIVATE KEY BLOCK-----", "PuTTY-User-Key-File-", "AGE-SECRET-KEY-1"];

/// Returns a warning if the file appears to contain a private key. The warning never quotes the content.
pub(super) fn warning(name: &str, bytes: &[u8]) -> Option<Problem> {
    let marker = MARKERS.iter().filter_map(|marker| memmem::find(bytes, marker.as_bytes())).min();
    let lower = name.to_ascii_lowercase();
    let (line, message) = match marker {
        Some(at) => (
            1 + memchr::memchr_iter(b'\n', &bytes[..at]).count() as u32,
            "the file seems to contain a private key",
        ),
        None if EXTENSIONS.iter().any(|end| lower.ends_with(end)) => {
            (0, "the file's name is that of a private key or a key store")
        }
        None => return None,
    };
    Some(Problem::warning(name, message).at(line, 0).help(
        "versions are signed, not secret, and every agent and game can read them: add the file to \
         `exclude`, or to `unchecked` if it is not a secret",
    ))
}

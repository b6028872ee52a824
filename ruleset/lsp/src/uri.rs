//! `file:` URIs to paths and back.

use std::path::{Path, PathBuf};

use lsp_types::Uri;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};

#[cfg(unix)]
use unix as native;
#[cfg(windows)]
use windows as native;

/// The characters that are escaped in a path on Unix.
const ESCAPED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The path that a `file:` URI names; `None` for other schemes and, on Unix, other machines.
pub(super) fn path(uri: &Uri) -> Option<PathBuf> {
    let rest = uri.as_str().strip_prefix("file://")?;
    let rest = rest.strip_prefix("localhost").filter(|path| path.starts_with('/')).unwrap_or(rest);
    let rest = rest.split(['?', '#']).next()?;
    let bytes = Vec::from_iter(percent_decode_str(rest));
    if bytes.contains(&0) { None } else { native::path(&bytes) }
}

/// The URI of an absolute path.
pub(super) fn of(path: &Path) -> Option<Uri> {
    const ON_WINDOWS: &AsciiSet = &ESCAPED.remove(b':').remove(b'$');
    let escaped = if cfg!(windows) { ON_WINDOWS } else { ESCAPED };
    format!("file://{}", percent_encode(&native::location(path)?, escaped)).parse().ok()
}

/// Normalizes a URI, since editors differ in how they percent-encode paths.
pub(super) fn canonical(uri: &Uri) -> Uri {
    path(uri).and_then(|path| of(&path)).unwrap_or_else(|| uri.clone())
}

/// Converts between paths and locations. A location is the unescaped part of a URI after `file://`.
#[cfg(unix)]
mod unix {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt as _;
    use std::path::{Path, PathBuf};

    pub(super) fn path(location: &[u8]) -> Option<PathBuf> {
        location.starts_with(b"/").then(|| OsStr::from_bytes(location).into())
    }

    pub(super) fn location(path: &Path) -> Option<Vec<u8>> {
        Some(path.as_os_str().as_bytes().to_vec())
    }
}

/// Converts paths and locations for drives (`/C:/a`) and network shares (`host/share/a`). Drive letters are
/// made uppercase, because editors disagree on their case.
#[cfg(any(windows, test))]
mod windows {
    use std::path::{Path, PathBuf};

    pub(super) fn path(location: &[u8]) -> Option<PathBuf> {
        let text = str::from_utf8(location).ok()?.replace('\\', "/");
        let bare = text.trim_start_matches('/');
        let is_share = bare.contains('/') && (!text.starts_with('/') || text.starts_with("//"));
        let path = on_drive(bare).or_else(|| is_share.then(|| format!("//{bare}")))?;
        Some(path.replace('/', "\\").into())
    }

    pub(super) fn location(path: &Path) -> Option<Vec<u8>> {
        let text = path.to_str()?.replace('\\', "/");
        let location = match on_drive(text.strip_prefix("//?/").unwrap_or(&text)) {
            Some(path) => format!("/{path}"),
            None => text.strip_prefix("//?/UNC/").or(text.strip_prefix("//"))?.to_owned(),
        };
        Some(location.into_bytes())
    }

    fn on_drive(text: &str) -> Option<String> {
        let (drive, rest) = text.split_once(':')?;
        matches!(drive.as_bytes(), [letter] if letter.is_ascii_alphabetic())
            .then(|| format!("{}:/{}", drive.to_ascii_uppercase(), rest.trim_start_matches('/')))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_drives_and_shares_have_one_spelling() {
        for (locations, paths) in [
            (["/C:/a b/é", "/c:/a b/é", r"c:\a b\é"], [r"C:\a b\é", r"\\?\C:\a b\é", r"c:\a b/é"]),
            (["/D:/", "/d:", "d:/"], [r"D:\", r"\\?\D:\", "d:/"]),
            (
                ["wsl$/d/a", "//wsl$/d/a", "///wsl$/d/a"],
                [r"\\wsl$\d\a", r"\\?\UNC\wsl$\d\a", "//wsl$/d/a"],
            ),
        ] {
            for (location, path) in locations.into_iter().zip(paths) {
                assert_eq!(windows::path(location.as_bytes()), Some(paths[0].into()), "{location}");
                assert_eq!(windows::location(Path::new(path)), Some(locations[0].into()), "{path}");
            }
        }
        for location in [&b""[..], b"/home/a", b"host", b"/C:/\xff"] {
            assert_eq!(windows::path(location), None);
        }
        assert_eq!(windows::location(Path::new(r"a\b")), None);
    }

    #[test]
    fn paths_and_uris_agree() {
        for (uri, expected) in [
            ("file:///a/b%20c/%C3%A9.rules.hcl", Some("/a/b c/é.rules.hcl")),
            ("file://localhost/a", Some("/a")),
            ("file:///a%3Ab#x", Some("/a:b")),
            ("untitled:Untitled-1", None),
            ("file://elsewhere/a", None),
            ("file:///a%00b", None),
        ] {
            let parsed: Uri = uri.parse().unwrap();
            assert_eq!(path(&parsed).as_deref(), expected.map(Path::new), "{uri}");
        }
        for (uri, expected) in [
            ("file:///a+b", "file:///a%2Bb"),
            ("file://localhost/a%62c", "file:///abc"),
            ("untitled:a+b", "untitled:a+b"),
        ] {
            assert_eq!(canonical(&uri.parse().unwrap()).as_str(), expected);
        }
        let odd = Path::new("/tmp/rü les/a+b (1).rules.hcl");
        assert_eq!(path(&of(odd).unwrap()).as_deref(), Some(odd));
    }
}

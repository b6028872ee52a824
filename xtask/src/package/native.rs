//! The layout of the shared libraries in a package for several platforms.

use std::path::Path;

use super::{read, write_file};

/// Copies each library, given with its Rust target triple, to `PLATFORM/native/FILE` below `into`.
///
/// NuGet prescribes this layout and its platform names. The jar uses them too: see `Library.java`.
pub(super) fn lay_out(libraries: &[(&str, &Path)], into: &Path) -> Result<(), String> {
    for (triple, library) in libraries {
        let to = into.join(path(triple)?);
        if to.exists() {
            return Err(format!("another library already covers the platform of {triple}"));
        }
        write_file(&to, &read(library)?, 0o755)?;
    }
    Ok(())
}

fn path(triple: &str) -> Result<String, String> {
    let unknown = || format!("the Java and .NET packages do not support the target {triple}");
    let (arch, system) = match triple.split_once('-') {
        Some(("x86_64", system)) => ("x64", system),
        Some(("aarch64", system)) => ("arm64", system),
        _ => return Err(unknown()),
    };
    match system {
        "unknown-linux-gnu" => Ok(format!("linux-{arch}/native/libcairn.so")),
        "apple-darwin" => Ok(format!("osx-{arch}/native/libcairn.dylib")),
        "pc-windows-gnu" | "pc-windows-msvc" => Ok(format!("win-{arch}/native/cairn.dll")),
        _ => Err(unknown()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_platform_gets_one_library() {
        let folder = tempfile::tempdir().unwrap();
        let library = folder.path().join("library");
        std::fs::write(&library, "code").unwrap();
        let add = |triple| lay_out(&[(triple, &library)], folder.path());
        for (triple, file) in [
            ("aarch64-unknown-linux-gnu", "linux-arm64/native/libcairn.so"),
            ("aarch64-apple-darwin", "osx-arm64/native/libcairn.dylib"),
            ("x86_64-pc-windows-gnu", "win-x64/native/cairn.dll"),
        ] {
            add(triple).unwrap();
            assert!(folder.path().join(file).is_file(), "{file}");
        }
        assert!(add("x86_64-pc-windows-msvc").unwrap_err().contains("another library"));
        assert!(add("x86_64-unknown-linux-musl").unwrap_err().contains("do not support"));
    }
}

//! macOS, as far as Linux can check it: nothing here runs a Mach-O file.

use anyhow::{Result, ensure};

use super::{check_wheel, compile, source, unpack};

#[test]
#[ignore = "cross: Zig"]
fn a_c_game_links_for_macos() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let package = unpack("cairn-c", "macos-aarch64.tar.gz", folder.path())?;
    let game = folder.path().join("game");
    compile(&source("game.c"), "aarch64-macos", &package, &game)?;
    // The default install name is a path on the build machine.
    ensure!(String::from_utf8_lossy(&std::fs::read(game)?).contains("@rpath/libcairn.dylib\0"));
    Ok(())
}

#[test]
#[ignore = "cross: pip"]
fn pip_installs_the_macos_wheel() -> Result<()> {
    check_wheel("macosx_14_0_arm64", "libcairn.dylib")
}

//! Linker settings for the shared library.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var("CARGO_CFG_TARGET_OS").is_ok_and(|os| os == "linux") {
        println!("cargo::rustc-link-arg-cdylib=-Wl,-soname,libcairn.so");
        // Unloading the library, as editors do with plugins, would unmap the code of its background thread.
        println!("cargo::rustc-link-arg-cdylib=-Wl,-z,nodelete");
    }
    if std::env::var("CARGO_CFG_TARGET_OS").is_ok_and(|os| os == "macos") {
        println!("cargo::rustc-link-arg-cdylib=-Wl,-install_name,@rpath/libcairn.dylib");
    }
    // cargo-zigbuild drops rustc's export list, so xtask supplies one when it links for Windows.
    println!("cargo::rerun-if-env-changed=CAIRN_DLL_EXPORTS");
    if let Ok(exports) = std::env::var("CAIRN_DLL_EXPORTS") {
        println!("cargo::rerun-if-changed=include/cairn.h");
        println!("cargo::rustc-link-arg-cdylib={exports}");
    }
}

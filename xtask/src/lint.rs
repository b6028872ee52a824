//! Formatting and lints of the Rust code: checked by `check` and `verify`, applied by `fix`.

use std::path::Path;

use crate::changes;
use crate::step::{all_passed, cargo, output, root, run, target_dir};

/// The separate workspaces, with the compiler flags that they need.
const SEPARATE_WORKSPACES: [(&str, &str); 2] =
    [("tests/fuzz/Cargo.toml", "--cfg=fuzzing"), ("tests/rivals/Cargo.toml", "")];

/// Runs rustfmt on everything, with these flags.
pub(crate) fn format(flags: &[&str]) -> Result<(), String> {
    run("format", cargo().args(["fmt", "--all"]).args(flags))?;
    for (manifest, _) in SEPARATE_WORKSPACES {
        run("format", cargo().args(["fmt", "--manifest-path", manifest]).args(flags))?;
    }
    Ok(())
}

/// Runs clippy on the workspace with warnings denied.
pub(crate) fn clippy() -> Result<(), String> {
    let clippy = ["clippy", "--workspace", "--all-targets", "--locked", "--", "-D", "warnings"];
    run("lints", cargo().args(clippy))
}

/// Type-checks the separate workspaces. They share no build with this one, so it takes minutes.
///
/// # Errors
/// If one does not compile, or its lock file is out of date.
pub(crate) fn separate_workspaces() -> Result<(), String> {
    for (manifest, flags) in SEPARATE_WORKSPACES {
        let mut check = cargo();
        check.args(["check", "--workspace", "--all-targets", "--locked"]);
        check.args(["--manifest-path", manifest]).env("RUSTFLAGS", flags);
        check.env("CARGO_TARGET_DIR", target_dir().join("separate"));
        run("type check", check.env("CARGO_PROFILE_DEV_DEBUG", "false"))?;
    }
    Ok(())
}

/// Type-checks the SDK as a game without Wasmtime builds it. In the workspace, other crates enable that feature.
pub(crate) fn sdk_without_features() -> Result<(), String> {
    let mut check = cargo();
    check.args(["check", "--locked", "--package=cairn-sdk", "--no-default-features"]);
    run("type check", &mut check)
}

/// Checks that the lock file of every workspace matches its manifests. That compiles nothing.
pub(crate) fn lock_files() -> Result<(), String> {
    let files = changes::all_files(&root())?;
    all_passed(files.iter().filter(|file| file.ends_with("Cargo.lock")).map(|file| lock_file(file)))
}

fn lock_file(file: &Path) -> Result<(), String> {
    let manifest = file.with_file_name("Cargo.toml");
    let mut update = cargo();
    update.args(["update", "--workspace", "--locked", "--manifest-path"]).arg(&manifest);
    output(&mut update).map(drop).map_err(|error| {
        let manifest = manifest.display();
        format!("{error}\nhint: run `cargo update --workspace --manifest-path {manifest}`")
    })
}

/// Applies clippy's suggestions, then formats.
pub(crate) fn fix() -> Result<(), String> {
    let fix = ["--fix", "--allow-dirty", "--allow-staged"];
    run("lints", cargo().args(["clippy", "--workspace", "--all-targets"]).args(fix))?;
    format(&[])
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn new_dependency_of_another_workspace_makes_a_lock_file_stale() {
        let directory = tempfile::tempdir().unwrap();
        let write_crate = |name: &str, dependencies: &str| {
            let folder = directory.path().join(name);
            fs::create_dir_all(folder.join("src")).unwrap();
            fs::write(folder.join("src/lib.rs"), "").unwrap();
            let manifest =
                format!("package.name = '{name}'\n[workspace]\n[dependencies]\n{dependencies}");
            fs::write(folder.join("Cargo.toml"), manifest).unwrap();
            folder
        };
        write_crate("new", "");
        write_crate("product", "");
        let fuzz = write_crate("fuzz", "product.path = '../product'");
        output(cargo().current_dir(&fuzz).arg("generate-lockfile")).unwrap();
        let file = fuzz.join("Cargo.lock");
        assert_eq!(lock_file(&file), Ok(()));

        let before = fs::read(&file).unwrap();
        write_crate("product", "new.path = '../new'");
        assert!(lock_file(&file).unwrap_err().contains("--locked was passed"));
        assert_eq!(fs::read(&file).unwrap(), before);
    }
}

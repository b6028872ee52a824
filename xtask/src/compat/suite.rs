//! The previous release's test executables, with another `cairn` in place of their own.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{fs, io};

use crate::fetch::tools_dir;
use crate::part::Part;
use crate::released::PREVIOUS;
use crate::step::{output, run, text};
use crate::tools::{self, Programs};
use crate::{nextest, programs};

/// The paths that `CARGO_BIN_EXE_*` compiles into the tests.
const BINARIES: [&str; 2] = ["target/debug/cairn", "target/debug/cairn-under-test"];
/// Nextest's list of the executables. Given this, it starts no build, which would restore [`BINARIES`].
const EXECUTABLES: &str = "target/executables.json";

pub(super) struct Suite {
    tree: PathBuf,
    binary: PathBuf,
    programs: Programs,
}

impl Suite {
    /// Builds the tests below `target/tools`, unless they are up to date, and makes them start `binary`.
    pub(super) fn build(binary: &Path) -> Result<Suite, String> {
        let binary = (binary.canonicalize())
            .map_err(|error| format!("cannot find {}: {error}", binary.display()))?;
        let version = text(Command::new(&binary).arg("--version"))?;
        let expected = env!("CARGO_PKG_VERSION");
        if !version.split_whitespace().take(2).eq(["cairn", expected]) {
            return Err(format!(
                "{} is `{}`, not cairn {expected}\nhint: build it from this checkout",
                binary.display(),
                version.lines().next().unwrap_or_default()
            ));
        }
        let tree = tools_dir().join(format!("tests-{}", PREVIOUS.short_commit()));
        // This undoes any edit. The files get the commit's time, so Cargo rebuilds nothing.
        PREVIOUS.export(&tree)?;
        let suite = Suite { tree, binary, programs: programs::fetch(&Part::ALL)? };

        // The tests build their SDK packages with it.
        run("its xtask", suite.cargo()?.args(["build", "--locked", "--package=xtask"]))?;
        let mut list = suite.cargo()?;
        list.args(["nextest", "list", "--list-type=binaries-only", "--message-format=json"]);
        list.args(["--locked", "--package=cairn", "--package=cairn-tests"]);
        list.args(["--test=it", "--test=example_server"]);
        fs::write(suite.tree.join(EXECUTABLES), output(list.stderr(Stdio::inherit()))?)
            .and_then(|()| suite.link_tools())
            .and_then(|()| suite.replace_binaries())
            .map_err(|error| format!("cannot write to {}: {error}", suite.tree.display()))?;
        Ok(suite)
    }

    /// The release's sources.
    pub(super) fn tree(&self) -> &Path {
        &self.tree
    }

    /// Returns the command that runs the tests of a nextest filter. It fails if there are none.
    pub(super) fn tests(&self, filter: &str) -> Result<Command, String> {
        let mut tests = self.cargo()?;
        tests.args(["nextest", "run", "--binaries-metadata", EXECUTABLES, "--no-tests=fail"]);
        tests.args(["--test-threads", &nextest::test_threads(), "--run-ignored=all", "-E", filter]);
        tests.envs(self.programs.clone());
        Ok(tests)
    }

    /// Fails unless the binary under test is still in place. Some tests run Cargo, which could replace it.
    pub(super) fn check_binary(&self) -> Result<(), String> {
        let read = |file: &Path| {
            fs::read(file).map_err(|error| format!("cannot read {}: {error}", file.display()))
        };
        for tested in BINARIES.map(|file| self.tree.join(file)) {
            if read(&tested)? != read(&self.binary)? {
                let (tested, binary) = (tested.display(), self.binary.display());
                return Err(format!("the tests ran {tested}, which differs from {binary}"));
            }
        }
        Ok(())
    }

    fn cargo(&self) -> Result<Command, String> {
        let mut cargo = nextest::cargo_with_nextest(tools::node_folder()?)?;
        cargo.current_dir(&self.tree).env("CARGO_TARGET_DIR", self.tree.join("target"));
        // `cargo xtask` puts this checkout's libcairn on the library path.
        cargo.env("CARGO_INCREMENTAL", "0").env_remove("LD_LIBRARY_PATH");
        Ok(cargo)
    }

    /// Shares each tool through its own link, so that the release's xtask can replace one without changing ours.
    fn link_tools(&self) -> io::Result<()> {
        let links = self.tree.join("target/tools");
        fs::create_dir_all(&links)?;
        for tool in fs::read_dir(tools_dir())? {
            let tool = tool?;
            let link = links.join(tool.file_name());
            if tool.path() != self.tree && link.symlink_metadata().is_err() {
                symlink(tool.path(), link)?;
            }
        }
        Ok(())
    }

    fn replace_binaries(&self) -> io::Result<()> {
        for file in BINARIES.map(|file| self.tree.join(file)) {
            // It is a hard link into Cargo's cache, which a plain copy would overwrite.
            fs::remove_file(&file)?;
            fs::copy(&self.binary, &file)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replacing_spares_the_cache_and_a_restored_binary_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let path = |file| dir.path().join(file);
        fs::create_dir_all(path("target/debug")).unwrap();
        fs::write(path("cached"), "old").unwrap();
        fs::write(path("new"), "new").unwrap();
        for file in BINARIES {
            fs::hard_link(path("cached"), path(file)).unwrap();
        }
        let suite = Suite { tree: dir.path().into(), binary: path("new"), programs: Vec::new() };
        for file in BINARIES {
            suite.replace_binaries().unwrap();
            assert_eq!(suite.check_binary(), Ok(()));
            fs::copy(path("cached"), path(file)).unwrap();
            assert!(suite.check_binary().unwrap_err().contains(file));
        }
    }
}

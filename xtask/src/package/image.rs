//! The container image, built by `podman`: the binary and the Debian libraries that it links. A
//! static binary would not need them, but would require a second full build.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::{Package, VERSION, arch, epoch, fresh, make, put, read};
use crate::step::{output, root, run};
use crate::tools;

const TAG: &str = "localhost/cairn";

impl Package {
    pub(super) fn image(&self) -> Result<(), String> {
        let context = self.into.join("image");
        fresh(&context)?;
        let inside = context.join("root");
        let program = self.tree.join("usr/bin/cairn");
        put(&inside.join("usr/bin/cairn"), &read(&program)?, 0o755)?;
        for library in libraries(&program)? {
            let to = inside.join(library.strip_prefix("/").unwrap_or(&library));
            put(&to, &read(&library)?, 0o755)?;
        }
        make(&context.join("state"))?;

        let podman = tools::podman()?;
        let file = root().join("packaging/Containerfile");
        let archive = self.into.join(format!("cairn-{VERSION}-{}.oci.tar", arch()));
        let _ = std::fs::remove_file(&archive);
        let tag = format!("{TAG}:{VERSION}");
        let mut build = Command::new(&podman);
        build.args(["build", "--layers=false", "--timestamp", &epoch()?, "--tag", &tag, "--file"]);
        run("image", build.arg(file).arg(&context))?;
        let mut save = Command::new(&podman);
        save.args(["save", "--quiet", "--format", "oci-archive", "--output"]);
        run("archive", save.arg(archive).arg(&tag))?;
        // Whoever wants to run it loads it.
        run("clean up", Command::new(&podman).args(["rmi", &tag]))
    }
}

/// The loader and the libraries that it would load, at the paths where the program looks for them.
fn libraries(program: &Path) -> Result<Vec<PathBuf>, String> {
    let listed = output(Command::new("ldd").arg(program))?;
    let listed = String::from_utf8_lossy(&listed).into_owned();
    Ok(listed
        .lines()
        .filter_map(|line| line.split_whitespace().find(|word| word.starts_with('/')))
        .map(PathBuf::from)
        .collect())
}

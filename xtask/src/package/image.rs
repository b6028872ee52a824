//! The container image, built by `podman`: the binary and the Debian libraries that it links. A
//! static binary would not need them, but would require a second full build.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::{Package, VERSION, create_dir, notices, read, recreate_dir, source_date, write_file};
use crate::step::{output, root, run};
use crate::target::Target;
use crate::{emulators, tools};

const TAG: &str = "localhost/cairn";
/// The licences of the libraries in the image, below `/usr/share`. They are the same for every architecture.
const LIBRARY_LICENCES: [&str; 4] = [
    "doc/libc6/copyright",
    "doc/libgcc-s1/copyright",
    "common-licenses/LGPL-2.1",
    "common-licenses/GPL-3",
];

impl Package {
    pub(super) fn image(&self) -> Result<(), String> {
        let context = self.into.join("image");
        recreate_dir(&context)?;
        let rootfs = context.join("root");
        let program = self.tree.join("usr/bin/cairn");
        write_file(&rootfs.join("usr/bin/cairn"), &read(&program)?, 0o755)?;
        let (system, libraries) = if self.target == Target::HOST {
            (PathBuf::from("/"), libraries(&program)?)
        } else {
            (emulators::linux_root(self.target)?, foreign_libraries(&program)?)
        };
        for library in &libraries {
            let library = library.strip_prefix("/").unwrap_or(library);
            write_file(&rootfs.join(library), &read(&system.join(library))?, 0o755)?;
        }
        for file in ["LICENSE", notices::FILE] {
            let file = Path::new("usr/share/doc/cairn").join(file);
            write_file(&rootfs.join(&file), &read(&self.tree.join(&file))?, 0o644)?;
        }
        for file in LIBRARY_LICENCES.map(|file| Path::new("usr/share").join(file)) {
            match read(&Path::new("/").join(&file)) {
                Ok(text) => write_file(&rootfs.join(file), &text, 0o644)?,
                Err(error) => eprintln!("warning: the image lacks a library's licence: {error}"),
            }
        }
        // Webhooks and gates verify https servers with these.
        for file in ["etc/ssl/certs/ca-certificates.crt", "usr/share/doc/ca-certificates/copyright"]
        {
            match read(&Path::new("/").join(file)) {
                Ok(text) => write_file(&rootfs.join(file), &text, 0o644)?,
                Err(error) => eprintln!("warning: the image lacks a ca-certificates file: {error}"),
            }
        }
        create_dir(&context.join("state"))?;

        let podman = tools::podman()?;
        let file = root().join("packaging/Containerfile");
        let arch = self.target.debian_arch();
        let archive = self.into.join(format!("cairn-{VERSION}-{arch}.oci.tar"));
        let _ = std::fs::remove_file(&archive);
        let tag = format!("{TAG}:{VERSION}");
        let mut build = Command::new(&podman);
        build.args([
            "build",
            "--layers=false",
            "--timestamp",
            &source_date()?,
            "--tag",
            &tag,
            "--file",
        ]);
        run("image", build.arg(file).arg(format!("--platform=linux/{arch}")).arg(&context))?;
        let mut save = Command::new(&podman);
        save.args(["save", "--quiet", "--format", "oci-archive"]);
        if self.quick {
            save.arg("--uncompressed");
        }
        run("archive", save.arg("--output").arg(archive).arg(&tag))?;
        // Only the archive is kept; users load the image from it.
        run("clean up", Command::new(&podman).args(["rmi", &tag]))
    }
}

/// Returns the paths of the binary's dynamic loader and shared libraries.
fn libraries(program: &Path) -> Result<Vec<PathBuf>, String> {
    let listed = output(Command::new("ldd").arg(program))?;
    let listed = String::from_utf8_lossy(&listed).into_owned();
    Ok(listed
        .lines()
        .filter_map(|line| line.split_whitespace().find(|word| word.starts_with('/')))
        .map(PathBuf::from)
        .collect())
}

/// Like [`libraries`] for another architecture, where `ldd` does not work. Direct dependencies suffice:
/// the parts of glibc and libgcc need only libc and the loader.
fn foreign_libraries(program: &Path) -> Result<Vec<PathBuf>, String> {
    let mut readelf = Command::new("readelf");
    let listed = output(readelf.env("LC_ALL", "C").args(["--segments", "--dynamic"]).arg(program))?;
    Ok(String::from_utf8_lossy(&listed)
        .lines()
        .filter_map(|line| {
            line.split_once("Shared library: [").or(line.split_once("interpreter: "))
        })
        .map(|(_, name)| Path::new("/lib").join(name.trim_end_matches(']')))
        .collect())
}

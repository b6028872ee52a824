//! The Java package: a jar that contains the native libraries, a jar of its sources, and its POM.

use std::path::Path;
use std::process::Command;

use super::games::copy;
use super::{VERSION, list, native, notices, recreate_dir, write_file};
use crate::managed;
use crate::step::{root, run};

/// Builds `cairn-game-VERSION.jar` from stripped libraries, each with its Rust target triple.
pub(super) fn package(
    libraries: &[(&str, &Path)],
    notices: &str,
    into: &Path,
) -> Result<(), String> {
    let (bin, sources) = (managed::jdk()?.join("bin"), root().join("sdk/java/src/main/java"));
    let (name, tree) = (format!("cairn-game-{VERSION}"), into.join("jar"));
    let classes = tree.join("classes");
    recreate_dir(&tree)?;
    native::lay_out(libraries, &classes.join("cairn/game"))?;
    write_file(&classes.join("META-INF").join(notices::FILE), notices.as_bytes(), 0o644)?;
    copy("LICENSE", &classes.join("META-INF/LICENSE"))?;
    copy("sdk/java/pom.xml", &classes.join("META-INF/maven/example.cairn/cairn-game/pom.xml"))?;
    let manifest = tree.join("MANIFEST.MF");
    write_file(&manifest, format!("Implementation-Version: {VERSION}\n").as_bytes(), 0o644)?;

    let mut compile = Command::new(bin.join("javac"));
    compile
        .args(["-J-XX:TieredStopAtLevel=1", "--release", "22", "-g", "--module-version", VERSION])
        .args(["-Xlint:all", "-Xdoclint:all,-missing", "-Werror", "-d"])
        .args([&classes, &sources.join("module-info.java")])
        .args(list(&sources.join("cairn/game"))?);
    run("Java classes", &mut compile)?;
    for (suffix, folder) in [("", &classes), ("-sources", &sources)] {
        let mut jar = Command::new(bin.join("jar"));
        // A fixed date makes the archive reproducible.
        jar.args(["--create", "--date=2000-01-01T00:00:00Z", "--manifest"]).arg(&manifest);
        jar.arg("--file").arg(into.join(format!("{name}{suffix}.jar")));
        run("jar", jar.arg("-C").arg(folder).arg("."))?;
    }
    copy("sdk/java/pom.xml", &into.join(format!("{name}.pom")))?;
    std::fs::remove_dir_all(&tree)
        .map_err(|error| format!("cannot remove {}: {error}", tree.display()))
}

//! Builds the Debian package with `dpkg-deb`, since `cargo-deb` would add 200 crates to the build.

use std::io::BufRead as _;
use std::process::Command;

use super::{Package, VERSION, read, source_date, write_file};
use crate::step::{output, root, run, text};
use crate::target::Target;

const SCRIPTS: [&str; 3] = ["postinst", "prerm", "postrm"];

impl Package {
    pub(super) fn deb(&self) -> Result<(), String> {
        let meta = self.tree.join("DEBIAN");
        let libc = libc_version(&read(&self.tree.join("usr/bin/cairn"))?);
        let (arch, maintainer) = (self.target.debian_arch(), maintainer());
        let files =
            text(Command::new("find").arg(&self.tree).args(["-type", "f", "-printf", "%P\n"]))?;
        let mut files: Vec<&str> = files.lines().collect();
        files.sort_unstable();
        let checksums = output(Command::new("md5sum").current_dir(&self.tree).args(&files))?;
        let sizes = files.iter().filter_map(|file| self.tree.join(file).metadata().ok());
        let size_kib: u64 = sizes.map(|file| file.len().div_ceil(1024)).sum();
        let control = format!(
            "Package: cairn\n\
             Version: {VERSION}\n\
             Architecture: {arch}\n\
             Maintainer: {maintainer}\n\
             Installed-Size: {size_kib}\n\
             Section: net\n\
             Priority: optional\n\
             Depends: libc6 (>= {libc}), libgcc-s1, systemd | systemd-standalone-sysusers\n\
             Description: rules for live games, distributed without a restart\n \
             The agent of Cairn receives signed rule sets and events from its peers and\n \
             serves them to the game servers of this machine. The same program authors,\n \
             releases and rolls back.\n"
        );
        write_file(&meta.join("md5sums"), &checksums, 0o644)?;
        write_file(&meta.join("control"), control.as_bytes(), 0o644)?;
        write_file(&meta.join("conffiles"), b"/etc/cairn/cairn.toml\n", 0o644)?;
        for script in SCRIPTS {
            let text = read(&root().join("packaging/debian").join(script))?;
            write_file(&meta.join(script), &text, 0o755)?;
        }
        let compression: &[&str] = if !self.quick {
            &["-Zxz"]
        } else if self.target == Target::HOST {
            &["-Znone"]
        } else {
            // `cross` checks the package with lintian, which expects compression.
            &["-Zgzip", "-z1"]
        };
        let mut build = Command::new("dpkg-deb");
        build
            .env("SOURCE_DATE_EPOCH", source_date()?)
            .args(compression)
            .args(["--root-owner-group", "--build"])
            .arg(&self.tree)
            .arg(self.into.join(format!("cairn_{VERSION}_{arch}.deb")));
        let built = run("deb", &mut build);
        // The other packages are built from the same tree, and must not include `DEBIAN`.
        std::fs::remove_dir_all(&meta)
            .map_err(|error| format!("cannot remove {}: {error}", meta.display()))?;
        built
    }
}

/// The packager, from the variables that Debian's tools read. Policy requires an address; the default
/// is in a domain reserved for examples.
fn maintainer() -> String {
    let name = std::env::var("DEBFULLNAME").unwrap_or_else(|_| "The Cairn contributors".into());
    let address = std::env::var("DEBEMAIL").unwrap_or_else(|_| "cairn@example.org".into());
    if address.contains('<') { address } else { format!("{name} <{address}>") }
}

/// A changelog in Debian's format, which refers to the project's own.
pub(super) fn changelog() -> Result<String, String> {
    let date = format!("--date=@{}", source_date()?);
    let date = text(Command::new("date").args(["--utc", "--rfc-email", &date]))?;
    Ok(format!(
        "cairn ({VERSION}) unstable; urgency=medium\n\n  \
         * See /usr/share/doc/cairn/NEWS.gz for the changes.\n\n -- {}  {date}",
        maintainer()
    ))
}

/// Returns the highest glibc symbol version that the binary references.
fn libc_version(mut program: &[u8]) -> String {
    let minor = |rest: &[u8]| {
        let digits = rest.strip_prefix(b"LIBC_2.")?;
        let count = digits.iter().take(2).take_while(|byte| byte.is_ascii_digit()).count();
        std::str::from_utf8(&digits[..count]).ok()?.parse::<u8>().ok()
    };
    let mut highest: Option<u8> = None;
    // `skip_until` searches with optimised code, even in an unoptimised build.
    while program.skip_until(b'G').is_ok_and(|skipped| skipped > 0) {
        highest = highest.max(minor(program));
    }
    format!("2.{}", highest.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libc_version_is_highest_symbol_version() {
        assert_eq!(libc_version(b"\0GLIBC_2.2.5\0GLIBC_2.34\0GLIBC_2.9\0GLIBC_2.x\0"), "2.34");
    }
}

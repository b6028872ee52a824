//! Builds the Debian package with `dpkg-deb`. `cargo-deb` would add only a build of two hundred
//! crates.

use std::process::Command;

use super::{Package, VERSION, arch, epoch, put, read};
use crate::step::{root, run};

const SCRIPTS: [&str; 3] = ["postinst", "prerm", "postrm"];

impl Package {
    pub(super) fn deb(&self) -> Result<(), String> {
        let meta = self.tree.join("DEBIAN");
        let libc = libc_version(&read(&self.tree.join("usr/bin/cairn"))?);
        let control = format!(
            "Package: cairn\n\
             Version: {VERSION}\n\
             Architecture: {}\n\
             Maintainer: The Cairn contributors\n\
             Section: net\n\
             Priority: optional\n\
             Depends: libc6 (>= {libc}), libgcc-s1, systemd | systemd-standalone-sysusers\n\
             Description: rules for live games, distributed without a restart\n \
             The agent of Cairn receives signed rule sets and events from its peers and serves them\n \
             to the game servers of this machine. The same program authors, releases and rolls back.\n",
            arch()
        );
        put(&meta.join("control"), control.as_bytes(), 0o644)?;
        put(&meta.join("conffiles"), b"/etc/cairn/cairn.toml\n", 0o644)?;
        for script in SCRIPTS {
            let text = read(&root().join("packaging/debian").join(script))?;
            put(&meta.join(script), &text, 0o755)?;
        }
        let compression: &[&str] = if self.quick { &["-Zgzip", "-z1"] } else { &["-Zxz"] };
        let mut build = Command::new("dpkg-deb");
        build
            .env("SOURCE_DATE_EPOCH", epoch()?)
            .args(compression)
            .args(["--root-owner-group", "--build"])
            .arg(&self.tree)
            .arg(self.into.join(format!("cairn_{VERSION}_{}.deb", arch())));
        let built = run("deb", &mut build);
        // The other packages hold the same tree.
        std::fs::remove_dir_all(&meta)
            .map_err(|error| format!("cannot remove {}: {error}", meta.display()))?;
        built
    }
}

/// The newest version of glibc of which the program names a symbol.
fn libc_version(program: &[u8]) -> String {
    const MARK: &[u8] = b"GLIBC_2.";
    let named = program.windows(MARK.len() + 2).filter(|window| window.starts_with(MARK));
    let minor = named.filter_map(|window| {
        let digits = &window[MARK.len()..];
        let count = digits.iter().take_while(|byte| byte.is_ascii_digit()).count();
        std::str::from_utf8(&digits[..count]).ok()?.parse::<u8>().ok()
    });
    format!("2.{}", minor.max().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_symbol_decides() {
        assert_eq!(libc_version(b"\0GLIBC_2.2.5\0GLIBC_2.34\0GLIBC_2.9\0GLIBC_2.x\0"), "2.34");
    }
}

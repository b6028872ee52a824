//! Wine and qemu, from Debian's packages below `target/tools`.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::fetch::{tools_dir, unpack_debian};
use crate::step::{root, run};
use crate::target::Target;
use crate::toolchain;
use crate::tools::write_launchers;

/// Unpacks Debian packages once, and returns their root. [`unpack_debian`] explains `parts`.
fn ensure_unpacked(folder: &str, packages: &str, parts: &[&str]) -> Result<PathBuf, String> {
    let into = tools_dir().join(folder);
    // Written last, so that an interrupted download is repeated.
    let stamp = into.join("installed");
    if !stamp.is_file() {
        unpack_debian(packages, parts, &into)?;
        std::fs::write(&stamp, packages)
            .map_err(|error| format!("cannot write {}: {error}", stamp.display()))?;
    }
    Ok(into)
}

/// A root directory whose `lib` has glibc and libgcc for a Linux target.
pub(crate) fn linux_root(target: Target) -> Result<PathBuf, String> {
    let arch = target.debian_arch();
    let packages = format!("libc6-{arch}-cross libgcc-s1-{arch}-cross");
    let root = ensure_unpacked(&format!("libc-{arch}"), &packages, &[])?;
    Ok(root.join(format!("usr/{}-linux-gnu", target.arch)))
}

/// The user-mode emulator for a Linux target.
pub(crate) fn qemu(target: Target) -> Result<PathBuf, String> {
    let root = ensure_unpacked("qemu", "qemu-user-static", &["qemu"])?;
    Ok(root.join(format!("usr/bin/qemu-{}-static", target.arch)))
}

/// A command that runs a Linux program, under qemu if it is built for another architecture.
pub(crate) fn linux_command(target: Target, program: &Path) -> Result<Command, String> {
    if target == Target::HOST {
        return Ok(Command::new(program));
    }
    let mut command = Command::new(qemu(target)?);
    command.arg("-L").arg(linux_root(target)?).arg(program);
    Ok(command)
}

/// A running Wine server with a prefix of its own. Dropping it ends every process in that prefix.
pub(crate) struct Wine {
    bin: PathBuf,
}

impl Wine {
    /// Starts the server, and creates the prefix if it is missing.
    pub(crate) fn start() -> Result<Wine, String> {
        let into = ensure_unpacked("wine", "wine64", &["wine", "mingw"])?;
        let at = into.display();
        let launcher = |program: &str| {
            format!(
                "export WINEPREFIX='{at}/prefix' WINESERVER='{at}/usr/lib/wine/wineserver64'\n\
                 export WINEDEBUG=-all,err+module LC_ALL=C.UTF-8 DISPLAY=\n\
                 export WINEDLLOVERRIDES='mscoree,mshtml,winemenubuilder.exe='\n\
                 export LD_LIBRARY_PATH='{at}/usr/lib/x86_64-linux-gnu'\n\
                 exec '{at}/usr/lib/wine/{program}' \"$@\""
            )
        };
        let (bin, system) = (into.join("launchers"), into.join("prefix/drive_c/windows/system32"));
        write_launchers(
            &bin,
            &[("wine", launcher("wine64")), ("wineserver", launcher("wineserver64"))],
        )?;
        // The package's installation script would provide this library.
        let zlib = into.join("usr/x86_64-w64-mingw32/lib/zlib1.dll");
        std::fs::create_dir_all(&system)
            .and_then(|()| std::fs::copy(zlib, system.join("zlib1.dll")))
            .map_err(|error| format!("cannot copy zlib1.dll to {}: {error}", system.display()))?;
        let wine = Wine { bin };
        // An interrupted run may have left a server.
        wine.stop();
        // Otherwise each command would boot Wine, whose services inherit its pipes and keep them open.
        run("Wine server", Command::new(wine.bin.join("wineserver")).arg("--persistent"))?;
        run("Wine prefix", Command::new(wine.launcher()).arg("wineboot"))?;

        let random = system.join("bcryptprimitives.dll");
        if !random.is_file() {
            let mut compile = Command::new(toolchain::zig()?);
            compile.args(["cc", "-target", "x86_64-windows-gnu", "-shared", "-Wall", "-Werror"]);
            compile.arg(root().join("xtask/src/bcryptprimitives.c")).args(["-ladvapi32", "-o"]);
            run("ProcessPrng for Wine", compile.arg(random))?;
        }
        Ok(wine)
    }

    /// The `wine` command for this prefix.
    pub(crate) fn launcher(&self) -> PathBuf {
        self.bin.join("wine")
    }

    fn stop(&self) {
        // This fails if no server is running.
        let _ = Command::new(self.bin.join("wineserver")).arg("--kill").status();
    }
}

impl Drop for Wine {
    fn drop(&mut self) {
        self.stop();
    }
}

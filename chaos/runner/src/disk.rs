//! A disk for a state directory, which can be filled or made to hang.

use std::fs::{self, File, Permissions};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// More than `doctor` warns about. The image is sparse, so it takes little memory.
const SIZE_BYTES: u64 = 400 << 20;

/// An ext4 image on a loop device, because tmpfs cannot be frozen. It is unmounted on drop.
pub(crate) struct Disk {
    directory: PathBuf,
    is_hung: bool,
}

impl Disk {
    /// Creates `directory`, and mounts an empty disk on it.
    pub(crate) fn mount(directory: &Path) -> Result<Disk> {
        let image = directory.with_extension("image");
        File::create(&image)?.set_len(SIZE_BYTES)?;
        run(Command::new("mkfs.ext4").args(["-q", "-m0", "-b4096", "-O^has_journal"]).arg(&image))?;
        fs::create_dir(directory)?;
        run(Command::new("mount").arg("-oloop").arg(&image).arg(directory))?;
        let disk = Disk { directory: directory.to_owned(), is_hung: false };
        fs::remove_dir(directory.join("lost+found"))?;
        fs::set_permissions(directory, Permissions::from_mode(0o700))?;
        Ok(disk)
    }

    /// Ends a hang, which would block this thread too.
    pub(crate) fn set_full(&mut self, is_full: bool) -> Result<()> {
        self.set_hung(false)?;
        let filler = self.directory.join("filler");
        if !is_full {
            return match fs::remove_file(&filler) {
                // The host was replaced in the meantime.
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
                removed => removed.with_context(|| filler.display().to_string()),
            };
        }
        // It fails once it has taken all free blocks, and writes none of them.
        let _ = run(Command::new("fallocate").arg(format!("-l{SIZE_BYTES}")).arg(&filler));
        let mut filler = File::options().append(true).open(&filler).context("run fallocate")?;
        while filler.write_all(&[1; 4_096]).is_ok() {}
        Ok(())
    }

    /// Blocks all writes, or lets them continue. A blocked process cannot exit, even after SIGKILL.
    pub(crate) fn set_hung(&mut self, is_hung: bool) -> Result<()> {
        if self.is_hung != is_hung {
            let flag = if is_hung { "--freeze" } else { "--unfreeze" };
            run(Command::new("fsfreeze").arg(flag).arg(&self.directory))?;
            self.is_hung = is_hung;
        }
        Ok(())
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = self.set_hung(false);
        // Lazily, because the agent may still be exiting.
        let _ = run(Command::new("umount").arg("--lazy").arg(&self.directory));
    }
}

fn run(command: &mut Command) -> Result<()> {
    // A new process group ignores Ctrl-C.
    let output = command.process_group(0).output();
    let output = output.with_context(|| format!("run {command:?} (Debian: e2fsprogs, mount)"))?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

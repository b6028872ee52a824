//! Windows.

mod acl;

use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::windows::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::Duration;

use winapi_util::console::{self, Console};
use winapi_util::{HandleRef, file};
use windows_sys::Win32::Foundation::{
    ERROR_SHARING_VIOLATION, GENERIC_ALL, GENERIC_READ, GENERIC_WRITE,
};
use windows_sys::Win32::Storage::FileSystem::{
    FILE_DELETE_CHILD, FILE_FLAG_BACKUP_SEMANTICS, FILE_FLAG_DELETE_ON_CLOSE, FILE_READ_DATA,
    FILE_WRITE_DATA, WRITE_DAC, WRITE_OWNER,
};

use crate::BadPermissions;

pub use acl::create_private_file;

/// The rights to write a file or create a directory entry, and the rights that allow acquiring them.
const WRITE: u32 = FILE_WRITE_DATA | GENERIC_WRITE | GENERIC_ALL | WRITE_DAC | WRITE_OWNER;

/// Linux's main thread stack size, which the compiler's nesting limits assume. Windows defaults to 1 MiB.
const STACK_BYTES: usize = 8 << 20;

/// A blocked rename is retried for two seconds, and then fails.
const RENAME_RETRIES_MAX: u32 = 40;
const RENAME_RETRY_DELAY: Duration = Duration::from_millis(50);

/// Creates a directory and its parents for the current user alone. Existing ones are unchanged.
pub fn create_private_dir(path: &Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let missing: Vec<&Path> = path.ancestors().take_while(|dir| !dir.is_dir()).collect();
    missing.into_iter().rev().try_for_each(acl::create_dir)
}

/// Checks whether other users can access the secret `file`, which was opened from `path`.
pub fn exposed_secret(file: &File, path: &Path) -> io::Result<Option<BadPermissions>> {
    exposed(file, path, WRITE | FILE_READ_DATA | GENERIC_READ, "F")
}

/// Whether other users can replace the files of a directory.
pub fn exposed_dir(path: &Path) -> io::Result<Option<BadPermissions>> {
    exposed(&open_any(path)?, path, WRITE | FILE_DELETE_CHILD, "(OI)(CI)F")
}

fn exposed(file: &File, path: &Path, rights: u32, own: &str) -> io::Result<Option<BadPermissions>> {
    let user = acl::current_user()?;
    let mut others = acl::grantees(file, rights)?;
    others.retain(|sid| *sid != user && !acl::PRIVILEGED.contains(&sid.as_str()));
    let others = Vec::from_iter(others);
    Ok((!others.is_empty()).then(|| BadPermissions {
        found: format!("grants access to {}", others.join(", ")),
        fix: format!(
            "icacls \"{}\" /inheritance:r /grant:r \"*{user}:{own}\" /remove:g *{}",
            // A trailing backslash would escape the quote.
            path.components().as_path().display(),
            others.join(" *")
        ),
    }))
}

/// Whether a file is marked read-only.
pub fn read_only(meta: &Metadata) -> Option<BadPermissions> {
    let bad = || BadPermissions { found: "is read-only".to_owned(), fix: "attrib -r".to_owned() };
    meta.permissions().readonly().then(bad)
}

/// Does nothing: only administrators can change a file's owner, and access rarely depends on the owner.
pub fn copy_owner(_old: &Metadata, _new: &File) -> io::Result<()> {
    Ok(())
}

/// The number of hard links to a file.
pub fn link_count(path: &Path) -> io::Result<u64> {
    Ok(file::information(open_any(path)?)?.number_of_links())
}

/// The volume and index of the file or directory that a path resolves to.
pub fn file_id(path: &Path) -> io::Result<(u64, u64)> {
    let meta = file::information(open_any(path)?)?;
    Ok((meta.volume_serial_number(), meta.file_index()))
}

/// Opens a file or a directory.
fn open_any(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(path)
}

/// Does nothing: Windows documents no way to flush a directory, and NTFS journals directory entries.
pub fn sync_dir(_path: &Path) -> io::Result<()> {
    Ok(())
}

/// Atomically renames a file over another, which other processes may be reading. A reader such as a virus
/// scanner can block that for a moment.
#[allow(clippy::disallowed_methods, reason = "Windows does not signal when a file is closed")]
pub(crate) fn rename_over(from: &Path, to: &Path) -> io::Result<()> {
    for _ in 0..RENAME_RETRIES_MAX {
        match fs::rename(from, to) {
            Err(error) if is_in_use(&error) || error.kind() == ErrorKind::PermissionDenied => {
                std::thread::sleep(RENAME_RETRY_DELAY);
            }
            done => return done,
        }
    }
    fs::rename(from, to)
}

/// Holds a directory's advisory lock until the result is dropped. Returns `None` if it is already locked. The
/// lock is an unshared file, which the system deletes even if the process is killed.
pub fn try_lock_dir(path: &Path) -> io::Result<Option<File>> {
    let mut options = OpenOptions::new();
    options.write(true).create(true).share_mode(0).custom_flags(FILE_FLAG_DELETE_ON_CLOSE);
    match options.open(path.join(".lock")) {
        Err(error) if is_in_use(&error) => Ok(None),
        result => result.map(Some),
    }
}

fn is_in_use(error: &io::Error) -> bool {
    error.raw_os_error() == Some(ERROR_SHARING_VIOLATION.cast_signed())
}

/// The user's name according to the environment, or else the user's SID.
pub fn user_name() -> String {
    let name = std::env::var("USERNAME").ok().filter(|value| !value.trim().is_empty());
    name.or_else(|| acl::current_user().ok()).unwrap_or_else(|| "unknown".to_owned())
}

/// Ends the process as an unhandled Ctrl-C would, with `STATUS_CONTROL_C_EXIT`.
pub fn exit_interrupted() -> ! {
    std::process::exit(0xC000_013A_u32.cast_signed())
}

/// Returns `None` unless stdin is a console. It keeps its line mode, so keys arrive after Enter.
pub fn read_keys() -> Option<impl Sized> {
    std::io::IsTerminal::is_terminal(&std::io::stdin()).then_some(())
}

/// The columns and rows of the terminal on stdout.
pub fn terminal_size() -> Option<(usize, usize)> {
    let window = console::screen_buffer_info(HandleRef::stdout()).ok()?.window_rect();
    let count = |first: i16, last: i16| usize::from(last.abs_diff(first)) + 1;
    Some((count(window.left, window.right), count(window.top, window.bottom)))
}

/// Runs the body of `main` with the stack size and the terminal escape sequences that Unix has.
pub fn run_main<T: Send + 'static>(main: fn() -> T) -> T {
    for mut console in [Console::stdout(), Console::stderr()].into_iter().flatten() {
        // This fails only on the legacy console, which then shows the sequences as text.
        let _ = console.set_virtual_terminal_processing(true);
    }
    match std::thread::Builder::new().stack_size(STACK_BYTES).spawn(main) {
        Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
        Err(_) => main(),
    }
}

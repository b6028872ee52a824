//! Access control lists: creates private files, and lists the accounts that a file grants access to.
//!
//! Accounts are security identifiers (SIDs) in text form, which do not depend on the system's language.
#![allow(unsafe_code, reason = "std has no interface to security descriptors")]

use std::collections::BTreeSet;
use std::ffi::{CStr, OsStr, c_void};
use std::fs::File;
use std::io;
use std::os::windows::ffi::OsStrExt as _;
use std::os::windows::io::{AsRawHandle as _, FromRawHandle as _, OwnedHandle};
use std::path::Path;
use std::ptr::null_mut;

use windows_sys::Win32::Foundation::{
    GENERIC_READ, GENERIC_WRITE, INVALID_HANDLE_VALUE, LocalFree,
};
use windows_sys::Win32::Security::Authorization::{
    ConvertSidToStringSidA, ConvertStringSecurityDescriptorToSecurityDescriptorW, GetSecurityInfo,
    SDDL_REVISION_1, SE_FILE_OBJECT,
};
use windows_sys::Win32::Security::{
    ACCESS_ALLOWED_ACE, ACE_HEADER, DACL_SECURITY_INFORMATION, GetAce, GetTokenInformation,
    INHERIT_ONLY_ACE, PSID, SECURITY_ATTRIBUTES, TOKEN_QUERY, TOKEN_USER, TokenUser,
};
use windows_sys::Win32::Storage::FileSystem::{
    CREATE_NEW, CreateDirectoryW, CreateFileW, FILE_ATTRIBUTE_NORMAL, FILE_SHARE_DELETE,
    FILE_SHARE_READ,
};
use windows_sys::Win32::System::Threading::{GetCurrentProcess, OpenProcessToken};

/// SYSTEM, Administrators and the file's owner, which can obtain access regardless of the ACL.
pub(super) const PRIVILEGED: [&str; 3] = ["S-1-5-18", "S-1-5-32-544", "S-1-3-4"];
const EVERYONE: &str = "S-1-1-0";
/// `ACCESS_ALLOWED_ACE_TYPE` and `ACCESS_ALLOWED_CALLBACK_ACE_TYPE`, which share a layout prefix.
const ALLOWING: [u8; 2] = [0, 9];

/// Memory that Windows allocated for a result.
struct Local(*mut c_void);

impl Drop for Local {
    fn drop(&mut self) {
        // SAFETY: The pointer is null or comes from `LocalAlloc`, and has no other owner.
        unsafe { LocalFree(self.0) };
    }
}

/// Creates a file for writing that only the current user can open. It must not exist.
pub fn create_private_file(path: &Path) -> io::Result<File> {
    let (path, descriptor) = (wide(path.as_os_str())?, private_descriptor("")?);
    // SAFETY: The path is NUL-terminated, and the descriptor outlives the call.
    let handle = unsafe {
        CreateFileW(
            path.as_ptr(),
            GENERIC_READ | GENERIC_WRITE,
            FILE_SHARE_READ | FILE_SHARE_DELETE,
            &attributes(&descriptor),
            CREATE_NEW,
            FILE_ATTRIBUTE_NORMAL,
            null_mut(),
        )
    };
    if handle == INVALID_HANDLE_VALUE {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: The handle is open and has no other owner.
    Ok(unsafe { File::from_raw_handle(handle) })
}

/// Creates one private directory. Files that are copied into it inherit its ACL.
pub(super) fn create_dir(path: &Path) -> io::Result<()> {
    let (path, descriptor) = (wide(path.as_os_str())?, private_descriptor("OICI")?);
    // SAFETY: The path is NUL-terminated, and the descriptor outlives the call.
    check(unsafe { CreateDirectoryW(path.as_ptr(), &attributes(&descriptor)) })
}

/// Full access for the current user, and nothing inherited from the parent directory.
fn private_descriptor(inheritance: &str) -> io::Result<Local> {
    let user = current_user()?;
    let text = wide(format!("O:{user}D:P(A;{inheritance};FA;;;{user})").as_ref())?;
    let mut descriptor = Local(null_mut());
    // SAFETY: The text is NUL-terminated, and the size out-parameter is optional.
    check(unsafe {
        ConvertStringSecurityDescriptorToSecurityDescriptorW(
            text.as_ptr(),
            SDDL_REVISION_1,
            &mut descriptor.0,
            null_mut(),
        )
    })?;
    Ok(descriptor)
}

fn attributes(descriptor: &Local) -> SECURITY_ATTRIBUTES {
    SECURITY_ATTRIBUTES {
        nLength: size_of::<SECURITY_ATTRIBUTES>() as u32,
        lpSecurityDescriptor: descriptor.0,
        bInheritHandle: 0,
    }
}

/// Returns the accounts granted any of `rights`. Deny entries are ignored, so this may be a superset.
pub(super) fn grantees(file: &File, rights: u32) -> io::Result<BTreeSet<String>> {
    let (mut list, mut descriptor) = (null_mut(), Local(null_mut()));
    // SAFETY: The handle is open, and unused out-parameters may be null.
    let status = unsafe {
        GetSecurityInfo(
            file.as_raw_handle(),
            SE_FILE_OBJECT,
            DACL_SECURITY_INFORMATION,
            null_mut(),
            null_mut(),
            &mut list,
            null_mut(),
            &mut descriptor.0,
        )
    };
    if status != 0 {
        return Err(io::Error::from_raw_os_error(status.cast_signed()));
    }
    // A file without a DACL, as on FAT, is accessible to everyone.
    if list.is_null() {
        return Ok([EVERYONE.to_owned()].into());
    }
    let mut found = BTreeSet::new();
    // SAFETY: The list and its entries lie in `descriptor`, which is still allocated. Every entry begins with
    // a header, and is read further only if its type has a mask and a SID at those offsets.
    unsafe {
        for index in 0..(*list).AceCount {
            let mut entry = null_mut();
            check(GetAce(list, index.into(), &mut entry))?;
            let header = *entry.cast::<ACE_HEADER>();
            let applies = u32::from(header.AceFlags) & INHERIT_ONLY_ACE == 0;
            let entry = entry.cast::<ACCESS_ALLOWED_ACE>();
            if applies && ALLOWING.contains(&header.AceType) && (*entry).Mask & rights != 0 {
                found.insert(sid_text((&raw mut (*entry).SidStart).cast())?);
            }
        }
    }
    Ok(found)
}

/// The account that this process runs as.
pub(super) fn current_user() -> io::Result<String> {
    // Aligned for `TOKEN_USER`, and large enough for that struct plus the longest SID (68 bytes).
    let mut buffer = [0_u64; 16];
    let (mut token, mut length) = (null_mut(), size_of_val(&buffer) as u32);
    let user = buffer.as_mut_ptr().cast::<TOKEN_USER>();
    // SAFETY: Each result is used only after its call succeeded. The token has no other owner, `length` is
    // the size of the buffer, and the SID lies in the buffer.
    unsafe {
        check(OpenProcessToken(GetCurrentProcess(), TOKEN_QUERY, &mut token))?;
        let _close = OwnedHandle::from_raw_handle(token);
        check(GetTokenInformation(token, TokenUser, user.cast(), length, &mut length))?;
        sid_text((*user).User.Sid)
    }
}

/// # Safety
/// `sid` points to a valid SID.
unsafe fn sid_text(sid: PSID) -> io::Result<String> {
    let mut text = null_mut();
    // SAFETY: The caller guarantees that the SID is valid.
    check(unsafe { ConvertSidToStringSidA(sid, &mut text) })?;
    let text = Local(text.cast());
    // SAFETY: The call succeeded, so the result is NUL-terminated.
    Ok(unsafe { CStr::from_ptr(text.0.cast()) }.to_string_lossy().into_owned())
}

fn wide(text: &OsStr) -> io::Result<Vec<u16>> {
    if text.as_encoded_bytes().contains(&0) {
        return Err(io::ErrorKind::InvalidFilename.into());
    }
    Ok(text.encode_wide().chain([0]).collect())
}

fn check(succeeded: i32) -> io::Result<()> {
    if succeeded == 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

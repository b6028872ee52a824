//! Keeps the DLL loaded, as `-z nodelete` does on Linux. An editor that unloaded it would remove the code of a
//! background thread, which outlives its handle for a moment.

use windows_sys::Win32::System::LibraryLoader::{
    GET_MODULE_HANDLE_EX_FLAG_FROM_ADDRESS, GET_MODULE_HANDLE_EX_FLAG_PIN, GetModuleHandleExW,
};

pub(crate) fn pin_library() {
    static ANCHOR: u16 = 0;
    let flags = GET_MODULE_HANDLE_EX_FLAG_FROM_ADDRESS | GET_MODULE_HANDLE_EX_FLAG_PIN;
    let mut module = std::ptr::null_mut();
    // SAFETY: With these flags, the name is any address in the module, which is loaded, so the call succeeds.
    unsafe { GetModuleHandleExW(flags, &ANCHOR, &mut module) };
}

//! Errors of the C API: a status code and a human-readable message.

use std::cell::RefCell;
use std::error::Error as _;
use std::ffi::{CString, c_char};
use std::mem::ManuallyDrop;
use std::panic::{AssertUnwindSafe, catch_unwind};

use cairn_sdk::content::ContentError;
use cairn_sdk::{Error, events};

use crate::abi::cairn_status;

thread_local! {
    /// The message of this thread's last failed call.
    static LAST: RefCell<CString> = RefCell::default();
    /// Replaces `LAST` in exit handlers, which run after its destructor.
    static LATE: ManuallyDrop<RefCell<CString>> = ManuallyDrop::default();
}

fn with_last<T>(mut access: impl FnMut(&RefCell<CString>) -> T) -> T {
    LAST.try_with(&mut access).unwrap_or_else(|_| LATE.with(|late| access(late)))
}

pub(crate) struct Failure {
    status: cairn_status,
    text: String,
}

pub(crate) type Result<T> = std::result::Result<T, Failure>;

impl Failure {
    pub(crate) fn refused(text: impl Into<String>) -> Failure {
        Failure { status: cairn_status::CAIRN_REFUSED, text: text.into() }
    }
}

impl From<ContentError> for Failure {
    fn from(error: ContentError) -> Failure {
        Failure::refused(error.to_string())
    }
}

impl From<events::Error> for Failure {
    fn from(error: events::Error) -> Failure {
        let status = match error {
            events::Error::Full { .. } => cairn_status::CAIRN_FULL,
            events::Error::Timeout(_) => cairn_status::CAIRN_TIMEOUT,
            events::Error::Ended(_) => cairn_status::CAIRN_ENDED,
            events::Error::Thread(_) => cairn_status::CAIRN_FAULT,
            _ => cairn_status::CAIRN_REFUSED,
        };
        Failure { status, text: error.to_string() }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        let status = match &error {
            Error::NotLive { .. } => cairn_status::CAIRN_NOT_LIVE,
            Error::Read { .. }
            | Error::Owner { .. }
            | Error::Mode { .. }
            | Error::Live { .. }
            | Error::Generation { .. }
            | Error::Image { .. }
            | Error::WrongImage { .. }
            | Error::NoCode { .. }
            | Error::BadCode { .. }
            | Error::Bundle { .. }
            | Error::WrongRuleset { .. }
            | Error::Refused { .. } => cairn_status::CAIRN_FILES,
            Error::Sandbox { .. } | Error::Thread { .. } | Error::Trap { .. } | Error::Forked => {
                cairn_status::CAIRN_FAULT
            }
            _ => cairn_status::CAIRN_REFUSED,
        };
        let mut text = error.to_string();
        let mut cause = error.source();
        while let Some(source) = cause {
            text.push_str(": ");
            text.push_str(&source.to_string());
            cause = source.source();
        }
        Failure { status, text }
    }
}

/// Runs the body of a C function, and converts any error or panic into a status.
pub(crate) fn call(run: impl FnOnce() -> Result<()>) -> cairn_status {
    let failure = match catch_unwind(AssertUnwindSafe(run)) {
        Ok(Ok(())) => return cairn_status::CAIRN_OK,
        Ok(Err(failure)) => failure,
        Err(_) => {
            let text =
                "internal error in the library; see standard error for the location".to_owned();
            Failure { status: cairn_status::CAIRN_FAULT, text }
        }
    };
    with_last(|last| {
        last.replace(CString::new(failure.text.replace('\0', " ")).unwrap_or_default())
    });
    failure.status
}

/// Returns the message that [`call`] stored. It is valid until another call on this thread fails.
pub(crate) fn last_message() -> *const c_char {
    with_last(|last| last.borrow().as_ptr())
}

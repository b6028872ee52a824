//! The arguments of a command.

use std::ffi::{OsStr, OsString};

/// A command line, which is split at whitespace, or a list, whose elements are passed unchanged.
pub trait Args {
    fn to_args(&self) -> Vec<OsString>;
}

impl Args for str {
    fn to_args(&self) -> Vec<OsString> {
        self.split_whitespace().map(OsString::from).collect()
    }
}

impl Args for String {
    fn to_args(&self) -> Vec<OsString> {
        self.as_str().to_args()
    }
}

impl<S: AsRef<OsStr>> Args for [S] {
    fn to_args(&self) -> Vec<OsString> {
        self.iter().map(OsString::from).collect()
    }
}

impl<S: AsRef<OsStr>, const N: usize> Args for [S; N] {
    fn to_args(&self) -> Vec<OsString> {
        self.as_slice().to_args()
    }
}

impl<S: AsRef<OsStr>> Args for Vec<S> {
    fn to_args(&self) -> Vec<OsString> {
        self.as_slice().to_args()
    }
}

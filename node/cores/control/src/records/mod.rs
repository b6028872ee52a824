//! Signed records other than directives, and who may sign what.

pub mod authority;
pub(crate) mod epoch;
pub mod key_list;
pub mod kill;
pub mod receipt;
pub mod revocation;
pub(crate) mod rollbacks;

//! The read plane: what local games and servers get, and what they report.

pub(crate) mod activation;
pub(crate) mod compare;
pub(crate) mod files;
pub(crate) mod games;
pub(crate) mod kill_switch;
pub(crate) mod prestaging;
pub(crate) mod probes;
pub(crate) mod reports;
pub(crate) mod retry;

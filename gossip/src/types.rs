//! Identifiers, time, errors and containers that every subsystem uses.

pub mod address;
pub(crate) mod defect;
pub(crate) mod element;
pub(crate) mod fault;
pub(crate) mod health;
pub mod id;
pub(crate) mod identity;
pub(crate) mod member;
pub mod paged;
pub(crate) mod signature;
pub mod time;

//! The state directory: writes to the store, its small files, and recovery at start-up.

pub(crate) mod census_file;
pub(crate) mod disk;
pub(crate) mod fleet_file;
pub(crate) mod floor_file;
pub(crate) mod kill_history;
pub(crate) mod last_peers;
pub(crate) mod recovery;
pub(crate) mod restore;
pub(crate) mod runs_file;
pub(crate) mod schedules;

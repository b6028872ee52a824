//! Event replication: publishing, causal delivery, the log, repair and retention.

pub(crate) mod anti_entropy;
pub(crate) mod former_members;
pub(crate) mod forward;
pub(crate) mod freshness;
pub(crate) mod frontier;
pub(crate) mod journal;
pub(crate) mod key_download;
pub(crate) mod keys;
pub(crate) mod log;
pub(crate) mod marks;
pub(crate) mod name_table;
pub(crate) mod position_index;
pub(crate) mod publish;
pub(crate) mod receive;
pub(crate) mod retention;
pub(crate) mod skip;
pub(crate) mod window;

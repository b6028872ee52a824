//! `STATE/peers`: the [contacts](cairn_control::startup::contacts) that a long-lived node dials after a restart.

use cairn_control::startup::contacts::Contacts;
use cairn_store::Store;

/// The file's name in the state directory.
pub const PEERS_FILE: &str = "peers";

pub(crate) fn read(store: &Store) -> Contacts {
    Contacts::decode(&std::fs::read_to_string(store.dir().path(PEERS_FILE)).unwrap_or_default())
}

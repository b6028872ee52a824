//! The layout of the coordinator's keys in etcd.
//!
//! | key under `<prefix>/v1/` | value |
//! |---|---|
//! | `version/<ruleset>/<version>` | `VersionRecord`, create-only |
//! | `channel/<ruleset>/<name>` | `ChannelRecord`, compare-and-swap |
//! | `node/<id>` | `NodeRecord`, on the node's lease |
//! | `leader` | name of the leader, on its lease |

use cairn_gossip::NodeId;

/// Builds and parses keys under one prefix.
#[derive(Debug, Clone)]
pub(super) struct Keys {
    root: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum KeyKind {
    Version,
    /// `<ruleset>/<name>`.
    Channel(String),
    Node(NodeId),
    Leader,
    /// Not a Cairn key.
    Unknown,
}

impl Keys {
    pub(super) fn new(prefix: &str) -> Keys {
        Keys { root: format!("{prefix}/v1/") }
    }

    pub(super) fn root(&self) -> &str {
        &self.root
    }

    pub(super) fn versions(&self, ruleset: &str) -> String {
        format!("{}version/{ruleset}/", self.root)
    }

    pub(super) fn version(&self, ruleset: &str, version: &str) -> String {
        format!("{}version/{ruleset}/{version}", self.root)
    }

    pub(super) fn channel(&self, channel: &str) -> String {
        format!("{}channel/{channel}", self.root)
    }

    pub(super) fn nodes(&self) -> String {
        format!("{}node/", self.root)
    }

    pub(super) fn node(&self, id: NodeId) -> String {
        format!("{}node/{id}", self.root)
    }

    pub(super) fn leader(&self) -> String {
        format!("{}leader", self.root)
    }

    /// Classifies `key`, which is untrusted input.
    pub(super) fn kind(&self, key: &[u8]) -> KeyKind {
        let key = std::str::from_utf8(key).ok();
        let Some(rest) = key.and_then(|key| key.strip_prefix(self.root.as_str())) else {
            return KeyKind::Unknown;
        };
        if rest == "leader" {
            return KeyKind::Leader;
        }
        match rest.split_once('/') {
            Some(("version", rest)) if rest.split('/').count() == 2 => KeyKind::Version,
            Some(("channel", channel)) if crate::codec::check_channel(channel).is_ok() => {
                KeyKind::Channel(channel.to_owned())
            }
            Some(("node", id)) => id.parse().map_or(KeyKind::Unknown, KeyKind::Node),
            _ => KeyKind::Unknown,
        }
    }
}

/// Formats a key for display: lossy UTF-8, at most 160 characters.
pub(super) fn display_key(key: &[u8]) -> String {
    String::from_utf8_lossy(key).chars().take(160).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_parse_to_their_kind() {
        let keys = Keys::new("/cairn");
        let id = NodeId([7; 16]);
        let check = |key: &str, kind: KeyKind| assert_eq!(keys.kind(key.as_bytes()), kind, "{key}");
        check(&keys.version("hunt", "1.2.3"), KeyKind::Version);
        check(&keys.channel("hunt/prod"), KeyKind::Channel("hunt/prod".to_owned()));
        check(&keys.node(id), KeyKind::Node(id));
        check(&keys.leader(), KeyKind::Leader);
        for unknown in
            ["", "/cairn/v1/", "/cairn/v1/channel/prod", "/cairn/v1/node/zz", "/cairn/v2/leader"]
        {
            check(unknown, KeyKind::Unknown);
        }
        assert_eq!(keys.kind(&[0xff, 0xfe]), KeyKind::Unknown);
    }
}

//! The nodes that a long-lived node remembers, and dials after a restart: its controllers, and a few peers.
//!
//! A controller needs no seeds, and agents are not in the coordinator's registry. Without its peers a controller would
//! be alone until an agent dials it. Without its controllers, a site behind NAT would be alone while its seeds are down.

use cairn_gossip::{Address, NodeId, Replica};

const PEERS_MAX: usize = 3;
const CONTROLLERS_MAX: usize = 5;
/// The line before the controllers.
const CONTROLLERS_HEADING: &str = "controllers";

pub type Contact = (NodeId, Address);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contacts {
    peers: Vec<Contact>,
    /// Those that were live last come first.
    controllers: Vec<Contact>,
    has_live_controller: bool,
}

impl Contacts {
    /// Skips invalid lines.
    pub fn decode(text: &str) -> Contacts {
        let contact = |line: &str| {
            let (node, addr) = line.split_once(' ')?;
            Some((node.parse().ok()?, addr.parse().ok()?))
        };
        let is_peer = |line: &&str| *line != CONTROLLERS_HEADING;
        Contacts {
            peers: text.lines().take_while(is_peer).filter_map(contact).take(PEERS_MAX).collect(),
            controllers: text
                .lines()
                .skip_while(is_peer)
                .filter_map(contact)
                .take(CONTROLLERS_MAX)
                .collect(),
            has_live_controller: false,
        }
    }

    pub fn encode(&self) -> String {
        let lines = |all: &[Contact]| {
            String::from_iter(all.iter().map(|(node, addr)| format!("{node} {addr}\n")))
        };
        format!("{}{CONTROLLERS_HEADING}\n{}", lines(&self.peers), lines(&self.controllers))
    }

    /// Returns the nodes to dial. Former controllers are needed only while no other is a member.
    pub fn seeds(&self) -> impl Iterator<Item = &Contact> {
        self.peers.iter().chain(self.controllers.iter().filter(|_| !self.has_live_controller))
    }

    /// Replaces the peers that are gone. They stay while no other is connected.
    pub(crate) fn update_peers(&mut self, replica: &Replica) {
        let is_ephemeral =
            |node: &NodeId| replica.status(node).is_none_or(|status| status.is_ephemeral);
        let mut peers = self.peers.clone();
        peers.retain(|(node, addr)| {
            replica.member(node).is_some_and(|member| member.addr == *addr) && !is_ephemeral(node)
        });
        if peers.len() < PEERS_MAX {
            let connected = replica.view().into_iter().filter(|(_, is_up)| *is_up);
            let mut more =
                Vec::from_iter(connected.map(|(member, _)| (member.peer.node, member.addr)));
            more.retain(|contact| !peers.contains(contact));
            more.sort_by_key(|(node, _)| is_ephemeral(node));
            peers.extend(more.into_iter().take(PEERS_MAX - peers.len()));
        }
        if !peers.is_empty() {
            self.peers = peers;
        }
    }

    /// A former controller stays while it `is_listed` as down, and for good while none is `live`.
    pub(crate) fn update_controllers(
        &mut self,
        live: Vec<Contact>,
        is_listed: impl Fn(&NodeId) -> bool,
    ) {
        self.has_live_controller = !live.is_empty();
        if self.has_live_controller {
            self.controllers.retain(|(node, addr)| {
                is_listed(node)
                    && live.iter().all(|(other, other_addr)| other != node && other_addr != addr)
            });
            self.controllers.splice(..0, live);
            self.controllers.truncate(CONTROLLERS_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn contact(number: u8) -> Contact {
        (NodeId([number; 16]), format!("n{number}:7601").parse().unwrap())
    }

    fn seeds(contacts: &Contacts) -> Vec<u8> {
        contacts.seeds().map(|(node, _)| node.0[0]).collect()
    }

    #[test]
    fn controllers_are_dialed_while_none_is_live_and_survive_restarts_without_one() {
        let restart = |contacts: &Contacts| Contacts::decode(&contacts.encode());
        let mut contacts = Contacts { peers: [7, 8, 9].map(contact).into(), ..Contacts::default() };
        contacts.update_controllers(vec![contact(1)], |_| true);
        contacts.update_controllers(vec![contact(2)], |_| true);
        assert_eq!(seeds(&contacts), [7, 8, 9]);
        contacts = restart(&contacts);
        contacts.update_controllers(Vec::new(), |_| false);
        assert_eq!(seeds(&restart(&contacts)), [7, 8, 9, 2, 1]);
        contacts.update_controllers(vec![contact(2)], |_| false);
        assert_eq!(seeds(&restart(&contacts)), [7, 8, 9, 2]);
    }

    #[test]
    fn the_format_is_stable() {
        let earlier = "07070707070707070707070707070707 n7:7601\n";
        let text = format!("{earlier}controllers\n01010101010101010101010101010101 n1:7601\n");
        assert_eq!(Contacts::decode(earlier).peers, [contact(7)]);
        let contacts = Contacts::decode(&format!("junk line\n{text}"));
        assert_eq!(contacts.controllers, [contact(1)]);
        assert_eq!(contacts.encode(), text);
    }
}

//! Tests of the consumers of a copied or reverted state directory.

use cairn_gossip::id::{KnownBoots, boot};

use super::*;
use crate::lineage::{Directory, Lineage, Verdict};

/// A node in its second run, with three events, of which consumer `a` had acknowledged one in the first run.
struct Host {
    node: Harness,
    restore: Restore,
}

impl Host {
    fn start(directory: Directory) -> Host {
        let mut first = Lineage::begin(None, boot(1, 0), Directory::Original);
        first.settle(KnownBoots::default());
        let lineage = Lineage::begin(Some(first), boot(2, 0), directory);
        let mut node = Harness::new(&[("a", cursor(&[(1, 1)]))]);
        node.events(1, 1..=3);
        Host { node, restore: Restore::new(lineage, ["a".to_owned()].iter()) }
    }

    fn open(&mut self, session: SessionId, name: &str, cursor: Option<Cursor>) -> Vec<String> {
        let mut request = Subscription { name: name.to_owned(), cursor, ..Default::default() };
        let Harness { consumers, log, out, .. } = &mut self.node;
        match self.restore.admit(&mut request, consumers, log, out) {
            Ok(()) => self.node.subscribe(session, request),
            Err(reason) => out.push(Output::Closed { session, reason }),
        }
        self.node.outputs()
    }

    fn meet_peer(&mut self, reported: Option<u64>) -> Vec<String> {
        let known = KnownBoots { reported, with_lost_events: None, is_compared: true };
        self.restore.observe(known, &mut self.node.consumers, &mut self.node.out);
        self.node.outputs()
    }

    fn persisted(&mut self, ticket: u64) -> Vec<String> {
        self.restore.on_persisted(Ticket(ticket), &mut self.node.out);
        self.node.persisted(ticket);
        self.node.outputs()
    }
}

const COPY: Directory = Directory::Copy { is_stopped: true };
const RESET: &str = r#"[ResetCursor { name: "a" }]"#;

fn is_saved(outputs: &[String]) -> bool {
    matches!(outputs, [only] if only.starts_with("SaveLineage"))
}

#[test]
fn a_copy_holds_only_its_stored_cursors_and_a_move_loses_nothing() {
    let mut host = Host::start(COPY);
    assert_eq!(host.meet_peer(None), [""; 0]);
    assert_eq!(host.open(7, "a", None), ["closed 7: CursorHeld"]);
    assert_eq!(host.open(8, "a", Some(cursor(&[(1, 2)]))), ["opened 8", "8 gets 1/3"]);
    host.node.close(8);
    assert_eq!(host.open(9, "new", None), ["write 1 at 3"]);
    assert!(is_saved(&host.meet_peer(Some(boot(1, 0)))));
    assert_eq!(host.open(10, "a", None), ["opened 10", "10 gets 1/2", "10 gets 1/3"]);
    // A clone that starts later is recorded, and resets nothing.
    assert!(is_saved(&host.meet_peer(Some(boot(3, 9)))));
}

#[test]
fn a_later_run_resets_only_the_cursors_from_disk_before_the_lineage_is_saved() {
    let mut host = Host::start(COPY);
    host.open(7, "new", None);
    assert_eq!(host.persisted(1), ["opened 7"]);
    assert_eq!(host.meet_peer(Some(boot(2, 9))), [RESET]);
    assert!(is_saved(&host.persisted(2)));
    assert_eq!(host.open(8, "a", None), ["write 3 at 3"]);
    assert_eq!(host.persisted(3), ["opened 8, missed None"]);
    // The game's own cursor is right, even if its saves were restored too.
    let own = host.open(9, "a", Some(cursor(&[(1, 2)])));
    assert_eq!(own, ["closed 8: Superseded", "opened 9", "9 gets 1/3"]);
}

#[test]
fn a_cursor_that_a_snapshot_has_handed_out_does_not_undo_the_reset() {
    let mut host = Host::start(Directory::Original);
    assert_eq!(host.open(7, "a", None), ["opened 7", "7 gets 1/2", "7 gets 1/3"]);
    let handed_out = cursor(&[(1, 3)]);
    host.node.ack(50, "a", handed_out.clone());
    assert_eq!(host.meet_peer(Some(boot(2, 9))), ["write 1 at 3", "closed 7: Overtaken", RESET]);
    assert_eq!(host.persisted(1), ["acked 50"]);
    host.persisted(2);
    host.node.events(1, 4..=5);
    assert_eq!(host.open(8, "a", Some(handed_out.clone())), ["write 3 at 5"]);
    assert_eq!(host.persisted(3), ["opened 8, missed None"]);
    host.node.close(8);
    assert_eq!(host.open(9, "a", Some(handed_out)), ["opened 9, missed None"]);
    host.node.close(9);
    assert_eq!(host.open(10, "a", Some(cursor(&[(1, 5)]))), ["opened 10"]);
}

#[test]
fn an_operators_decision_stands_against_a_later_peer() {
    let mut host = Host::start(COPY);
    host.restore.declare(Verdict::Keep, &mut host.node.consumers, &mut host.node.out);
    assert!(is_saved(&host.node.outputs()));
    assert!(is_saved(&host.meet_peer(Some(boot(2, 9)))));
    assert_eq!(host.open(7, "a", None), ["opened 7", "7 gets 1/2", "7 gets 1/3"]);
}

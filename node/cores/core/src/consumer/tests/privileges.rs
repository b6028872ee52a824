//! The clients that may open, acknowledge, delete and list a consumer.

use super::*;

fn client(is_reader: bool, scope: &[&str]) -> Privilege {
    let scope = (!scope.is_empty()).then(|| scope.iter().map(|&one| one.to_owned()).collect());
    Privilege { is_reader, scope }
}

/// Requests about the consumer `a`. Each returns whether it was allowed.
impl Harness {
    fn opens(&mut self, client: &Privilege) -> bool {
        let (name, cursor) = ("a".to_owned(), Some(Cursor::new()));
        let privilege = client.clone();
        let session = self.consumers.sessions.keys().last().map_or(1, |last| last + 1);
        self.subscribe(session, Subscription { name, cursor, privilege, ..Default::default() });
        self.was_allowed()
    }

    fn acks(&mut self, client: &Privilege) -> bool {
        self.consumers.ack(50, ("a", None), Cursor::new(), client, &self.log, &mut self.out);
        self.was_allowed()
    }

    fn deletes(&mut self, client: &Privilege) -> bool {
        self.consumers.delete(51, "a".to_owned(), client, &mut self.out);
        self.was_allowed()
    }

    fn was_allowed(&mut self) -> bool {
        let outputs = self.outputs();
        let is_refused = outputs.iter().any(|output| output.ends_with("Forbidden"));
        assert!(!is_refused || outputs.len() == 1, "a refused request had effects: {outputs:?}");
        !is_refused
    }
}

#[test]
fn a_client_needs_the_role_and_scope_of_the_consumers_creator() {
    let (local, reader) = (client(false, &[]), client(true, &[]));
    let (staging, hunt) = (client(false, &["hunt/staging"]), client(false, &["hunt/*"]));
    let both = client(false, &["hunt/staging", "lobby/prod"]);
    for (creator, other, is_allowed, is_listed) in [
        (&local, &reader, false, true),
        (&local, &staging, false, false),
        (&reader, &reader, true, true),
        (&reader, &local, true, true),
        (&reader, &staging, false, false),
        (&staging, &reader, false, true),
        (&staging, &hunt, true, true),
        (&hunt, &staging, false, false),
        (&both, &hunt, false, false),
    ] {
        for request in [Harness::opens, Harness::acks, Harness::deletes] {
            let mut harness = Harness::new(&[]);
            assert!(harness.opens(creator));
            assert_eq!(harness.consumers.iter(other, Time::ZERO).count(), usize::from(is_listed));
            assert_eq!(request(&mut harness, other), is_allowed, "{creator:?}, {other:?}");
        }
    }
}

#[test]
fn a_consumer_without_a_privilege_belongs_to_the_next_client_that_acknowledges() {
    let (local, reader) = (client(false, &[]), client(true, &[]));
    for (next, reader_keeps_it) in [(&local, false), (&reader, true)] {
        let mut harness = Harness::new(&[("a", Cursor::new())]);
        assert!(harness.opens(&reader) && !harness.deletes(&reader));
        assert!(harness.acks(next));
        assert_eq!(harness.acks(&reader), reader_keeps_it);
        assert_eq!(harness.deletes(&reader), reader_keeps_it);
    }
}

#[test]
fn a_game_takes_a_readers_name_by_its_first_ack_until_it_is_deleted() {
    let (local, reader) = (client(false, &[]), client(true, &[]));
    let mut harness = Harness::new(&[]);
    assert!(harness.opens(&reader) && harness.opens(&local) && harness.acks(&reader));
    assert!(harness.acks(&local) && !harness.acks(&reader));
    assert!(harness.deletes(&local) && harness.opens(&reader));
}

#[test]
fn a_privilege_is_written_with_the_cursor_and_only_when_it_changes() {
    let mut harness = Harness::new(&[("a", Cursor::new())]);
    for (ticket, count) in [(1, 2), (2, 1)] {
        harness.ack(50, "a", Cursor::new());
        let [Output::Persist { writes, .. }] = &harness.out[..] else { panic!("no single write") };
        assert_eq!(writes.len(), count, "{writes:?}");
        harness.persisted(ticket);
        harness.out.clear();
    }
}

//! Events that are addressed to channel names, and their keys.

use super::*;

const PROD: &[&str] = &["hunt/prod"];
const STAGING: &[&str] = &["hunt/staging"];

impl Harness {
    /// Appends the first event of `origin`, which serves `channels`.
    fn event_of(&mut self, origin: u8, channels: &[&str], key: Option<u64>, suppressed: bool) {
        let key = key.map(|n| EventKey { scope: "grant".to_owned(), n });
        let mut header = header(dot(origin, 1), "grant", key);
        header.events[0].names = ChannelNames::of(channels);
        self.append(&header, suppressed);
    }

    /// Returns what a consumer of `channels` gets after `seen`.
    fn read(&mut self, channels: &[&str], topics: &[&str], seen: &[(u8, u64)]) -> String {
        let [channels, topics] =
            [channels, topics].map(|list| list.iter().map(|&one| one.to_owned()).collect());
        let (name, cursor) = ("a".to_owned(), Some(cursor(seen)));
        self.subscribe(7, Subscription { name, cursor, channels, topics, ..Default::default() });
        self.close(7);
        let outputs = self.outputs();
        Vec::from_iter(outputs.iter().filter_map(|line| line.strip_prefix("7 "))).join("; ")
    }
}

#[test]
fn a_consumer_gets_the_events_that_share_a_name_and_reports_other_topics_once() {
    let mut harness = Harness::new(&[("a", Cursor::new())]);
    harness.event_of(1, STAGING, None, false);
    harness.event_of(2, &["lobby/prod"], None, false);
    harness.event_of(3, STAGING, None, false);
    harness.event_of(4, &[], None, false);
    assert_eq!(harness.read(PROD, &[], &[]), "withholds grant for staging; gets 2/1; gets 4/1");
    assert_eq!(harness.read(&[], &[], &[(1, 1)]), "gets 2/1; gets 3/1; gets 4/1");
    assert_eq!(harness.read(PROD, &["chat"], &[]), "", "it would not have had the topic");
}

#[test]
fn each_consumer_gets_the_first_copy_of_a_key_that_is_addressed_to_it() {
    let mut harness = Harness::new(&[("a", Cursor::new())]);
    harness.event_of(1, STAGING, Some(9), false);
    harness.event_of(2, PROD, Some(9), false);
    harness.event_of(3, PROD, Some(9), true);
    harness.event_of(4, &[], Some(9), false);
    let mut gets = |channels: &[&str], seen: &[(u8, u64)]| {
        let outputs = harness.read(channels, &[], seen);
        Vec::from_iter(outputs.split("; ").filter_map(|line| line.strip_prefix("gets "))).join(" ")
    };
    assert_eq!(gets(STAGING, &[]), "1/1");
    assert_eq!(gets(PROD, &[]), "2/1");
    assert_eq!(gets(&["hunt/eu"], &[]), "4/1");
    assert_eq!(gets(&[], &[]), "1/1");
    // These cursors come from nodes with another order. They also cover the copies for other names.
    assert_eq!(gets(PROD, &[(3, 1)]), "");
    assert_eq!(gets(PROD, &[(4, 1)]), "");
    assert_eq!(gets(PROD, &[(1, 1)]), "2/1");
    assert_eq!(gets(STAGING, &[(2, 1), (3, 1)]), "1/1");
}

//! The wake-ups of a fleet at rest.

use crate::net::Net;

#[test]
fn idle_node_wakes_once_per_probe_period() {
    for count in [1, 12] {
        let mut net = Net::new(count, |_| {});
        // Real timers fire late, which must not pull them apart.
        net.lag.0 = 3_000;
        net.run(120_000);
        let (start, frames) = (net.now, net.frames);
        net.run(60_000);
        for node in net.nodes.values() {
            let wakeups: Vec<_> = node.deadlines.range(start..net.now).collect();
            assert_eq!(wakeups.len(), 30, "{wakeups:?}");
            assert_eq!(
                node.deadlines.range(net.now..).next(),
                Some(&node.replica.next_tick(net.now))
            );
        }
        // A ping, an ack, a heartbeat and a status checksum per period, and two exchanges of member lists.
        let frames = net.frames - frames;
        assert!(frames <= u64::from(count) * (30 * 4 + 2 * 2), "{frames} frames");
    }
}

//! The recovery floor: after a restore, decisions get generations above those of any lost history.
//!
//! A backup does not record which generations followed it, and an absent host may still have those
//! generations. The floor therefore comes from the wall clock, which also orders two restores of one backup.
//! It applies to all channels and changes no record: until a channel's next decision, a returning host
//! restores the lost ones.
//!
//! A controller with an empty disk cannot tell a restored etcd from a current one. It presumes a restore, and
//! withdraws that if it meets a *survivor*: a node whose floor is settled. Only controllers store the floor, so
//! neither a new agent nor one that was powered off is a survivor.

use crate::report::{Floor, Report};

/// The floor counts ticks since 2025. No channel sustains one generation per tick.
const ORIGIN_MS: u64 = 1_735_689_600_000;
const TICK_MS: u64 = 100;

/// The floor at the origin, and with a clock that is not set.
const FLOOR_MIN: u64 = 1 << 20;

/// Reached in 2051. Leaves headroom below the first key list's limit, despite a wrong clock or a forged
/// report.
const FLOOR_MAX: u64 = (1 << 33) - (1 << 28);

/// The origin of a node's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// No stored floor: an agent, or a controller with an empty disk.
    Blank,
    /// A controller with an empty disk that is given its fleet's id, so an empty coordinator does not mean a new fleet.
    Rebuilt,
    /// A controller continues with its own disk.
    Resumed {
        /// The last [`crate::Effect::SaveFloor`].
        floor: u64,
    },
    /// A controller's disk comes from a backup.
    Restored,
}

/// A controller's knowledge of the fleet's channel records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Records {
    /// No local records, and no response from the coordinator yet. Also used for every agent.
    Unknown,
    /// No records locally or in the coordinator, as in a new fleet.
    Absent,
    Present,
}

/// Determines this node's recovery floor.
#[derive(Debug)]
pub(crate) struct Recovery {
    start: Start,
    /// Whether the fleet had an id before this node read the coordinator, so that it is not new.
    pub(crate) has_joined: bool,
    /// The floor derived from the wall clock at process start.
    clock_floor: Option<u64>,
    presumed: u64,
    has_presumed: bool,
    settled: Option<u64>,
    saved: Option<u64>,
}

impl Recovery {
    pub(crate) fn new(start: Start) -> Recovery {
        let saved = match start {
            Start::Resumed { floor } => Some(floor.min(FLOOR_MAX)),
            Start::Blank | Start::Rebuilt | Start::Restored => None,
        };
        Recovery {
            start,
            has_joined: false,
            clock_floor: None,
            presumed: 0,
            has_presumed: false,
            settled: saved,
            saved,
        }
    }

    /// Records the wall clock. Only the first reading counts, so that commands see a constant floor.
    pub(crate) fn read_clock(&mut self, time_ms: u64) {
        let ticks = time_ms.saturating_sub(ORIGIN_MS) / TICK_MS;
        let floor = *self.clock_floor.get_or_insert((FLOOR_MIN + ticks).min(FLOOR_MAX));
        if self.start == Start::Restored {
            self.settle(floor);
        }
    }

    /// Merges the floors of live members, and presumes a restore if none of them is settled.
    pub(crate) fn observe<'a>(
        &mut self,
        members: impl Iterator<Item = &'a Report>,
        records: Records,
    ) {
        for report in members {
            match report.floor {
                Floor::Settled(floor) => self.settle(floor),
                Floor::Presumed(floor) => self.presumed = self.presumed.max(floor.min(FLOOR_MAX)),
                Floor::Unknown => {}
            }
        }
        match if self.start == Start::Rebuilt { Records::Present } else { records } {
            _ if self.is_settled() => {}
            Records::Unknown => {}
            Records::Absent if !self.has_joined => self.settle(0),
            Records::Absent | Records::Present => {
                self.presumed = self.presumed.max(self.clock_floor.unwrap_or(FLOOR_MIN));
                self.has_presumed = true;
            }
        }
    }

    /// Makes the floor definite. A settled floor never decreases.
    pub(crate) fn settle(&mut self, floor: u64) {
        self.settled = self.settled.max(Some(floor.min(FLOOR_MAX)));
    }

    pub(crate) fn is_settled(&self) -> bool {
        self.settled.is_some()
    }

    /// Returns whether this node presumes a restore, and waits for a survivor.
    pub(crate) fn is_presuming(&self) -> bool {
        self.has_presumed && !self.is_settled()
    }

    /// Returns the generation that every decision must exceed; 0 in a fleet that was never restored.
    pub(crate) fn floor(&self) -> u64 {
        self.settled.unwrap_or(self.presumed)
    }

    /// Returns the highest floor that a controller has presumed, even if it was withdrawn.
    pub(crate) fn presumed(&self) -> u64 {
        self.presumed
    }

    pub(crate) fn report(&self) -> Floor {
        match (self.settled, self.has_presumed) {
            (Some(floor), _) => Floor::Settled(floor),
            (None, true) => Floor::Presumed(self.presumed),
            (None, false) => Floor::Unknown,
        }
    }

    /// Returns the settled floor, once after each change.
    pub(crate) fn take_unsaved(&mut self) -> Option<u64> {
        let saved = std::mem::replace(&mut self.saved, self.settled);
        self.settled.filter(|_| saved != self.settled)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::LEVEL;

    fn started(start: Start, seconds: u64) -> Recovery {
        let mut recovery = Recovery::new(start);
        recovery.read_clock(ORIGIN_MS + seconds * 1_000);
        recovery
    }

    fn exchange(node: &mut Recovery, others: &[&Recovery], records: Records, is_overdue: bool) {
        let report =
            |other: &&Recovery| Report { level: LEVEL, floor: other.report(), ..Report::default() };
        let reports: Vec<Report> = others.iter().map(report).collect();
        node.observe(reports.iter(), records);
        if is_overdue && node.is_presuming() {
            node.settle(node.presumed());
        }
    }

    #[test]
    fn a_new_fleet_and_a_restarted_controller_have_no_floor() {
        let mut new = started(Start::Blank, 1);
        exchange(&mut new, &[], Records::Absent, false);
        assert_eq!([new.take_unsaved(), new.take_unsaved()], [Some(0), None]);
        for mut node in [new, started(Start::Resumed { floor: 0 }, 2)] {
            exchange(&mut node, &[], Records::Present, true);
            assert_eq!((node.floor(), node.take_unsaved()), (0, None));
        }
    }

    #[test]
    fn controller_with_pinned_fleet_presumes_restore() {
        let mut node = started(Start::Rebuilt, 1);
        exchange(&mut node, &[], Records::Absent, false);
        exchange(&mut node, &[], Records::Absent, true);
        assert_eq!(node.take_unsaved(), Some(FLOOR_MIN + 10));
    }

    #[test]
    fn an_emptied_coordinator_makes_no_survivor_of_a_controller_that_has_the_fleet_id() {
        let mut node = Recovery { has_joined: true, ..started(Start::Blank, 1) };
        exchange(&mut node, &[], Records::Absent, false);
        assert_eq!(node.report(), Floor::Presumed(FLOOR_MIN + 10));
    }

    #[test]
    fn a_replaced_controller_takes_the_floor_of_a_surviving_agent() {
        for floor in [0, FLOOR_MIN] {
            let (mut agent, mut new) = (started(Start::Blank, 1), started(Start::Blank, 9));
            let old = started(Start::Resumed { floor }, 1);
            exchange(&mut agent, &[&old], Records::Unknown, false);
            exchange(&mut new, &[], Records::Present, false);
            assert_eq!((new.floor(), new.take_unsaved()), (FLOOR_MIN + 90, None));
            exchange(&mut agent, &[&new], Records::Unknown, false);
            exchange(&mut new, &[&agent], Records::Present, true);
            assert_eq!((agent.floor(), new.take_unsaved()), (floor, Some(floor)));
        }
    }

    #[test]
    fn rebuilt_nodes_are_not_survivors_and_late_survivor_keeps_floor() {
        let [mut first, mut second, mut agent] = [1, 2, 3].map(|at| started(Start::Blank, at));
        for is_overdue in [false, true] {
            exchange(&mut second, &[&first, &agent], Records::Present, is_overdue);
            exchange(&mut first, &[&second, &agent], Records::Present, is_overdue);
            exchange(&mut agent, &[&first], Records::Unknown, is_overdue);
            assert_eq!([&first, &second, &agent].map(Recovery::floor), [FLOOR_MIN + 20; 3]);
        }
        let late = started(Start::Resumed { floor: 0 }, 4);
        exchange(&mut first, &[&late], Records::Present, true);
        assert_eq!(first.take_unsaved(), Some(FLOOR_MIN + 20));
    }

    #[test]
    fn a_later_restore_has_a_higher_floor_within_the_limit() {
        let floors = [0, 60, 1 << 40].map(|at| started(Start::Restored, at).take_unsaved());
        assert_eq!(floors, [FLOOR_MIN, FLOOR_MIN + 600, FLOOR_MAX].map(Some));
        let mut node = started(Start::Blank, 0);
        let wrong = Report { floor: Floor::Settled(u64::MAX), ..Report::default() };
        node.observe([&wrong].into_iter(), Records::Unknown);
        assert_eq!(node.floor(), FLOOR_MAX);
    }
}

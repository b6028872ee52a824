//! Decides whether the stored cursors are current, by comparing the state directory's runs with those that peers know.
//!
//! | a peer | the directory is | its cursors are |
//! |---|---|---|
//! | knows a later run, or has events of the last run that the log lacks | a backup or a snapshot | reset |
//! | knows no run after the one that stopped just before the copy | moved | kept |
//! | knows neither | unknown | held in a detected copy, and otherwise kept |
//!
//! A copy of a running agent's directory never counts as moved, because that run may have continued.
//!
//! There is one decision per start. Runs that peers name later belong to a clone, or to a restore that has been dealt
//! with. They are only recorded, because peers keep naming them.

use std::fmt;

use cairn_gossip::id::{KnownBoots, starts};

/// Maximum number of boots that no peer has been asked about. Beyond it the oldest is dropped, so a copy may stay held.
const BOOTS_MAX: usize = 16;

/// The condition of the state directory at a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Directory {
    /// No copy was detected. It may still be a disk snapshot.
    Original,
    /// A file-level copy, and whether its last run had stopped gracefully.
    Copy { is_stopped: bool },
    /// An operator has decided about its cursors.
    Declared,
}

/// Whether the cursors of a detected copy are held, and which peer can release them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Hold {
    #[default]
    None,
    /// The run with this start count stopped before the copy.
    Stopped(u32),
    /// No peer can prove the cursors current.
    Running,
}

/// The recent runs of a state directory. The shell stores its text form.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lineage {
    /// The start count up to which other directories' runs are accounted for. `None` accounts for all, until a peer
    /// has named them.
    settled: Option<u32>,
    hold: Hold,
    /// The consecutive boots since the last decision, including the one that made it.
    boots: Vec<u64>,
}

/// The effect of a decision on the stored cursors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Keep,
    /// Consumers resume at the present, with a gap.
    Reset,
}

impl Lineage {
    /// Continues the `saved` lineage with a new boot.
    #[must_use]
    pub fn begin(saved: Option<Lineage>, boot: u64, directory: Directory) -> Lineage {
        let previous = starts(boot).saturating_sub(1);
        // After a downgrade or a failed write, anything may have happened in the runs that it lacks.
        let has_missed_runs = saved
            .as_ref()
            .is_some_and(|one| one.boots.last().map(|last| starts(*last)) != Some(previous));
        let is_valid = !has_missed_runs && directory != Directory::Declared;
        let mut lineage = saved.filter(|_| is_valid).unwrap_or_default();
        if let Directory::Copy { is_stopped } = directory {
            lineage.settled.get_or_insert(previous);
            if lineage.hold == Hold::None {
                lineage.hold =
                    if is_stopped && is_valid { Hold::Stopped(previous) } else { Hold::Running };
            }
        } else {
            lineage.hold = Hold::None;
        }
        lineage.boots.push(boot);
        lineage.boots.drain(..lineage.boots.len().saturating_sub(BOOTS_MAX));
        lineage
    }

    /// Returns whether consumers must wait for a decision about their stored cursors.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.hold != Hold::None
    }

    /// Returns the decision that the peers' knowledge allows.
    pub(crate) fn judge(&self, known: KnownBoots) -> Option<Verdict> {
        let settled = self.settled.zip(self.boots.first());
        let is_outdated = settled.is_some_and(|(settled, first)| {
            let is_later = |boot: u64| starts(boot) > settled && starts(boot) >= starts(*first);
            let is_own = |boot: u64| self.boots.contains(&boot);
            known.reported.is_some_and(|boot| is_later(boot) && !is_own(boot))
                || known.with_lost_events.is_some_and(|boot| is_later(boot) || is_own(boot))
        });
        let is_current = match self.hold {
            Hold::None => true,
            Hold::Stopped(count) => known.reported.map(starts) == Some(count),
            Hold::Running => false,
        };
        match is_outdated {
            true => Some(Verdict::Reset),
            false => (is_current && known.is_compared).then_some(Verdict::Keep),
        }
    }

    /// Records a decision, which accounts for every `known` run. Returns whether the lineage has changed.
    pub(crate) fn settle(&mut self, known: KnownBoots) -> bool {
        let latest = self.boots.last().copied().max(known.reported).max(known.with_lost_events);
        let settled = latest.map(starts).max(self.settled);
        let has_changed = self.end_hold() || settled != self.settled;
        self.settled = settled;
        has_changed
    }

    /// Records an operator's decision, which also accounts for the runs that no peer has named yet.
    pub(crate) fn declare(&mut self) {
        self.end_hold();
        self.settled = None;
    }

    /// Releases the cursors, and forgets the earlier boots. Returns whether there was a hold or such a boot.
    fn end_hold(&mut self) -> bool {
        let earlier = self.boots.drain(..self.boots.len().saturating_sub(1)).count();
        std::mem::take(&mut self.hold) != Hold::None || earlier > 0
    }

    /// Parses the first line of the text form. Returns `None` if it is torn or malformed.
    #[must_use]
    pub fn decode(text: &str) -> Option<Lineage> {
        let mut fields = text.split_once('\n')?.0.split(' ');
        let settled = match fields.next()? {
            "-" => None,
            count => Some(count.parse().ok()?),
        };
        let hold = match fields.next()? {
            "-" => Hold::None,
            "running" => Hold::Running,
            count => Hold::Stopped(count.parse().ok()?),
        };
        let boots = fields.map(|boot| boot.parse().ok()).collect::<Option<_>>()?;
        Some(Lineage { settled, hold, boots })
    }
}

/// One line: the settled start count, the hold, and the boots.
impl fmt::Display for Lineage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.settled {
            Some(count) => write!(f, "{count}")?,
            None => write!(f, "-")?,
        }
        match self.hold {
            Hold::None => write!(f, " -")?,
            Hold::Stopped(count) => write!(f, " {count}")?,
            Hold::Running => write!(f, " running")?,
        }
        self.boots.iter().try_for_each(|boot| write!(f, " {boot}"))?;
        writeln!(f)
    }
}

#[cfg(test)]
mod tests {
    use cairn_gossip::id::boot;

    use super::Directory::{Declared, Original};
    use super::Verdict::{Keep, Reset};
    use super::*;

    const COLD: Directory = Directory::Copy { is_stopped: true };
    const HOT: Directory = Directory::Copy { is_stopped: false };

    fn own(starts: u32) -> u64 {
        boot(starts, 5)
    }

    /// Returns a run of the directory that a backup has replaced.
    fn lost(starts: u32) -> u64 {
        boot(starts, 1)
    }

    fn reporting(boot: Option<u64>) -> KnownBoots {
        KnownBoots { reported: boot, with_lost_events: None, is_compared: true }
    }

    /// Returns a directory whose third run has met a peer, after further starts.
    fn after(directories: &[Directory]) -> Lineage {
        let mut lineage = Lineage::begin(None, own(3), Original);
        assert!(lineage.settle(reporting(None)));
        (4..).zip(directories).fold(lineage, |saved, (count, directory)| {
            Lineage::begin(Lineage::decode(&saved.to_string()), own(count), *directory)
        })
    }

    #[test]
    fn only_a_peer_that_knows_the_last_run_or_a_later_one_decides_about_a_copy() {
        let reports = [None, Some(own(2)), Some(own(3)), Some(lost(4)), Some(lost(9))];
        for (directories, expected) in [
            (&[Original][..], [Some(Keep), Some(Keep), Some(Keep), Some(Reset), Some(Reset)]),
            (&[COLD], [None, None, Some(Keep), Some(Reset), Some(Reset)]),
            (&[HOT], [None, None, None, Some(Reset), Some(Reset)]),
            // Restarts without a decision change nothing, however they end.
            (&[COLD, HOT, HOT], [None, None, Some(Keep), Some(Reset), Some(Reset)]),
            (&[HOT, COLD, COLD], [None, None, None, Some(Reset), Some(Reset)]),
            (&[COLD, Declared], [Some(Keep); 5]),
            (&[Declared, Original], [Some(Keep); 5]),
        ] {
            let lineage = after(directories);
            let verdicts = reports.map(|boot| lineage.judge(reporting(boot)));
            assert_eq!(verdicts, expected, "{directories:?}");
            assert_eq!(lineage.is_held(), expected[0].is_none());
        }
        assert_eq!(after(&[COLD, COLD]).judge(reporting(Some(own(4)))), None, "its own held run");
    }

    #[test]
    fn lost_events_outweigh_a_status_so_a_move_awaits_a_comparison() {
        let known = KnownBoots { is_compared: false, ..reporting(Some(own(3))) };
        assert_eq!(after(&[COLD]).judge(known), None);
        for directory in [Original, COLD, HOT] {
            let known = KnownBoots { with_lost_events: Some(own(3)), ..known };
            assert_eq!(after(&[directory]).judge(known), Some(Reset));
        }
    }

    #[test]
    fn a_lost_run_resets_the_cursors_once() {
        let known = KnownBoots { with_lost_events: Some(own(3)), ..reporting(Some(lost(9))) };
        let mut lineage = after(&[COLD]);
        assert!(lineage.settle(known) && !lineage.settle(known) && !lineage.is_held());
        for count in 5..12 {
            lineage = Lineage::begin(Some(lineage), own(count), Original);
            assert_eq!(lineage.judge(known), Some(Keep), "start {count}");
        }
    }

    #[test]
    fn unrecorded_runs_are_no_evidence() {
        let upgraded = Lineage::begin(None, own(4), Original);
        let downgraded = Lineage::begin(Some(after(&[])), own(6), Original);
        for lineage in [upgraded, downgraded] {
            assert_eq!(lineage.judge(reporting(Some(lost(9)))), Some(Keep));
        }
        let copy = Lineage::begin(Some(after(&[])), own(6), COLD);
        assert_eq!(copy.judge(reporting(Some(own(5)))), None, "that run may have been held");
        let old_backup = Lineage::begin(None, own(4), COLD);
        let verdicts = [own(3), lost(4)].map(|boot| old_backup.judge(reporting(Some(boot))));
        assert_eq!(verdicts, [Some(Keep), Some(Reset)]);
    }

    #[test]
    fn the_text_form_is_stable_and_bounded() {
        for (directory, text) in [
            (Original, "3 - 12884901893 17179869189\n"),
            (COLD, "3 3 12884901893 17179869189\n"),
            (HOT, "3 running 12884901893 17179869189\n"),
            (Declared, "- - 17179869189\n"),
        ] {
            assert_eq!(after(&[directory]).to_string(), text);
            assert_eq!(Lineage::decode(&format!("{text}more\n")), Some(after(&[directory])));
            assert_eq!(Lineage::decode(text.trim_end()), None);
        }
        assert_eq!(after(&[Original; 40]).boots.len(), BOOTS_MAX);
    }
}

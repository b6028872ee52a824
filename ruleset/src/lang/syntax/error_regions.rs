//! The parts of a file that failed to parse. Further diagnostics about them are suppressed.
//!
//! A declaration with a syntax error is incomplete, so anything that seems missing or wrong may be
//! explained by the unparsed part.

#[derive(Clone, Debug, Default)]
pub(crate) struct ErrorRegions {
    /// Sorted, disjoint byte ranges.
    ranges: Vec<(u32, u32)>,
    /// The offset at which parsing stopped.
    truncated_at: Option<u32>,
}

impl ErrorRegions {
    /// Adds a range, merging overlaps. The range must end after all existing ranges.
    pub(crate) fn add(&mut self, start: u32, end: u32) {
        let mut start = start;
        while let Some(last) = self.ranges.last().filter(|last| last.1 >= start) {
            start = start.min(last.0);
            self.ranges.pop();
        }
        self.ranges.push((start, end));
    }

    /// Marks everything from `start` onward as unparsed.
    pub(crate) fn truncate(&mut self, start: u32) {
        self.truncated_at = Some(self.truncated_at.map_or(start, |known| known.min(start)));
    }

    /// Whether parsing stopped before the end of the file.
    pub(crate) fn is_truncated(&self) -> bool {
        self.truncated_at.is_some()
    }

    /// Whether the last range extends to `at`.
    pub(crate) fn ends_at(&self, at: u32) -> bool {
        self.ranges.last().is_some_and(|last| last.1 >= at)
    }

    /// Whether the offset `at` is in an error region. Logarithmic in the number of ranges.
    pub(crate) fn contains(&self, at: u32) -> bool {
        let index = self.ranges.partition_point(|range| range.1 < at);
        self.ranges.get(index).is_some_and(|range| range.0 <= at)
            || self.truncated_at.is_some_and(|start| start <= at)
    }

    pub(crate) fn ranges(&self) -> impl Iterator<Item = (u32, u32)> + '_ {
        self.ranges.iter().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::ErrorRegions;

    #[test]
    fn overlapping_ranges_merge() {
        let mut regions = ErrorRegions::default();
        regions.add(5, 8);
        regions.add(20, 30);
        regions.add(25, 40);
        assert_eq!(regions.ranges().collect::<Vec<_>>(), [(5, 8), (20, 40)]);
        let covered: Vec<u32> = (0..50).filter(|at| regions.contains(*at)).collect();
        assert_eq!(covered, (5..=8).chain(20..=40).collect::<Vec<_>>());
        assert!(regions.ends_at(40) && !regions.ends_at(41));
        regions.truncate(45);
        assert!(
            regions.is_truncated()
                && regions.contains(45)
                && regions.contains(99)
                && !regions.contains(44)
        );
    }
}

//! The weighted draws of one roll.

/// Marks a table that draws without replacement, in the first number of its `rolls`.
const UNIQUE: u32 = 1 << 31;

/// The number of weighted draws per roll, and whether they are made with replacement.
///
/// Both are stored in a table's `rolls`, so tables keep their layout and their public types. With
/// replacement, `rolls` is the plain range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Draws {
    range: (u32, u32),
    is_unique: bool,
}

impl Draws {
    /// Takes the minimum and maximum number of draws, up to [`crate::limits::TABLE_ROLLS_MAX`].
    #[must_use]
    pub fn new(range: (u32, u32), is_unique: bool) -> Draws {
        Draws { range, is_unique }
    }

    /// Reads a table's `rolls`.
    #[must_use]
    #[inline]
    pub fn unpack((min, max): (u32, u32)) -> Draws {
        Draws { range: (min & !UNIQUE, max), is_unique: min & UNIQUE != 0 }
    }

    /// The inverse of [`Draws::unpack`].
    #[must_use]
    pub fn pack(self) -> (u32, u32) {
        let (min, max) = self.range;
        (if self.is_unique { min | UNIQUE } else { min }, max)
    }

    /// Returns the minimum and maximum number of draws.
    #[must_use]
    #[inline]
    pub fn range(self) -> (u32, u32) {
        self.range
    }

    /// Whether the draws of one roll are without replacement.
    #[must_use]
    #[inline]
    pub fn is_unique(self) -> bool {
        self.is_unique
    }
}

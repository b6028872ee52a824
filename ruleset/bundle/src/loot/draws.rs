//! The weighted draws of one roll.

/// Marks a table that draws without replacement, in the first number of its `rolls`.
const UNIQUE: u32 = 1 << 31;

/// How many entries a roll draws by weight, and whether it can draw one twice.
///
/// Both are stored in a table's `rolls`, so tables keep their layout and their public types. With
/// replacement, `rolls` is the plain range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Draws {
    range: (u32, u32),
    is_unique: bool,
}

impl Draws {
    /// Takes the fewest and the most draws, up to [`crate::limits::TABLE_ROLLS_MAX`].
    #[must_use]
    pub fn new(range: (u32, u32), is_unique: bool) -> Draws {
        Draws { range, is_unique }
    }

    /// Reads a table's `rolls`.
    #[must_use]
    #[inline]
    pub fn unpack((few, many): (u32, u32)) -> Draws {
        Draws { range: (few & !UNIQUE, many), is_unique: few & UNIQUE != 0 }
    }

    /// The inverse of [`Draws::unpack`].
    #[must_use]
    pub fn pack(self) -> (u32, u32) {
        let (few, many) = self.range;
        (if self.is_unique { few | UNIQUE } else { few }, many)
    }

    /// The fewest and the most draws.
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

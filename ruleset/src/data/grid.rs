//! The untyped cells of a table source.

/// The cells of a table source, before they have types.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grid {
    file: String,
    rows: Vec<Vec<String>>,
}

impl Grid {
    /// A sheet of text cells, as in a CSV file. The first row has the headings.
    #[must_use]
    pub fn from_rows<R: IntoIterator<Item: AsRef<str>>>(
        file: &str,
        rows: impl IntoIterator<Item = R>,
    ) -> Grid {
        let row = |row: R| row.into_iter().map(|cell| cell.as_ref().to_owned()).collect();
        Grid { file: file.to_owned(), rows: rows.into_iter().map(row).collect() }
    }
}

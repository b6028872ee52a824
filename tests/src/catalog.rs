//! The content of a large game, generated from a fixed seed: an item table, and a folder of quest files.

use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context, Result};
use cairn_ruleset::content::{CellType, Column, Datum, Draft, Kind, TableDef, chunk};
use cairn_ruleset::envelope::Envelope;
use cairn_ruleset::lang::{self, Source};
use cairn_ruleset::manifest::Provenance;
use cairn_ruleset::upload::Upload;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

/// Total content size per table row. The row takes about two fifths; the rest is files.
pub const BYTES_PER_ROW: usize = 500;

const DAMAGE: usize = 3;
const FILE_BYTES: usize = 30_000;

/// Generated content that compresses about as well as prose and hand-written YAML.
pub struct Catalog {
    rows: Vec<Vec<Datum>>,
    draft: Draft,
}

impl Catalog {
    /// A catalog of about [`BYTES_PER_ROW`] times `rows` bytes.
    pub fn generate(rows: usize) -> Catalog {
        let mut words = Words::new();
        let mut draft = Draft::default();
        for file in 0..rows * BYTES_PER_ROW * 3 / 5 / FILE_BYTES {
            draft.add_file(format!("quests/{file:04}.yaml"), words.quests().into_bytes());
        }
        Catalog { rows: (0..rows).map(|row| words.item(row)).collect(), draft }
    }

    /// Changes one cell of a row.
    pub fn edit(&mut self, row: usize) {
        if let Datum::Raw(damage) = &mut self.rows[row][DAMAGE] {
            *damage += 1;
        }
    }

    /// Writes the catalog as a content-only bundle file, and returns the encoded content.
    pub fn write(&mut self, ruleset: &str, version: &str, path: &Path) -> Result<Vec<u8>> {
        let int = |max| CellType::new(Kind::Int).within(0, max);
        let columns = [
            ("id", CellType::new(Kind::Symbol)),
            ("name", CellType::new(Kind::Text)),
            ("level", int(100)),
            ("damage", int(60_000)),
            ("price", int(10_000_000)),
            ("tags", CellType::new(Kind::Symbol).list()),
            ("description", CellType::new(Kind::Text)),
        ];
        let columns = columns.into_iter().map(|(name, ty)| Column::new(name, ty)).collect();
        self.draft.add_table(TableDef::new("items", columns, 0), &self.rows)?;
        let stream = self.draft.encode()?;

        let text =
            format!("ruleset \"{ruleset}\" {{\n  dialect = 1\n  context = \"{ruleset}@1\"\n}}\n");
        let checked = lang::check(&[Source { name: "game.rules.hcl".to_owned(), text }]);
        let program = checked.program.context("the rule set does not compile")?;
        let mut built = cairn_ruleset::emit::bundle(&program, version, Provenance::default())?;
        chunk::attach(&stream, &mut built.manifest, &mut built.blobs)?;
        let envelope = Envelope::seal(&built.manifest, &[])?;
        std::fs::write(path, Upload::new(envelope, built.blobs)?.encode())?;
        Ok(stream)
    }
}

/// A vocabulary with a skewed word frequency, as in natural language.
struct Words {
    rng: StdRng,
    words: Vec<String>,
}

impl Words {
    fn new() -> Words {
        const SYLLABLES: &str = "an ar bel cor da dor el en fa gar hol in ka lor ma mir nor or pel \
                                 ra rin sha stor ta thu ul va wyn ze ist ing er";
        let syllables: Vec<&str> = SYLLABLES.split(' ').collect();
        let mut rng = StdRng::seed_from_u64(1);
        let mut word = |rank: u32| -> String {
            let count = 1 + rank.ilog10().min(2);
            (0..count).map(|_| syllables[rng.random_range(0..syllables.len())]).collect()
        };
        let words = (1..=8_192).map(&mut word).collect();
        Words { rng, words }
    }

    fn phrase(&mut self, count: usize) -> String {
        let mut word = || {
            let bits = self.rng.random_range(1..=13);
            self.words[self.rng.random_range(0..1_usize << bits)].as_str()
        };
        (0..count).map(|_| word()).collect::<Vec<_>>().join(" ")
    }

    fn number(&mut self, max: i64) -> i64 {
        self.rng.random_range(1..=max)
    }

    fn item(&mut self, row: usize) -> Vec<Datum> {
        let (level, length) = (self.number(100), self.rng.random_range(15..38));
        vec![
            Datum::Text(format!("{}_{row:06}", ["armor", "potion", "ring", "sword"][row % 4])),
            Datum::Text(self.phrase(3)),
            Datum::Raw(level),
            Datum::Raw(self.number(level * 50)),
            Datum::Raw(self.number(level * level) * 25),
            Datum::List((0..2).map(|_| Datum::Text(self.phrase(1))).collect()),
            Datum::Text(self.phrase(length)),
        ]
    }

    fn quests(&mut self) -> String {
        let mut text = String::new();
        while text.len() < FILE_BYTES {
            let (title, dialogue) = (self.phrase(3), self.phrase(20));
            let [level, x, y, item] = [100, 4_000, 4_000, 99_999].map(|max| self.number(max));
            // Writing to a string cannot fail.
            let _ = write!(
                text,
                "- title: {title}\n  min_level: {level}\n  position: {{ x: {x}, y: {y} }}\n  \
                 dialogue: {dialogue}\n  reward:\n    item: sword_{item:06}\n"
            );
        }
        text
    }
}

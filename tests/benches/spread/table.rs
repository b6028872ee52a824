//! The results, as a table and a chart.

use maud::{Markup, PreEscaped, html};

/// Figures by row and contender.
pub(crate) struct Table {
    contenders: Vec<String>,
    rows: Vec<Row>,
}

struct Row {
    what: String,
    unit: &'static str,
    figures: Vec<Option<f64>>,
}

/// Rows that have a budget.
const BUDGETS: [(&str, &str); 7] = [
    ("at rest, on the wire a node", "2 KB/s"),
    ("at rest, private dirty memory", "8 MB"),
    ("event of 500 B, median", "25 ms"),
    ("event of 16 KB, median", "35 ms"),
    ("one changed weight, live everywhere, median", "60 ms"),
    ("rollback, live everywhere, median", "40 ms"),
    ("one changed weight, published and live, on the wire a node", "4 KB"),
];

/// Of the drawing, in its own units.
const WIDTH: usize = 760;
const BARS_FROM: usize = 210;
const BARS_WIDTH: usize = 440;
const BAR_HEIGHT: usize = 14;
const TITLE_HEIGHT: usize = 30;
const COLOURS: [&str; 6] = ["#0072b2", "#e69f00", "#009e73", "#cc79a7", "#56b4e9", "#d55e00"];
const STYLE: &str = "text { font: 12px system-ui, sans-serif; fill: #1a1a1a } \
    .title { font-weight: 600 } .back { fill: #fff } \
    @media (prefers-color-scheme: dark) { text { fill: #eee } .back { fill: #1a1a1a } }";

impl Table {
    pub(crate) fn new(contenders: Vec<String>) -> Table {
        Table { contenders, rows: Vec::new() }
    }

    /// Adds one figure; a row appears with its first one.
    pub(crate) fn put(&mut self, contender: usize, what: &str, unit: &'static str, figure: f64) {
        let row = match self.rows.iter_mut().find(|row| row.what == what) {
            Some(row) => row,
            None => {
                let figures = vec![None; self.contenders.len()];
                self.rows.push(Row { what: what.to_owned(), unit, figures });
                let last = self.rows.len() - 1;
                &mut self.rows[last]
            }
        };
        row.figures[contender] = Some(figure);
    }

    /// The last column holds the first contender against the second, where both have a figure.
    pub(crate) fn print(&self) {
        println!("\n| what | {} | ratio |", self.contenders.join(" | "));
        println!("|---{}|", "|---".repeat(self.contenders.len() + 1));
        for row in &self.rows {
            let figures: Vec<_> = row.figures.iter().map(|figure| row.show(*figure)).collect();
            let ratio = match row.figures[..] {
                [Some(ours), Some(other), ..] if other > 0.0 => format!("{:.2}", ours / other),
                _ => String::new(),
            };
            println!("| {} | {} | {ratio} |", row.what, figures.join(" | "));
        }
    }

    /// The rows with a budget for `docs/benchmarks.md`, the other contenders as multiples of the first.
    pub(crate) fn print_figures(&self, nodes: usize) {
        for (what, budget) in BUDGETS {
            let Some(row) = self.rows.iter().find(|row| row.what == what) else { continue };
            let Some(ours) = row.figures[0] else { continue };
            let mut cells = row.show(Some(ours));
            for (name, figure) in self.contenders.iter().zip(&row.figures).skip(1) {
                if let Some(figure) = figure {
                    cells += &format!("; {name} {:.2}×", figure / ours);
                }
            }
            println!("figure: {nodes} processes: {what} | {cells} | {budget}");
        }
    }

    /// One group of bars a row, each as long as its share of the longest one.
    pub(crate) fn draw(&self) -> String {
        let bars = |row: &Row| row.figures.iter().flatten().count();
        let height: usize =
            self.rows.iter().map(|row| TITLE_HEIGHT + bars(row) * (BAR_HEIGHT + 2)).sum();
        let mut top = 0;
        let groups = self.rows.iter().map(|row| {
            let group = self.group(row, top);
            top += TITLE_HEIGHT + bars(row) * (BAR_HEIGHT + 2);
            group
        });
        let groups: Vec<_> = groups.collect();
        let view = format!("0 0 {WIDTH} {}", height + 10);
        html! {
            svg xmlns="http://www.w3.org/2000/svg" viewBox=(view) role="img" {
                style { (PreEscaped(STYLE)) }
                rect class="back" width="100%" height="100%" {}
                @for group in groups { (group) }
            }
        }
        .into_string()
    }

    fn group(&self, row: &Row, top: usize) -> Markup {
        let longest = row.figures.iter().flatten().copied().fold(f64::MIN_POSITIVE, f64::max);
        let measured = row.figures.iter().enumerate();
        let measured = measured.filter_map(|(who, figure)| Some((who, (*figure)?)));
        html! {
            text class="title" x="8" y=(top + TITLE_HEIGHT - 9) { (row.what) }
            @for (place, (who, figure)) in measured.enumerate() {
                @let y = top + TITLE_HEIGHT + place * (BAR_HEIGHT + 2);
                @let width = (figure.max(0.0) / longest * BARS_WIDTH as f64).max(1.0);
                text x="8" y=(y + 11) { (self.contenders[who]) }
                rect x=(BARS_FROM) y=(y) width=(format!("{width:.1}")) height=(BAR_HEIGHT)
                    fill=(COLOURS[who % COLOURS.len()]) {}
                text x=(format!("{:.1}", BARS_FROM as f64 + width + 6.0)) y=(y + 11) {
                    (row.show(Some(figure)))
                }
            }
        }
    }
}

impl Row {
    fn show(&self, figure: Option<f64>) -> String {
        let Some(figure) = figure else { return "–".to_owned() };
        let digits = match figure.abs() {
            0.0..10.0 => 2,
            10.0..100.0 => 1,
            _ => 0,
        };
        format!("{figure:.digits$} {}", self.unit)
    }
}

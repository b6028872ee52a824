//! The results, as a table and a chart.

use std::collections::BTreeSet;

use maud::{Html, html};

/// Results by row and contender.
pub(crate) struct Table {
    contenders: Vec<String>,
    rows: Vec<Row>,
    /// The measurements that did not complete, as label and description.
    problems: BTreeSet<(String, String)>,
}

struct Row {
    label: String,
    unit: &'static str,
    values: Vec<Option<f64>>,
}

/// Chart dimensions, in SVG user units.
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
        Table { contenders, rows: Vec::new(), problems: BTreeSet::new() }
    }

    /// Sets one cell, and creates its row if needed.
    pub(crate) fn put(&mut self, contender: usize, label: &str, unit: &'static str, value: f64) {
        let row = match self.rows.iter_mut().find(|row| row.label == label) {
            Some(row) => row,
            None => {
                let values = vec![None; self.contenders.len()];
                self.rows.push(Row { label: label.to_owned(), unit, values });
                let last = self.rows.len() - 1;
                &mut self.rows[last]
            }
        };
        row.values[contender] = Some(value);
    }

    /// Records that a contender did not complete a measurement.
    pub(crate) fn put_problem(&mut self, contender: usize, label: &str, problem: &str) {
        self.problems
            .insert((label.to_owned(), format!("{} {problem}", self.contenders[contender])));
    }

    /// Prints the table. The last column is the ratio of the first contender to the second.
    pub(crate) fn print(&self) {
        println!("\n| metric | {} | ratio |", self.contenders.join(" | "));
        println!("|---{}|", "|---".repeat(self.contenders.len() + 1));
        for row in &self.rows {
            let values: Vec<_> = row.values.iter().map(|value| row.format_value(*value)).collect();
            let ratio = match row.values[..] {
                [Some(ours), Some(other), ..] if other > 0.0 => format!("{:.2}", ours / other),
                _ => String::new(),
            };
            println!("| {} | {} | {ratio} |", row.label, values.join(" | "));
        }
    }

    /// Prints the rows in `budgets` and all problems for `docs/benchmarks.md`, with baselines as ratios to this version.
    pub(crate) fn print_doc_rows(&self, nodes: usize, budgets: &[(&str, &str)]) {
        for &(label, budget) in budgets {
            let Some(row) = self.rows.iter().find(|row| row.label == label) else { continue };
            let Some(ours) = row.values[0] else { continue };
            let mut cells = row.format_value(Some(ours));
            for (name, value) in self.contenders.iter().zip(&row.values).skip(1) {
                if let Some(value) = value {
                    cells += &format!(" | {name} = {:.2}×", value / ours);
                }
            }
            let separator = if budget.is_empty() { "" } else { " | " };
            println!("figure: {nodes} processes: {label} | {cells}{separator}{budget}");
        }
        for (label, problem) in &self.problems {
            println!("figure: {nodes} processes: {label} | {problem}");
        }
    }

    /// Renders an SVG chart with one group of bars per row, scaled to the group's maximum.
    pub(crate) fn draw(&self) -> String {
        let bars = |row: &Row| row.values.iter().flatten().count();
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
                style { (Html::from_already_escaped_const(STYLE)) }
                rect class="back" width="100%" height="100%" {}
                @for group in groups { (group) }
            }
        }
        .into_string()
    }

    fn group(&self, row: &Row, top: usize) -> Html {
        let longest = row.values.iter().flatten().copied().fold(f64::MIN_POSITIVE, f64::max);
        let measured = row.values.iter().enumerate();
        let measured = measured.filter_map(|(column, value)| Some((column, (*value)?)));
        html! {
            text class="title" x="8" y=(top + TITLE_HEIGHT - 9) { (row.label) }
            @for (index, (column, value)) in measured.enumerate() {
                @let y = top + TITLE_HEIGHT + index * (BAR_HEIGHT + 2);
                @let width = (value.max(0.0) / longest * BARS_WIDTH as f64).max(1.0);
                text x="8" y=(y + 11) { (self.contenders[column]) }
                rect x=(BARS_FROM) y=(y) width=(format!("{width:.1}")) height=(BAR_HEIGHT)
                    fill=(COLOURS[column % COLOURS.len()]) {}
                text x=(format!("{:.1}", BARS_FROM as f64 + width + 6.0)) y=(y + 11) {
                    (row.format_value(Some(value)))
                }
            }
        }
    }
}

impl Row {
    fn format_value(&self, value: Option<f64>) -> String {
        let Some(value) = value else { return "–".to_owned() };
        let digits = match value.abs() {
            0.0..10.0 => 2,
            10.0..100.0 => 1,
            _ => 0,
        };
        format!("{value:.digits$} {}", self.unit)
    }
}

//! Updates the result tables in `docs/benchmarks.md`.
//!
//! A benchmark prints each headline result as `figure: NAME | VALUE`, then `| PROGRAM = RESULT` for each compared
//! program, and optionally `| BUDGET`. A ratio in `RESULT` is that program's value divided by Cairn's.
//! These lines replace the rows that have the benchmark's name in the last column, and each program gets a column.
//! A budget that is marked as missed keeps its mark, until someone who has read the new result removes it.

use std::fs;
use std::num::NonZeroUsize;

use crate::step::root;

const PAGE: &str = "docs/benchmarks.md";
const PREFIX: &str = "figure: ";
const MACHINE: &str = "**Machine:** ";
const MISSED: &str = ", **missed**";

/// Writes the results in a benchmark's output to the page.
pub(crate) fn write(bench: &str, output: &str) -> Result<(), String> {
    let path = root().join(PAGE);
    let page = fs::read_to_string(&path).map_err(|error| format!("{PAGE}: {error}"))?;
    let page = replace(&page, bench, output, &machine())?;
    fs::write(path, page).map_err(|error| format!("{PAGE}: {error}"))
}

/// Replaces a benchmark's rows in `page`, or appends them to the last table, which ends the page.
fn replace(page: &str, bench: &str, output: &str, machine: &str) -> Result<String, String> {
    let last_cell = format!("`{bench}`");
    let mut results = Vec::new();
    for figure in output.lines().filter_map(|line| line.strip_prefix(PREFIX)) {
        results.push(Row::from_figure(figure, &last_cell).ok_or_else(|| {
            format!("{bench}: `{figure}` is not `NAME | VALUE [| PROGRAM = RESULT]... [| BUDGET]`")
        })?);
    }
    if results.is_empty() {
        return Err(format!("{bench} printed no line that begins with `{PREFIX}`"));
    }
    let lines = Vec::from_iter(page.lines());
    for line in &lines {
        let [name, .., budget, _] = cells(line)[..] else { continue };
        let is_same = |row: &&mut Row<'_>| {
            row.name == name && budget.strip_suffix(MISSED) == Some(row.budget)
        };
        if let Some(row) = results.iter_mut().find(is_same) {
            row.budget = budget;
        }
    }
    let mut blocks =
        lines.chunk_by(|above, below| above.starts_with('|') && below.starts_with('|')).peekable();
    let mut new = String::new();
    while let Some(block) = blocks.next() {
        match block {
            [header, _, body @ ..] => {
                let header = cells(header);
                let mut rows = Vec::new();
                for line in body {
                    let row = Row::from_page(line, &header).ok_or_else(|| {
                        format!("{PAGE}: `{line}` does not match its table's columns")
                    })?;
                    if row.bench == last_cell {
                        rows.append(&mut results);
                    } else {
                        rows.push(row);
                    }
                }
                if blocks.peek().is_none() {
                    rows.append(&mut results);
                }
                new += &table(&header, &rows);
            }
            [line] if line.starts_with(MACHINE) => new += &format!("{MACHINE}{machine}.\n"),
            _ => new += &format!("{}\n", block.join("\n")),
        }
    }
    if !results.is_empty() {
        return Err(format!("{PAGE} has no row of {last_cell}, and does not end with a table"));
    }
    Ok(new)
}

struct Row<'a> {
    name: &'a str,
    value: &'a str,
    /// Each compared program, with its result.
    others: Vec<(&'a str, &'a str)>,
    budget: &'a str,
    bench: &'a str,
}

impl<'a> Row<'a> {
    fn from_figure(figure: &'a str, bench: &'a str) -> Option<Self> {
        let [name, value, ref rest @ ..] = cells(figure)[..] else { return None };
        let others = Vec::from_iter(rest.iter().map_while(|cell| cell.split_once(" = ")));
        let budget = match rest[others.len()..] {
            [] => "",
            [budget] => budget,
            _ => return None,
        };
        Some(Row { name, value, others, budget, bench })
    }

    fn from_page(line: &'a str, header: &[&'a str]) -> Option<Self> {
        let [_, _, programs @ .., _, _] = header else { return None };
        let [name, value, ref results @ .., budget, bench] = cells(line)[..] else { return None };
        let others = programs.iter().copied().zip(results.iter().copied());
        let others = others.filter(|(_, result)| !result.is_empty()).collect();
        (programs.len() == results.len()).then_some(Row { name, value, others, budget, bench })
    }
}

fn cells(line: &str) -> Vec<&str> {
    line.trim_matches('|').split('|').map(str::trim).collect()
}

/// Renders a table with the first two headings of `header`, and a column for each program that has a result.
fn table(header: &[&str], rows: &[Row<'_>]) -> String {
    let mut programs = Vec::new();
    for &(program, _) in rows.iter().flat_map(|row| &row.others) {
        if !programs.contains(&program) {
            programs.push(program);
        }
    }
    let line =
        |parts: [&[&str]; 3]| format!("| {} |\n", parts.concat().join(" | ")).replace("  |", " |");
    let mut text = line([&header[..2], &programs, &["budget", "benchmark"]]);
    text += &format!("{}|\n", "|---".repeat(programs.len() + 4));
    for row in rows {
        let results = Vec::from_iter(programs.iter().map(|program| {
            row.others.iter().find(|(name, _)| name == program).map_or("", |(_, result)| result)
        }));
        text += &line([&[row.name, row.value], &results, &[row.budget, row.bench]]);
    }
    text
}

/// Describes the CPU, cores, memory and OS, omitting unknown values.
fn machine() -> String {
    let field = |file: &str, name: &str| {
        let text = fs::read_to_string(file).ok()?;
        let (_, value) = text.lines().find(|line| line.starts_with(name))?.split_once(':')?;
        Some(value.trim().to_owned())
    };
    let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
    let memory_kib = field("/proc/meminfo", "MemTotal")
        .and_then(|value| value.strip_suffix(" kB")?.parse::<u64>().ok());
    let parts = [
        field("/proc/cpuinfo", "model name"),
        Some(format!("{cores} cores")),
        memory_kib.map(|kib| format!("{} GiB", kib.div_ceil(1 << 20))),
        Some(format!("{} {}", std::env::consts::ARCH, std::env::consts::OS)),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::{MACHINE, replace};

    const BEFORE: &str = "\
**Machine:** old.
| measurement | Cairn | budget | benchmark |
|---|---|---|---|
| a | 1 | | `sim` |
| b | 2 | | `sim` |
| c | 3 | | `sim` |
| d | 4 | | `rivals sim` |
";

    #[test]
    fn bench_replaces_its_rows_and_machine_line() {
        let output = "| other | table |\nfigure: a | 5\nprogress\nfigure: e | 6 | 7\n";
        let after = "\
**Machine:** new.
| measurement | Cairn | budget | benchmark |
|---|---|---|---|
| a | 5 | | `sim` |
| e | 6 | 7 | `sim` |
| d | 4 | | `rivals sim` |
";
        assert_eq!(replace(BEFORE, "sim", output, "new").unwrap(), after);
    }

    #[test]
    fn a_missed_budget_stays_marked_until_it_changes() {
        let page = format!("{BEFORE}| e | 5 | 4, **missed** | `api` |\n");
        assert_eq!(replace(&page, "api", "figure: e | 5 | 4", "old").unwrap(), page);
        assert!(!replace(&page, "api", "figure: e | 5 | 6", "old").unwrap().contains("missed"));
    }

    #[test]
    fn a_new_bench_is_appended() {
        let after = replace(BEFORE, "api", "figure: e | 5", "old").unwrap();
        assert_eq!(after, format!("{BEFORE}| e | 5 | | `api` |\n"));
    }

    #[test]
    fn each_program_has_a_column_while_it_has_a_result() {
        let page = replace(BEFORE, "sim", "figure: a | 1 | 0.6.0 = 2×", "old").unwrap();
        let page = replace(&page, "rivals sim", "figure: d | 4 | serf = 3×", "old").unwrap();
        let after = "\
**Machine:** old.
| measurement | Cairn | 0.7.0 | serf | budget | benchmark |
|---|---|---|---|---|---|
| a | 1 | 5× | | 7 | `sim` |
| d | 4 | | 3× | | `rivals sim` |
";
        assert_eq!(replace(&page, "sim", "figure: a | 1 | 0.7.0 = 5× | 7", "old").unwrap(), after);
    }

    #[test]
    fn other_rows_of_the_real_page_are_unchanged() {
        let page = include_str!("../../docs/benchmarks.md");
        let machine = page.lines().find_map(|line| line.strip_prefix(MACHINE)?.strip_suffix('.'));
        let after = replace(page, "new", "figure: e | 5", machine.unwrap()).unwrap();
        assert_eq!(after, format!("{page}| e | 5 | | `new` |\n"));
    }

    #[test]
    fn a_page_that_would_lose_a_result_is_rejected() {
        for end in ["| e | 5 | 2× | | `sim` |\n", "Text.\n"] {
            assert!(replace(&format!("{BEFORE}{end}"), "api", "figure: e | 5", "old").is_err());
        }
    }

    #[test]
    fn missing_and_malformed_results_are_rejected() {
        for output in ["progress", "figure: a", "figure: a | 1\nfigure: a || b | 1"] {
            assert!(replace(BEFORE, "sim", output, "old").is_err(), "{output}");
        }
    }
}

//! Updates the result tables in `docs/benchmarks.md`.
//!
//! A benchmark prints each headline result as `figure: NAME | VALUE`, optionally followed by `| BUDGET`.
//! These lines replace the rows that have the benchmark's name in the last column.

use std::fs;
use std::num::NonZeroUsize;

use crate::step::root;

const PAGE: &str = "docs/benchmarks.md";
const PREFIX: &str = "figure: ";
const MACHINE: &str = "Machine of the last run: ";

/// Writes the results in a benchmark's output to the page.
pub(crate) fn write(bench: &str, output: &str) -> Result<(), String> {
    let path = root().join(PAGE);
    let page = fs::read_to_string(&path).map_err(|error| format!("{PAGE}: {error}"))?;
    let page = replace(&page, bench, output, &machine())?;
    fs::write(path, page).map_err(|error| format!("{PAGE}: {error}"))
}

/// Replaces a benchmark's rows in `page`, or appends them to the last table, which ends the page.
fn replace(page: &str, bench: &str, output: &str, machine: &str) -> Result<String, String> {
    let last_cell = format!("| `{bench}` |");
    let mut rows = String::new();
    for result in output.lines().filter_map(|line| line.strip_prefix(PREFIX)) {
        rows += &match result.matches('|').count() {
            1 => format!("| {result} | {last_cell}\n"),
            2 => format!("| {result} {last_cell}\n"),
            _ => return Err(format!("{bench}: `{result}` is not `NAME | VALUE [| BUDGET]`")),
        };
    }
    if rows.is_empty() {
        return Err(format!("{bench} printed no line that begins with `{PREFIX}`"));
    }
    let mut new = String::new();
    for line in page.lines() {
        new += &if line.ends_with(&last_cell) {
            std::mem::take(&mut rows)
        } else if line.starts_with(MACHINE) {
            format!("{MACHINE}{machine}.\n")
        } else {
            format!("{line}\n")
        };
    }
    Ok(new + &rows)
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
    use super::replace;

    const BEFORE: &str = "\
Machine of the last run: old.
| a | 1 | | `sim` |
| b | 2 | | `sim` |
| c | 3 | | `sim` |
| d | 4 | | `rivals sim` |
";

    #[test]
    fn bench_replaces_its_rows_and_machine_line() {
        let output = "| other | table |\nfigure: a | 5\nprogress\nfigure: e | 6 | 7\n";
        let after = "\
Machine of the last run: new.
| a | 5 | | `sim` |
| e | 6 | 7 | `sim` |
| d | 4 | | `rivals sim` |
";
        assert_eq!(replace(BEFORE, "sim", output, "new").unwrap(), after);
    }

    #[test]
    fn a_new_bench_is_appended() {
        let after = replace(BEFORE, "api", "figure: e | 5", "old").unwrap();
        assert_eq!(after, format!("{BEFORE}| e | 5 | | `api` |\n"));
    }

    #[test]
    fn missing_and_malformed_results_are_rejected() {
        for output in ["progress", "figure: a", "figure: a | 1\nfigure: a || b | 1"] {
            assert!(replace(BEFORE, "sim", output, "old").is_err(), "{output}");
        }
    }
}

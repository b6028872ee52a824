//! `cairn check`: reports all errors and warnings in a rule set.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use cairn_cli::output::{self, Output};
use cairn_ruleset::cost::Cost;
use cairn_ruleset::image::{self, Image};
use cairn_ruleset::lang::Options;
use cairn_ruleset::targeting::is_synthetic;
use cairn_sources::{Overlooked, Which};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::finding::Finding;
use cairn_types::text::plural;
use serde::Serialize;

use super::cost::{self, CostReport};
use super::local;
use crate::compile::{self, Compilation};
use crate::diagnostics::{self, Tally};
use crate::{github, sarif};

const EXAMPLES: &str = "Examples:
  cairn check rules/                  # check all files of a rule set
  cairn check rules/ --cost           # show the cost of fragments and rules
  cairn check rules/ --deny-warnings  # exit with 3 on warnings too
  cairn check rules/ -o json          # for editors and CI
  cairn check rules/ -o github        # annotate a pull request
  cairn check rules/ -o sarif         # for code scanning";

/// Check rules and report every error with its cause and fix
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// Directory of *.rules.hcl files, or a single rule file
    rules: PathBuf,

    /// Exit with 3 on warnings too
    #[arg(long)]
    deny_warnings: bool,

    /// Show the worst-case cost of each fragment and the most expensive rules
    #[arg(long)]
    cost: bool,
}

#[derive(Serialize)]
struct Report {
    files: usize,
    #[serde(flatten)]
    tally: Tally,
    findings: Vec<Finding>,
    /// Files that look like rule files but are not compiled.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "overlooked")]
    ignored: Vec<IgnoredFile>,
    #[serde(skip_serializing_if = "Option::is_none")]
    summary: Option<Summary>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cost: Option<CostReport>,
}

#[derive(Serialize)]
struct IgnoredFile {
    file: String,
    message: String,
    hint: String,
}

/// Declaration counts of a valid rule set.
#[derive(Serialize)]
struct Summary {
    ruleset: String,
    context: String,
    rules: usize,
    fragments: usize,
    params: usize,
    tables: usize,
    timers: usize,
    cases: usize,
    plain_files: usize,
    data_tables: usize,
}

/// Runs `cairn check`. Returns exit code 3 for errors, and for warnings with `--deny-warnings`.
pub fn run(args: &Args, output: Output) -> Result<Exit, Failure> {
    if matches!(output, Output::Junit | Output::Csv) {
        return output.format().map(|_| Exit::Ok);
    }
    let found = cairn_sources::find(&args.rules, Which::RulesAndTests)
        .map_err(|error| local::unreadable(&args.rules, &error))?;
    let mut paths: BTreeMap<String, PathBuf> =
        found.iter().map(|found| (found.source.name.clone(), found.path.clone())).collect();
    let sources = found.into_iter().map(|found| found.source).collect();
    let compiled = compile::check_at(&args.rules, sources, Options::CASES);
    if let Ok(base) = cairn_sources::base(&args.rules) {
        let problems = compiled.diagnostics.iter().filter_map(|found| compiled.problems.of(found));
        let path_entry = |file: &String| (file.clone(), cairn_sources::import_path(&base, file));
        paths.extend(problems.map(|problem| path_entry(&problem.file)));
    }
    let ignored = compiled.inputs.overlooked(&args.rules, &compiled.sources);
    local::warn_ignored(&ignored);
    if args.rules.is_file()
        && compiled.diagnostics.iter().any(|found| found.code.to_string() == "C0308")
    {
        let folder = args.rules.parent().filter(|folder| !folder.as_os_str().is_empty());
        output::note(&format!(
            "hint: this checks one file as a whole rule set; `cairn check {}` checks it with its folder",
            folder.unwrap_or(".".as_ref()).display()
        ));
    }
    let mut tally = Tally::of(&compiled.diagnostics);
    tally.warnings += ignored.len();
    let (params, data_tables, plain_files) = content_counts(&args.rules, &compiled)?;
    let summary = compiled.program.as_ref().map(|program| Summary {
        ruleset: program.ruleset.clone(),
        context: program.context.clone(),
        rules: program.fragments.iter().map(|fragment| fragment.rules.len()).sum(),
        fragments: program.fragments.len(),
        params: program.params.iter().filter(|param| !is_synthetic(&param.name)).count() + params,
        tables: program.tables.len(),
        timers: program.timers.len(),
        cases: compiled.cases.len(),
        plain_files,
        data_tables,
    });
    let files = compiled.sources.len();
    let cost = compiled.program.as_ref().map(Cost::of);
    match output {
        Output::Json => {
            let findings =
                diagnostics::findings(&compiled.sources, &compiled.diagnostics, &compiled.problems);
            let cost = cost.as_ref().map(CostReport::of);
            let to_json = |one: &Overlooked| IgnoredFile {
                file: one.name.clone(),
                message: one.to_string(),
                hint: one.hint(),
            };
            let ignored = ignored.iter().map(to_json).collect();
            output::json(&Report { files, tally, findings, ignored, summary, cost })?;
        }
        Output::Github => {
            let lines = github::annotations(
                &paths,
                &compiled.sources,
                &compiled.diagnostics,
                &compiled.problems,
            );
            if !lines.is_empty() {
                output::line(&lines);
            }
            output::note(&format!("{} in {}", tally.show(), plural(files, "file")));
        }
        Output::Sarif => {
            output::json(&sarif::document(
                &paths,
                &compiled.sources,
                &compiled.diagnostics,
                &compiled.problems,
            ))?;
        }
        Output::Table | Output::Junit | Output::Csv => {
            let colour = diagnostics::colour_on_stdout();
            let text = diagnostics::render(
                &compiled.sources,
                &compiled.diagnostics,
                &compiled.problems,
                colour,
            );
            if !text.is_empty() {
                output::line(&text);
                output::line("");
            }
            let contents = summary.map_or_else(String::new, |summary| {
                let content: String =
                    [(summary.data_tables, "data table"), (summary.plain_files, "plain file")]
                        .iter()
                        .filter(|(count, _)| *count > 0)
                        .map(|(count, noun)| format!(", {}", plural(*count, noun)))
                        .collect();
                format!(
                    ": {} with {} in {}, {}, {}, {}, {}{content}",
                    summary.ruleset,
                    plural(summary.rules, "rule"),
                    plural(summary.fragments, "fragment"),
                    plural(summary.params, "parameter"),
                    plural(summary.tables, "loot table"),
                    plural(summary.timers, "timer"),
                    plural(summary.cases, "test case")
                )
            });
            output::line(&format!("{} in {}{contents}", tally.show(), plural(files, "file")));
            if let Some(cost) = &cost {
                output::line(&cost::summary(cost));
                if args.cost {
                    output::line("");
                    output::line(&cost::table(cost));
                }
            }
            if let Some(explain) = diagnostics::explain(&compiled.diagnostics) {
                output::line(&explain);
            }
        }
    }
    let problems = compiled.diagnostics.iter().filter_map(|found| compiled.problems.of(found));
    let remarks = problems.filter(|problem| problem.is_remark).count();
    let fails = tally.errors > 0 || (args.deny_warnings && tally.warnings > remarks);
    Ok(if fails { Exit::Findings } else { Exit::Ok })
}

/// Counts the parameters, data tables and files of the content. Building the bundle for that also shows
/// whether rules and content fit into one version.
fn content_counts(rules: &Path, compiled: &Compilation) -> Result<(usize, usize, usize), Failure> {
    let Some(program) = compiled.program.as_ref().filter(|_| !compiled.content.is_empty()) else {
        return Ok((0, 0, 0));
    };
    let built = compile::bundle(program, "0.0.0", "")
        .and_then(|built| compile::with_content(built, &compiled.content))
        .map_err(|error| local::compile_failure(rules, &error.into()))?;
    let internal = |error: image::ImageError| Failure::internal(error.to_string());
    let bytes = image::build(&built.manifest, &|digest| built.blobs.get(digest).cloned());
    let image = Image::open(bytes.map_err(internal)?).map_err(internal)?;
    let content = image.content();
    Ok((content.params().len(), content.tables().len(), content.files().len()))
}

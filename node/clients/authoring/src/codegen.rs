//! `cairn codegen`: generates typed bindings of a rule set for game code.

use std::path::PathBuf;

use cairn_cli::output::{self, Format};
use cairn_ruleset::codegen::{Language, generate, java, schema_hash};
use cairn_ruleset::contents::Contents;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use serde::Serialize;

use super::version::Version;

const EXAMPLES: &str = "Examples:
  # generate Rust from sources
  cairn codegen rules/ --lang rust --out src/hunt.rs
  # generate TypeScript from a bundle
  cairn codegen hunt-1.4.1.bundle --lang ts > hunt.ts
  # generate the Java class game.Hunt
  cairn codegen rules/ --lang java --package game --out src/game/Hunt.java
  # exit with 3 if the file is out of date
  cairn codegen rules/ --lang cpp --out include/hunt.hpp --check";

/// Part of the comment on each context that a release before 0.12 generated.
const EARLIER_DEFAULTS: &str = "time and counters are 0; timers follow their schedules";

/// Generate typed bindings for a rule set's enums, contexts, parameters and outcomes
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// Directory of rules, rule file or bundle
    rules: PathBuf,
    /// Target language
    #[arg(long, value_enum)]
    lang: Lang,
    /// Package of the Java class [default: cairn.generated]
    #[arg(long, value_name = "NAME")]
    package: Option<String>,
    /// Output file [default: stdout]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Write nothing; exit with 3 if the output file is out of date
    #[arg(long, requires = "out")]
    check: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Lang {
    /// no_std, no allocation
    Rust,
    /// TypeScript, ES2020
    Ts,
    /// Go 1.18
    Go,
    /// C# 7.2
    Csharp,
    /// C++17, one header
    Cpp,
    /// Java 22, one class that is named after the output file or the rule set
    Java,
}

fn source(args: &Args, contents: &Contents) -> Result<String, Failure> {
    let language = match args.lang {
        Lang::Java => {
            let file = args.out.as_ref().and_then(|path| path.file_name()?.to_str());
            let class = file.and_then(|file| file.strip_suffix(".java"));
            return java(contents, args.package.as_deref(), class).map_err(|error| {
                Failure::usage(error.to_string()).hint(
                    "use identifiers that are not reserved: --package com.example --out MyGame.java",
                )
            });
        }
        _ if args.package.is_some() => {
            return Err(Failure::usage("--package applies only to --lang java").hint("remove it"));
        }
        Lang::Rust => Language::Rust,
        Lang::Ts => Language::TypeScript,
        Lang::Go => Language::Go,
        Lang::Csharp => Language::CSharp,
        Lang::Cpp => Language::Cpp,
    };
    Ok(generate(contents, language))
}

/// Returns whether `found` is what an earlier release generated for the same declarations as `source`.
fn is_equivalent(found: &str, source: &str, schema: &str) -> bool {
    // Generated files do not name their release. These passages changed in 0.6, and the last one in 0.12.
    let is_from_0_5 = found.contains("with the hash of the version that is loaded")
        || found.contains("00010000L);")
        || (source.contains("boolean isTyped") && !found.contains("isTyped"));
    let is_earlier = is_from_0_5 || found.contains(EARLIER_DEFAULTS);
    let [found, source] = [found, source].map(|text| declarations(text, schema, !is_from_0_5));
    let words = |lines: Vec<_>| Vec::from_iter(lines.into_iter().flat_map(str::split_whitespace));
    is_earlier && words(found) == words(source)
}

/// Returns the passages that depend on the rules and the options, but not on the release. The schema hash covers
/// all but counters, timers and the content, whose comments have every name and type except the keys of tables.
/// Since 0.6, those setters' comments and all of the content's code are stable.
fn declarations<'a>(source: &'a str, schema: &str, is_since_0_6: bool) -> Vec<&'a str> {
    let (mut all, mut is_content) = (Vec::new(), false);
    for line in source.lines() {
        let has_any = |passages: &[&str]| passages.iter().any(|one| line.contains(one));
        is_content |= has_any(&["ContentParams", "data table `", "row of `"]);
        let is_name = ["package ", "namespace ", "public final class "]
            .iter()
            .any(|one| line.starts_with(one));
        let is_stable = match is_since_0_6 {
            true => is_content || has_any(&["count in the window of", "overriding its schedule"]),
            false => is_content && line.trim_start().starts_with('/') && line.contains('`'),
        };
        if line.contains(schema) || is_name || is_stable {
            all.push(line);
        }
        let key = line.split_once("data table `").and_then(|(_, rest)| {
            let (_, rest) = source.split_once(&format!("\"{}\", \"", rest.split('`').next()?))?;
            rest.split('"').next()
        });
        all.extend(key);
    }
    all
}

#[derive(Serialize)]
struct Report<'a> {
    ruleset: &'a str,
    schema: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    file: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    current: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    source: Option<&'a str>,
}

/// Runs `cairn codegen`.
///
/// # Errors
/// Exit code 3 for invalid rules or an outdated file, 1 for a write error, 2 for an invalid Java name.
pub fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let contents = Version::open(&args.rules)?.contents;
    let source = source(args, &contents)?;
    let schema = schema_hash(&contents).to_string();
    let (mut current, mut has_earlier_defaults) = (None, false);
    if let Some(path) = &args.out {
        if args.check {
            // An unreadable file is outdated. Comparing sizes first avoids reading a large unrelated file.
            let is_current = std::fs::metadata(path)
                .is_ok_and(|m| m.len() <= 2 * source.len() as u64)
                && std::fs::read_to_string(path).is_ok_and(|found| {
                    // Before 0.10, Go code had other spacing than gofmt's.
                    let is_same = match args.lang {
                        Lang::Go => found.split_whitespace().eq(source.split_whitespace()),
                        _ => found == source,
                    };
                    has_earlier_defaults = found.contains(EARLIER_DEFAULTS);
                    is_same || is_equivalent(&found, &source, &schema)
                });
            current = Some(is_current);
        } else {
            std::fs::write(path, &source).map_err(|error| {
                Failure::internal(format!("cannot write {}: {error}", path.display()))
                    .hint("choose a file in an existing, writable directory")
            })?;
        }
    }
    let file = args.out.as_ref().map(|path| path.display().to_string());
    match format {
        Format::Json => {
            let source = args.out.is_none().then_some(source.as_str());
            let ruleset = &contents.schema.ruleset;
            output::json(&Report { ruleset, schema, file, current, source })?;
        }
        Format::Table => match (&file, current) {
            (None, _) => output::raw(&source),
            (Some(file), None) => output::line(&format!("{file}: schema {schema}")),
            (Some(file), Some(true)) => {
                output::line(&format!("{file} is current"));
                if has_earlier_defaults {
                    output::note(
                        "  note: an earlier release generated it, so its omitted inputs are 0",
                    );
                    output::note("  hint: run the same command without --check");
                }
            }
            (Some(file), Some(false)) => {
                output::line(&format!("{file} is out of date"));
                output::note("  hint: run the same command without --check");
            }
        },
    }
    Ok(if current == Some(false) { Exit::Findings } else { Exit::Ok })
}

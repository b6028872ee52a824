//! `cairn explain`: describes a compiler's error code, a fleet's finding code or an alert, and its fix, offline.

mod findings;

use cairn_cli::output::{self, Format};
use cairn_ruleset::lang::{self, Code};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::{health, suggest};
use serde::Serialize;

use crate::diagnostics;

const EXAMPLES: &str = "Examples:
  cairn explain C0412       # show the meaning, an example and the fix
  cairn explain 412 602     # explain several codes, in short form
  cairn explain crash_loop  # explain a finding of `cairn status`
  cairn explain             # list the compiler's codes";

/// Maximum number of codes per invocation.
const CODE_COUNT_MAX: usize = Code::ALL.len();

/// Explain a compiler error code, a finding code or an alert, and how to fix it
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// Error codes, such as C0412, c412 or 412, finding codes or the names of alerts [default: list the error codes]
    #[arg(value_name = "CODE")]
    codes: Vec<String>,
}

#[derive(Serialize)]
struct Row {
    code: String,
    title: String,
}

/// The JSON form of an error page, in Markdown.
#[derive(Serialize)]
struct Document {
    #[serde(flatten)]
    row: Row,
    page: String,
}

/// Prints the pages, or the list of all codes.
///
/// # Errors
/// Exit code 2 for an unknown code. The hint suggests the nearest codes.
pub fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    if args.codes.len() > CODE_COUNT_MAX {
        let count = args.codes.len();
        return Err(Failure::usage(format!("{count} codes, limit {CODE_COUNT_MAX}"))
            .hint("`cairn explain` without a code lists them all"));
    }
    if args.codes.is_empty() {
        return list(format);
    }
    let codes = args.codes.iter().map(|text| document(text)).collect::<Result<Vec<_>, _>>()?;
    match format {
        Format::Json => {
            codes.iter().try_for_each(output::json)?;
        }
        Format::Table => {
            let colour = diagnostics::colour_on_stdout();
            for (number, code) in codes.into_iter().enumerate() {
                if number > 0 {
                    output::line("");
                }
                output::line(&render_markdown(&code.page, colour));
            }
        }
    }
    Ok(Exit::Ok)
}

fn list(format: Format) -> Result<Exit, Failure> {
    let rows = Code::ALL.iter().map(|code| row(*code));
    match format {
        Format::Json => output::json(&rows.collect::<Vec<_>>())?,
        Format::Table => {
            let rows: Vec<Vec<String>> = rows.map(|row| vec![row.code, row.title]).collect();
            output::line(&output::table(&["CODE", "ERROR"], &rows));
        }
    }
    Ok(Exit::Ok)
}

fn row(code: Code) -> Row {
    Row { code: code.to_string(), title: code.title().to_owned() }
}

fn document(text: &str) -> Result<Document, Failure> {
    let finding = health::Code::ALL.iter().find(|code| code.name() == text);
    if let Some((title, page)) =
        finding.map_or_else(|| findings::alert_page(text), |code| findings::page(*code))
    {
        return Ok(Document { row: Row { code: text.to_owned(), title }, page });
    }
    let code = parse(text)?;
    let page = lang::page(code).ok_or_else(|| Failure::internal(format!("{code} has no page")))?;
    Ok(Document { row: row(code), page: page.to_owned() })
}

fn parse(text: &str) -> Result<Code, Failure> {
    Code::parse(text).map_err(|near| {
        let excerpt: String = text.chars().take(40).collect();
        let failure = Failure::usage(format!("there is no error code `{excerpt}`"));
        if let Some(finding) = suggest::nearest(
            text,
            health::Code::ALL
                .iter()
                .map(|code| code.name())
                .chain(findings::alerts().map(|one| one.0)),
        ) {
            return failure.hint(format!("did you mean `{finding}`?"));
        }
        if near.is_empty() {
            return failure.hint(
                "codes are written C0412, c412 or 412; `cairn explain` lists all of the compiler's",
            );
        }
        let near: Vec<String> =
            near.iter().map(|code| format!("{code} ({})", code.title())).collect();
        failure.hint(format!("the nearest are {}", near.join(", ")))
    })
}

/// Renders Markdown for a terminal: indents code blocks and strips heading markers.
fn render_markdown(page: &str, colour: bool) -> String {
    let mut lines = Vec::new();
    let mut fenced = false;
    for line in page.lines() {
        if line.starts_with("```") {
            fenced = !fenced;
        } else if fenced {
            lines.push(if line.is_empty() { String::new() } else { format!("    {line}") });
        } else if let Some(heading) = line.strip_prefix('#') {
            let heading = heading.trim_start_matches('#').trim_start();
            lines.push(if colour {
                format!("\x1b[1m{heading}\x1b[0m")
            } else {
                heading.to_owned()
            });
        } else {
            lines.push(line.to_owned());
        }
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_strips_markdown_syntax() {
        let page =
            "# C0001: too large\n\nWhy.\n\n```hcl,error C0001\nrule \"x\" {\n\n  on = y\n}\n```\n";
        assert_eq!(
            render_markdown(page, false),
            "C0001: too large\n\nWhy.\n\n    rule \"x\" {\n\n      on = y\n    }"
        );
        assert!(render_markdown(page, true).starts_with("\x1b[1mC0001"));
    }

    #[test]
    fn unknown_code_suggests_nearest() {
        let failure = parse("C0705").unwrap_err();
        assert_eq!(failure.exit, Exit::Usage);
        let hint = failure.hint.unwrap();
        assert!(hint.contains("C0704 (weights too large), C0706"), "{hint}");
        assert!(parse("crypt").unwrap_err().hint.unwrap().contains("lists all"));
    }
}

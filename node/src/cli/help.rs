//! The layout of `--help`: examples first, commands in groups, and each command's own formats.

use cairn_cli::output::Output;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser as _};
use clap::{Arg, Command, ValueEnum};

/// Examples come first: most people copy one and change it.
const HEAD: &str = "{about-with-newline}\n{before-help}{usage-heading} {usage}\n\n";

/// The id of `-o`.
const OUTPUT: &str = "output";

/// The groups of `cairn --help`, each with its commands in the order in which they are listed.
const GROUPS: [(&str, &str); 4] = [
    (
        "Authoring",
        "init check fmt test eval roll sim calendar explain import export codegen lsp dev",
    ),
    (
        "Releasing",
        "plan breaking build publish pending preview rollout rollback kill unkill history chart",
    ),
    ("Operating", "status top console doctor repair channels events context keys token drift"),
    ("Serving", "setup join agent config wait bridge"),
];

/// Applies the help layout to the top-level command and all of its subcommands.
pub(super) fn with_layout(cairn: Command) -> Command {
    let output = cairn.get_arguments().find(|arg| arg.get_id().as_str() == OUTPUT).cloned();
    let output = output.expect("`Cli` defines -o");
    let template = format!("{HEAD}{}Options:\n{{options}}{{after-help}}\n", listing(&cairn));
    cairn
        .help_template(template)
        .mut_arg(OUTPUT, |arg| {
            with_listed_formats(arg, &[])
                .help("Output format; check, test and sim have additional ones")
        })
        .mut_subcommands(|command| {
            let formats = additional_formats(command.get_name());
            subcommand(command, &with_listed_formats(output.clone(), formats))
        })
}

/// Applies the layout recursively. A command's own `-o` overrides the global flag that clap would propagate.
fn subcommand(command: Command, output: &Arg) -> Command {
    command
        .help_template(format!("{HEAD}{{all-args}}{{after-help}}\n"))
        .arg(output.clone())
        .mut_subcommands(|nested| subcommand(nested, output))
}

/// The formats that a top-level command writes besides `table` and `json`.
fn additional_formats(command: &str) -> &'static [Output] {
    match command {
        "check" => &[Output::Github, Output::Sarif],
        "test" => &[Output::Junit],
        "sim" | "export" => &[Output::Csv],
        _ => &[],
    }
}

/// Makes `-o` list only `table`, `json` and `additional`.
///
/// The other formats are hidden but still parse: `-o` may precede the subcommand, and a command that
/// rejects a format names the one that supports it.
fn with_listed_formats(output: Arg, additional: &[Output]) -> Arg {
    let mut values: Vec<PossibleValue> = Vec::new();
    for format in Output::value_variants() {
        let listed = matches!(format, Output::Table | Output::Json) || additional.contains(format);
        values.extend(format.to_possible_value().map(|value| value.hide(!listed)));
    }
    let parse = |name: String| <Output as ValueEnum>::from_str(&name, false);
    output.value_parser(PossibleValuesParser::new(values).try_map(parse))
}

/// The visible subcommands of `command`, without clap's own `help`.
pub(super) fn visible(command: &Command) -> Vec<&Command> {
    command.get_subcommands().filter(|one| !one.is_hide_set() && one.get_name() != "help").collect()
}

/// Every visible command by group. A command that no group names is listed under "Other".
pub(super) fn groups(cairn: &Command) -> Vec<(&'static str, Vec<&Command>)> {
    let mut other = visible(cairn);
    let mut groups = Vec::new();
    for (title, names) in GROUPS {
        let commands: Vec<&Command> =
            names.split(' ').filter_map(|name| cairn.find_subcommand(name)).collect();
        other.retain(|one| commands.iter().all(|listed| listed.get_name() != one.get_name()));
        groups.push((title, commands));
    }
    groups.push(("Other", other));
    groups
}

/// The command list of `cairn --help`; clap has no headings for subcommands.
fn listing(cairn: &Command) -> String {
    let width = visible(cairn).iter().map(|one| one.get_name().len()).max().unwrap_or(0);
    let mut text = String::new();
    for (title, commands) in groups(cairn) {
        text.push_str(&format!("{title} commands:\n"));
        for command in commands {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            text.push_str(&format!("  {:<width$}  {about}\n", command.get_name()));
        }
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches as _;

    use super::*;
    use crate::cli::{Cli, command};

    fn help(arguments: &str) -> String {
        let line = format!("cairn {arguments} --help");
        command().try_get_matches_from(line.split_whitespace()).unwrap_err().to_string()
    }

    #[test]
    fn every_command_belongs_to_exactly_one_group() {
        let cairn = command();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|group| group.1.split(' ')).collect();
        grouped.push("completions");
        grouped.sort_unstable();
        let mut defined: Vec<&str> = visible(&cairn).into_iter().map(Command::get_name).collect();
        defined.sort_unstable();
        assert_eq!(grouped, defined, "add the command to GROUPS");
    }

    #[test]
    fn help_lists_every_command_on_one_line_below_its_group() {
        let (cairn, help) = (command(), help(""));
        for (title, commands) in groups(&cairn) {
            let (_, below) = help.split_once(&format!("\n{title} commands:\n")).expect(title);
            let lines: Vec<&str> = below.lines().take_while(|line| !line.is_empty()).collect();
            assert_eq!(lines.len(), commands.len(), "{help}");
            for (line, command) in lines.into_iter().zip(commands) {
                assert!(line.starts_with(&format!("  {} ", command.get_name())), "{line}");
                assert!(line.ends_with(&command.get_about().unwrap().to_string()), "{line}");
                assert!(line.chars().count() <= 100, "clap does not wrap this line: {line}");
            }
        }
    }

    #[test]
    fn help_lists_only_the_formats_of_its_command() {
        for (arguments, expected) in [
            ("", "table json"),
            ("status", "table json"),
            ("keys add", "table json"),
            ("check", "table json github sarif"),
            ("test", "table json junit"),
            ("sim", "table json csv"),
        ] {
            let help = help(arguments);
            let mut formats = vec!["table", "json", "junit", "github", "sarif", "csv"];
            formats.retain(|format| help.contains(&format!("- {format}:")));
            assert_eq!(formats.join(" "), expected, "{help}");
        }
    }

    #[test]
    fn every_format_parses_before_and_after_the_subcommand() {
        for (line, expected) in [
            ("cairn test rules", Output::Table),
            ("cairn test rules -o junit", Output::Junit),
            ("cairn -o junit test rules", Output::Junit),
            ("cairn check rules -o csv", Output::Csv),
            ("cairn -o json keys show dir", Output::Json),
            ("cairn keys -o json show dir", Output::Json),
            ("cairn keys show dir -o json", Output::Json),
        ] {
            let matches = command().try_get_matches_from(line.split(' ')).unwrap();
            assert_eq!(Cli::from_arg_matches(&matches).unwrap().output, expected, "{line}");
        }
    }
}

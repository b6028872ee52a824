//! Generates `docs/cli.md` and `docs/configuration.md` from the clap definitions.
//!
//! Each page has a hand-written introduction; everything below [`MARKER`] is generated. Update them with
//! `cargo nextest run -p cairn --lib --run-ignored only write_the_cli_pages`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::{Arg, Command};

use super::help::{groups, visible};
use crate::serving::settings;

const MARKER: &str = "<!-- Generated from node/src: do not edit below this line. -->\n";

/// A flag that this many commands define identically is described once, under "Common flags".
const COMMON_COUNT_MIN: usize = 6;

/// The commands that accept every agent setting as a flag.
const WITH_SETTINGS: [&str; 3] = ["cairn agent", "cairn config", "cairn doctor"];

const FLAGS_HEAD: &str = "| Argument | Default | Description |\n|---|---|---|\n";

/// Each page's file name and generated part.
fn pages() -> [(&'static str, String); 2] {
    let mut cairn = super::command();
    cairn.build();
    let agent = cairn.find_subcommand("agent").expect("`cairn agent`");
    [("cli.md", cli(&cairn, agent)), ("configuration.md", configuration(agent))]
}

fn cli(cairn: &Command, agent: &Command) -> String {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for command in visible(cairn).into_iter().flat_map(with_nested) {
        for arg in arguments(command, agent).into_iter().filter(|arg| !arg.is_positional()) {
            *counts.entry(flag_row(arg)).or_default() += 1;
        }
    }
    counts.retain(|_, count| *count >= COMMON_COUNT_MIN);
    let common: Vec<String> = counts.into_keys().collect();

    let mut page = format!("\n## Common flags\n\n{FLAGS_HEAD}{}", common.concat());
    for (title, commands) in groups(cairn) {
        page.push_str(&format!("\n## {title} commands\n"));
        for command in commands.into_iter().flat_map(with_nested) {
            page.push_str(&section(command, agent, &common));
        }
    }
    page
}

/// `command`, followed by its subcommands at every depth.
fn with_nested(command: &Command) -> Vec<&Command> {
    let mut all = vec![command];
    all.extend(visible(command).into_iter().flat_map(with_nested));
    all
}

/// The full name, such as `cairn keys add`.
fn name(command: &Command) -> &str {
    command.get_bin_name().expect("`Command::build` names every subcommand")
}

/// The arguments to describe: all but `--help` and those that the configuration page describes.
fn arguments<'a>(command: &'a Command, agent: &Command) -> Vec<&'a Arg> {
    let is_setting = |arg: &Arg| {
        WITH_SETTINGS.contains(&name(command))
            && settings::settings(agent).any(|setting| setting.get_id() == arg.get_id())
    };
    let mut all: Vec<&Arg> = command.get_arguments().collect();
    all.retain(|arg| !arg.is_hide_set() && arg.get_long() != Some("help") && !is_setting(arg));
    all.sort_by_key(|arg| !arg.is_positional());
    all
}

fn section(command: &Command, agent: &Command, common: &[String]) -> String {
    let about = command.get_long_about().or(command.get_about()).expect("a description");
    let about = escaped(about.to_string().trim_end_matches('.'));
    let mut text = format!("\n### {}\n\n{about}.\n", name(command));
    let usage = command.clone().render_usage().to_string();
    let usage: Vec<&str> = usage.trim_start_matches("Usage:").lines().map(str::trim).collect();
    text.push_str(&format!("\n```text\n{}\n```\n", usage.join("\n")));

    let (mut own, mut shared) = (String::new(), Vec::new());
    for arg in arguments(command, agent) {
        let row = flag_row(arg);
        if !common.contains(&row) {
            own.push_str(&row);
        } else if !arg.is_global_set() {
            shared.push(format!("`--{}`", arg.get_long().expect("a long flag")));
        }
    }
    if !own.is_empty() {
        text.push_str(&format!("\n{FLAGS_HEAD}{own}"));
    }
    if !shared.is_empty() {
        text.push_str(&format!("\n[Common flags](#common-flags): {}.\n", shared.join(", ")));
    }
    if WITH_SETTINGS.contains(&name(command)) {
        text.push_str("\nAlso accepts every [agent setting](configuration.md) as a flag.\n");
    }
    if let Some(after) = command.get_after_help() {
        text.push_str(&format!("\n{}.\n", escaped(&after.to_string())));
    }
    text
}

fn flag_row(arg: &Arg) -> String {
    let (default, mut description) = default_and_description(arg);
    if let Some(variable) = arg.get_env() {
        description.push_str(&format!(" Environment: `{}`.", variable.to_string_lossy()));
    }
    let short = arg.get_short().map(|short| format!("`-{short}`, ")).unwrap_or_default();
    row(&[format!("{short}`{arg}`"), default, description])
}

fn configuration(agent: &Command) -> String {
    let mut page = String::from(
        "\n## Settings\n\n| File key | Flag | Environment variable | Default | Description |\n\
         |---|---|---|---|---|\n",
    );
    for arg in settings::settings(agent) {
        let key = match settings::key(arg) {
            Some(key) if !settings::is_secret(arg) => format!("`{key}`"),
            _ => "not allowed".to_owned(),
        };
        let variable = format!("`{}`", arg.get_env().expect("a variable").to_string_lossy());
        let (default, description) = default_and_description(arg);
        page.push_str(&row(&[key, format!("`{arg}`"), variable, default, description]));
    }
    page
}

/// The default and the description of an argument. Neither depends on the environment.
fn default_and_description(arg: &Arg) -> (String, String) {
    let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
    assert!(!help.is_empty(), "{arg} has no description");
    // A computed default is stated at the end of the help text, in clap's notation.
    let stated = help.strip_suffix(']').and_then(|help| help.rsplit_once(" [default: "));
    let (help, stated) = stated.unwrap_or((help.as_str(), ""));
    let mut description = format!("{}.", escaped(help.trim_end_matches('.')));
    if !arg.get_action().takes_values() {
        return (String::new(), description);
    }
    let mut values = arg.get_possible_values();
    values.retain(|value| !value.is_hide_set());
    let values: Vec<String> =
        values.iter().map(|value| format!("`{}`", value.get_name())).collect();
    if !values.is_empty() {
        description.push_str(&format!(" Values: {}.", values.join(", ")));
    }
    let default = match arg.get_default_values().first() {
        Some(value) if !value.is_empty() => format!("`{}`", value.to_string_lossy()),
        _ => escaped(stated),
    };
    (default, description)
}

/// Escapes Markdown syntax outside code spans.
fn escaped(text: &str) -> String {
    let (mut result, mut in_code) = (String::new(), false);
    for character in text.chars() {
        in_code ^= character == '`';
        if !in_code && matches!(character, '*' | '<' | '[' | '$') {
            result.push('\\');
        }
        result.push(character);
    }
    result
}

fn row(cells: &[String]) -> String {
    let cells: Vec<String> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
    format!("| {} |\n", cells.join(" | "))
}

fn path(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(file)
}

fn stored_and_expected(file: &str, generated: &str) -> (String, String) {
    let stored = std::fs::read_to_string(path(file)).expect(file);
    let (introduction, _) = stored.split_once(MARKER).expect("the marker line");
    let expected = format!("{introduction}{MARKER}{generated}");
    (stored, expected)
}

#[test]
fn the_cli_pages_match_the_definitions() {
    for (file, generated) in pages() {
        let (stored, expected) = stored_and_expected(file, &generated);
        let differs = stored.lines().zip(expected.lines()).find(|(is, should)| is != should);
        assert!(
            stored == expected,
            "docs/{file} is out of date: run write_the_cli_pages; first difference: {differs:?}"
        );
    }
}

#[test]
#[ignore = "writes docs/cli.md and docs/configuration.md"]
fn write_the_cli_pages() {
    for (file, generated) in pages() {
        let (_, expected) = stored_and_expected(file, &generated);
        std::fs::write(path(file), expected).expect("a writable page");
    }
}

//! Selects the context of a command line. Its values become the defaults of `--addr`, `--keys` and
//! `--channel` for a second parse, so subcommands know nothing of contexts.

use cairn_types::failure::Failure;
use clap::parser::ValueSource::{self, CommandLine, EnvVariable};
use clap::{ArgMatches, Command};

use super::Contexts;
use crate::output;

/// The id of `--in`.
const CONTEXT: &str = "named_context";

/// Returns `command` with the values of the context that applies to `matches`, and names that context on
/// stderr. Returns `None` if no context applies.
///
/// `is_local` gets the subcommand's path and arguments. If it returns true, only `--in` selects a context.
pub fn apply(
    command: Command,
    matches: &ArgMatches,
    is_local: fn(&[&str], &ArgMatches) -> bool,
) -> Result<Option<Command>, Failure> {
    let (mut path, mut args) = (Vec::new(), matches);
    while let Some((name, nested)) = args.subcommand() {
        path.push(name);
        args = nested;
    }
    let leaf = path.iter().try_fold(&command, |parent, name| parent.find_subcommand(*name));
    if !leaf.is_some_and(|leaf| has_argument(leaf, CONTEXT)) {
        return Ok(None);
    }
    let name = args.get_one::<String>(CONTEXT);
    let is_flag = args.value_source(CONTEXT) == Some(CommandLine);
    let name = name.filter(|name| is_flag || !name.is_empty());
    let agent: Option<ValueSource> = args.value_source("addr").max(args.value_source("socket"));
    match (name, agent) {
        _ if is_flag => {}
        _ if is_local(&path, args) => return Ok(None),
        (Some(name), Some(EnvVariable)) => {
            let message = format!(
                "CAIRN_CONTEXT selects `{name}`, but CAIRN_ADDR or CAIRN_SOCKET names an agent"
            );
            return Err(
                Failure::usage(message).hint("unset one of them, or choose with --in or --addr")
            );
        }
        (_, Some(_)) => return Ok(None),
        (_, None) => {}
    }
    let contexts = Contexts::read()?;
    let Some(name) = name.or(contexts.current.as_ref()) else { return Ok(None) };
    let context = contexts.find(name)?;
    let addresses = (agent != Some(CommandLine)).then_some(&context.addresses);
    output::note(&match addresses {
        Some(addresses) => format!("context {name}: {}", addresses.summary()),
        None => format!("context {name}, with the address of the command line"),
    });
    let values = [
        ("addr", addresses.map(ToString::to_string)),
        ("keys", context.keys.clone()),
        ("channel", context.channel.clone()),
    ];
    Ok(Some(with_defaults(command, &path, &values, is_flag)))
}

/// Counts only arguments that also have a variable. The `--channel` of `cairn events`, which narrows an event
/// that is otherwise for the whole fleet, has none.
fn has_argument(command: &Command, id: &str) -> bool {
    command.get_arguments().any(|arg| arg.get_id().as_str() == id && arg.get_env().is_some())
}

fn with_defaults(
    mut command: Command,
    path: &[&str],
    values: &[(&str, Option<String>)],
    overrides_variables: bool,
) -> Command {
    if let [name, rest @ ..] = path {
        return command.mut_subcommand(*name, |nested| {
            with_defaults(nested, rest, values, overrides_variables)
        });
    }
    for (id, value) in values {
        let Some(value) = value.clone().filter(|_| has_argument(&command, id)) else { continue };
        command = command.mut_arg(*id, |arg| {
            let arg = if overrides_variables { arg.env(None) } else { arg };
            arg.default_values([value])
        });
    }
    command
}

#[cfg(test)]
mod tests {
    use clap::Arg;

    use super::*;

    #[test]
    fn flag_without_a_variable_gets_no_default() {
        let command = Command::new("publish").arg(Arg::new("channel").long("channel"));
        let values = [("channel", Some("hunt/prod".to_owned()))];
        let matches = with_defaults(command, &[], &values, false).get_matches_from(["publish"]);
        assert!(!matches.contains_id("channel"));
    }
}

//! The flags of a command line, for a refusal that repeats the command.

use std::marker::PhantomData;

use clap::parser::ValueSource;
use clap::{ArgMatches, Command};

/// The flags of the subcommand `A` that were typed, without secrets and without those from the environment.
///
/// Flatten it as the first field of `A`, because the other fields consume their arguments.
#[derive(Debug)]
pub(super) struct Typed<A> {
    flags: Vec<(String, Option<String>)>,
    subcommand: PhantomData<fn() -> A>,
}

impl<A> Typed<A> {
    /// Returns whether the flag with this long name was typed.
    pub(super) fn has(&self, name: &str) -> bool {
        self.flags.iter().any(|(typed, _)| typed == name)
    }

    /// Returns the arguments for all flags but those with these long names.
    pub(super) fn without(&self, names: &[&str]) -> Vec<String> {
        let kept = self.flags.iter().filter(|(name, _)| !names.contains(&name.as_str()));
        kept.flat_map(|(name, value)| match value {
            // As an argument of its own, it would parse as a flag.
            Some(value) if value.starts_with('-') => vec![format!("--{name}={value}")],
            _ => [format!("--{name}")].into_iter().chain(value.clone()).collect(),
        })
        .collect()
    }
}

impl<A: clap::Args> clap::FromArgMatches for Typed<A> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let command = A::augment_args(Command::new("typed"));
        let public = command.get_arguments().filter(|arg| !arg.is_hide_env_values_set());
        let flags = public.filter_map(|arg| {
            let (id, name) = (arg.get_id().as_str(), arg.get_long()?);
            (matches.value_source(id)? == ValueSource::CommandLine).then_some(())?;
            let values = matches.get_raw(id)?.map(|value| value.to_string_lossy());
            let value = arg.get_action().takes_values().then(|| Vec::from_iter(values).join(","));
            Some((name.to_owned(), value))
        });
        Ok(Typed { flags: flags.collect(), subcommand: PhantomData })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|typed| *self = typed)
    }
}

impl<A: clap::Args> clap::Args for Typed<A> {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::operating::step_args::StepArgs;

    #[derive(Debug, Parser)]
    struct Example {
        #[command(flatten)]
        typed: Typed<Example>,
        version: String,
        #[arg(long)]
        reason: String,
        #[command(flatten)]
        steps: StepArgs,
        #[command(flatten)]
        node: cairn_cli::flags::NodeArgs,
    }

    #[test]
    fn typed_flags_are_repeated_without_secrets_and_defaults() {
        let line = "cairn 1.0.0 --reason=-x --steps 1%,label=a --bake 1m --manual --gate a --gate b --token secret";
        let Example { typed, .. } = Example::parse_from(line.split(' '));
        assert_eq!(
            typed.without(&["bake"]).join(" "),
            "--reason=-x --steps 1%,label=a --manual --gate a,b"
        );
        assert!(typed.has("bake") && !typed.has("timeout"));
    }
}

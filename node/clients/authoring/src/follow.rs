//! The loop of `--watch`: checks a rule set now and after every edit.

use std::path::Path;
use std::time::Instant;

use cairn_cli::output;
use cairn_cli::signal::Stop;
use cairn_ruleset::lang::Options;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

use super::compile::{self, Compilation};
use super::local;
use super::watch::{Edit, Read, Watch};

/// Calls `each` with the result and start time of every check, until a signal arrives or stdout is closed.
///
/// # Errors
/// If the folder cannot be watched, or `each` fails. `each` should print, not return, errors that an edit can
/// fix.
pub(super) fn follow(
    rules: &Path,
    read: Read,
    options: Options,
    mut each: impl FnMut(Result<Compilation, Failure>, Instant) -> Result<(), Failure>,
) -> Result<Exit, Failure> {
    cairn_cli::executor::runtime()?.block_on(async {
        let mut stop = Stop::install()?;
        // Watching begins before the first read, so no edit falls between the two.
        let mut watch = Watch::start(rules, read)?;
        let mut next = read(rules).inspect(|sources| watch.set_baseline(sources));
        loop {
            let began = Instant::now();
            let compiled = next.map(|sources| compile::check_at(rules, sources, options));
            if let Ok(compiled) = &compiled {
                watch.follow_inputs(&compiled.inputs);
                local::warn_ignored(&watch.newly_ignored(&compiled.sources).unwrap_or_default());
            }
            each(compiled.map_err(|error| local::unreadable(rules, &error)), began)?;
            if !output::is_open() {
                return Ok(Exit::Ok);
            }
            next = loop {
                tokio::select! {
                    edit = watch.next() => match edit? {
                        Edit::Sources(sources, _) => break Ok(sources),
                        Edit::Unreadable(error) => break Err(error),
                        Edit::Ignored(found) => local::warn_ignored(&found),
                    },
                    () = stop.requested() => return Ok(Exit::Ok),
                }
            };
        }
    })
}

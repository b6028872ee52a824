//! The loop of `--watch`: checks a rule set now and after every edit.

use std::path::Path;
use std::time::Instant;

use cairn_ruleset::lang::Options;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

use super::compile::{self, Judged};
use super::local;
use super::watch::{Edit, Read, Watch};
use crate::output;
use crate::signal::Stop;

/// Passes `each` the result and the start time of every check, until a signal arrives or stdout is closed.
///
/// # Errors
/// If the folder cannot be watched, or `each` fails. It should print the errors that an edit can fix.
pub(super) fn follow(
    rules: &Path,
    read: Read,
    options: Options,
    mut each: impl FnMut(Result<Judged, Failure>, Instant) -> Result<(), Failure>,
) -> Result<Exit, Failure> {
    crate::executor::runtime()?.block_on(async {
        let mut stop = Stop::install()?;
        // Watching begins before the first read, so no edit falls between the two.
        let mut watch = Watch::start(rules, read)?;
        let mut next = read(rules).inspect(|sources| watch.seen(sources));
        loop {
            let began = Instant::now();
            let judged = next.map(|sources| compile::judge_at(rules, sources, options));
            if let Ok(judged) = &judged {
                watch.follow_inputs(&judged.inputs);
                local::overlooked(&watch.overlooked(&judged.sources).unwrap_or_default());
            }
            each(judged.map_err(|error| local::unreadable(rules, &error)), began)?;
            if !output::is_read() {
                return Ok(Exit::Ok);
            }
            next = loop {
                tokio::select! {
                    edit = watch.next() => match edit? {
                        Edit::Sources(sources, _) => break Ok(sources),
                        Edit::Unreadable(error) => break Err(error),
                        Edit::Overlooked(found) => local::overlooked(&found),
                    },
                    () = stop.requested() => return Ok(Exit::Ok),
                }
            };
        }
    })
}

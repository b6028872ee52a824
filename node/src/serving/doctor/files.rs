//! Checks of the directory for plain files. They run no command.

use std::io::ErrorKind;
use std::path::Path;

use cairn_agent::agent::FilesConfig;
use cairn_types::duration;

use super::Check;

const CHECK: &str = "files";

pub(super) fn run(config: &FilesConfig, channels: &[String]) -> Vec<Check> {
    let channels = channels.iter().filter(|channel| !channel.is_empty());
    let mut checks: Vec<Check> =
        channels.map(|channel| check_link(&config.dir.join(channel).join("current"))).collect();
    let timeout = duration::format_exact(config.timeout);
    for (flag, line) in [("--check-files", &config.check), ("--on-activate", &config.on_activate)] {
        checks.push(match line {
            Some(line) => Check::ok(CHECK, format!("{flag} runs `{line}` for up to {timeout}")),
            None => Check::skipped(CHECK, format!("{flag} is not set")),
        });
    }
    checks
}

fn check_link(link: &Path) -> Check {
    let path = link.display();
    match link.read_link().and_then(|target| Ok((target, link.try_exists()?))) {
        Ok((target, true)) => Check::ok(CHECK, format!("{path} -> {}", target.display())),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            Check::skipped(CHECK, format!("{path} does not exist: no files have been live yet"))
        }
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Check::finding(
            CHECK,
            format!("{path} cannot be read: {error}"),
            "let the program's user enter every directory above it",
        ),
        _ => Check::finding(
            CHECK,
            format!("{path} is not a link to a directory"),
            "restart the agent, which repairs it",
        ),
    }
}

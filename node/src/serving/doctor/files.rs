//! Checks of the directories for plain files. They run no command.

use std::io::ErrorKind;
use std::path::Path;

use cairn_servers::{Instance, Layout, Server};
use cairn_types::duration;
use rustix::fs::Access;

use super::Check;

const CHECK: &str = "files";

pub(super) fn run(servers: &[Server]) -> Vec<Check> {
    let (mut checks, mut common_hooks) = (Vec::new(), None);
    for server in servers {
        match &server.layout {
            Layout::None => {}
            Layout::Current { root } => {
                checks.push(check_link(&root.join(&server.channel).join("current")));
                common_hooks = Some(&server.hooks);
            }
            Layout::Instance(instance) => checks.push(check_instance(instance, &server.channel)),
        }
    }
    let Some(hooks) = common_hooks else { return checks };
    let timeout = duration::format_exact(hooks.timeout);
    for (flag, line) in [("--check-files", &hooks.check), ("--on-activate", &hooks.reload)] {
        checks.push(match line {
            Some(line) => Check::ok(CHECK, format!("{flag} runs `{line}` for up to {timeout}")),
            None => Check::skipped(CHECK, format!("{flag} is not set")),
        });
    }
    checks
}

fn check_instance(Instance { name, directory, .. }: &Instance, channel: &str) -> Check {
    let path = directory.display();
    match rustix::fs::access(directory, Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK) {
        Ok(()) => Check::ok(CHECK, format!("{name}: {path} is writable, for {channel}")),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            Check::skipped(CHECK, format!("{name}: {path} does not exist yet"))
        }
        Err(error) => Check::finding(
            CHECK,
            format!("{name}: {path} cannot be written: {error}"),
            "run this as root, or with the agent's user and groups, which need write access",
        ),
    }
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

//! The files that `sudo cairn config` can read, but the agent's user cannot.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use cairn_types::failure::Failure;
use serde_json::Value;

use crate::serving::agent::Args;
use crate::serving::settings::Settings;

/// The endings of the settings that name a file.
const FILE_SUFFIXES: [&str; 4] = ["_file", "_key", "_cert", "_ca"];

/// Fails if a file that the agent needs is private to another user. The agent's user is the one that first
/// ran it, or before that, the owner of its state directory or of `root.pub`.
pub(super) fn check(args: &Args, settings: &Settings) -> Result<(), Failure> {
    let (Some(state), Some(trust)) = (&args.state, &args.trust) else { return Ok(()) };
    let owner = |path: PathBuf| Some((path.metadata().ok()?.uid(), path));
    let found =
        [state.join("lock"), state.clone(), trust.join("root.pub")].into_iter().find_map(owner);
    let is_root = rustix::process::geteuid().is_root();
    let Some((user, owned)) = found.filter(|(user, _)| is_root && *user != 0) else {
        return Ok(());
    };
    let is_unreadable = |path: &PathBuf| {
        path.metadata().is_ok_and(|file| file.uid() != user && file.mode() & 0o044 == 0)
    };
    let Some(path) = files(args, settings, trust).into_iter().find(is_unreadable) else {
        return Ok(());
    };
    let (path, owned) = (path.display(), owned.display());
    Err(Failure::usage(format!("user {user}, who owns {owned}, cannot read {path}"))
        .hint(format!("chown {user} {path}")))
}

fn files(args: &Args, settings: &Settings, trust: &Path) -> Vec<PathBuf> {
    let is_input =
        |key: &str| key != "ready_file" && FILE_SUFFIXES.iter().any(|end| key.ends_with(end));
    let mut files = vec![trust.join("root.pub"), trust.join("keys.list")];
    files.extend(settings.explicit("cluster_key").is_none().then(|| trust.join("cluster.key")));
    files.extend(settings.file.clone());
    for setting in settings.settings.iter().filter(|one| is_input(&one.key)) {
        files.extend(setting.values.iter().map(PathBuf::from));
    }
    for json in args.webhooks.iter().chain(&args.gates) {
        let tables: serde_json::Map<String, Value> = serde_json::from_str(json).unwrap_or_default();
        let entries = tables.values().filter_map(Value::as_object).flatten();
        let paths = entries.filter(|(key, _)| is_input(key)).filter_map(|(_, path)| path.as_str());
        files.extend(paths.map(PathBuf::from));
    }
    files
}

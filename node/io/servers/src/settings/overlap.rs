//! Keeps each instance's directory apart from all other configured paths.
//!
//! A version can write any file in that directory. It must not reach another server's files, the agent's keys,
//! or a file that defines commands or grants secrets.

use std::path::{Component, Path, PathBuf};

use cairn_types::failure::Failure;

use crate::config::{Layout, Server};

pub(super) fn check(servers: &[Server], reserved: &[(&str, Option<&Path>)]) -> Result<(), Failure> {
    let mut taken: Vec<(String, PathBuf)> = Vec::new();
    let mut reserve = |owner: &str, path: &Path| {
        taken.push((owner.to_owned(), resolve(path)));
        // If the path is a link, a version could also replace the link itself.
        if let Some((parent, name)) = path.parent().zip(path.file_name()) {
            taken.push((owner.to_owned(), resolve(parent).join(name)));
        }
    };
    let secrets = servers.iter().map(|server| ("the secrets file", server.secrets.as_deref()));
    for (owner, path) in reserved.iter().copied().chain(secrets) {
        if let Some(path) = path {
            reserve(owner, path);
        }
    }
    for server in servers {
        if let Layout::Current { root } = &server.layout {
            reserve("--files", &root.join(&server.channel));
        }
    }
    for instance in servers.iter().filter_map(Server::instance) {
        let (name, own) = (format!("instance `{}`", instance.name), resolve(&instance.directory));
        let found = taken.iter().find(|(_, path)| path.starts_with(&own) || own.starts_with(path));
        if let Some((owner, path)) = found {
            let (own, path) = (own.display(), path.display());
            let message = format!("the directory of {name} ({own}) overlaps {owner} ({path})");
            return Err(Failure::usage(message).hint(
                "move one of them: a version can write anywhere in an instance's directory",
            ));
        }
        taken.push((name, own));
    }
    Ok(())
}

/// Resolves links and `..` in a path that may not exist yet.
fn resolve(path: &Path) -> PathBuf {
    let mut resolved = std::env::current_dir().unwrap_or_default();
    for component in path.components() {
        if component == Component::ParentDir {
            resolved.pop();
        } else {
            resolved.push(component);
            resolved = resolved.canonicalize().unwrap_or(resolved);
        }
    }
    resolved
}

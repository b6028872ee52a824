//! The content of `live/api`, through which SDKs find the API. The format is in `sdk/src/events/address.rs`.

use std::path::Path;

/// The relative path comes first, because a container may mount the shared directory elsewhere. TCP
/// comes last, because in another network namespace that address is not this agent's.
pub(super) fn listeners(dir: &Path, url: &str, socket: Option<&Path>) -> String {
    let relative = socket.and_then(|socket| match socket.strip_prefix(dir) {
        Ok(inside) => Some(inside.to_owned()),
        Err(_) => Some(Path::new("..").join(socket.strip_prefix(dir.parent()?).ok()?)),
    });
    let paths = [relative.as_deref(), socket].into_iter().flatten().filter_map(Path::to_str);
    let sockets = paths.filter(|path| !path.contains('\n')).map(|path| format!("unix:{path}\n"));
    sockets.chain([format!("{url}\n")]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nearby_socket_is_also_listed_by_relative_path() {
        for (socket, expected) in [
            (None, ""),
            (Some("/run/cairn/a"), "unix:../a\nunix:/run/cairn/a\n"),
            (Some("/run/cairn/games/a"), "unix:a\nunix:/run/cairn/games/a\n"),
            (Some("/var/a"), "unix:/var/a\n"),
        ] {
            let text = listeners("/run/cairn/games".as_ref(), "URL", socket.map(Path::new));
            assert_eq!(text, format!("{expected}URL\n"));
        }
    }
}

//! Renders a version's templates with this host's values.

use std::collections::BTreeSet;

use cairn_runtime::stage::Staged;
use cairn_template::{Name, Template, Value};
use cairn_types::text::name_list;
use serde::{Deserialize, Serialize};

use crate::config::{Identity, Server};
use crate::secrets::Secrets;

/// Maximum size of one server's rendered files, equal to that of a version.
const TOTAL_BYTES_MAX: usize = 64 << 20;

/// A rendered template. It has no `Debug`, so that it cannot be logged.
#[derive(PartialEq, Serialize, Deserialize)]
pub(crate) struct Rendered {
    /// The path in the version.
    pub(crate) path: String,
    pub(crate) bytes: Vec<u8>,
    pub(crate) has_secret: bool,
}

/// Renders the templates that `server` installs, and describes any exposure of their secrets to other channels. It
/// blocks, and its errors quote no value.
pub(crate) fn render(
    staged: &Staged,
    server: &Server,
    node: &Identity,
) -> Result<(Vec<Rendered>, Option<String>), String> {
    let param = |name: &str| staged.param(name).map(Value::from);
    let mut renderer =
        Renderer { server, node, param: &param, secrets: None, unscoped: BTreeSet::new() };
    let (mut all, mut size) = (Vec::new(), 0);
    let files = staged.content().files();
    for file in files.filter(|file| file.is_template && server.target(file.path).is_some()) {
        let rendered = renderer.file(file.path, file.bytes)?;
        size += rendered.bytes.len();
        if size > TOTAL_BYTES_MAX {
            return Err(format!(
                "the templates yield at least {size} bytes, limit {TOTAL_BYTES_MAX}"
            ));
        }
        all.push(rendered);
    }
    Ok((all, renderer.exposure()))
}

/// Returns the secrets that the server's templates use, and that its secrets file does not supply.
pub(crate) fn missing_secrets(staged: &Staged, server: &Server) -> Vec<String> {
    let secrets = server.secrets.as_deref().and_then(|file| Secrets::read(file).ok());
    let mut missing = BTreeSet::new();
    let files = staged.content().files();
    for file in files.filter(|file| file.is_template && server.target(file.path).is_some()) {
        let Ok(template) = Template::parse(file.path, file.bytes) else { continue };
        for placeholder in &template.skeleton().placeholders {
            if let Name::Secret(name) = placeholder.name
                && secrets
                    .as_ref()
                    .is_none_or(|all| all.value(name, &server.channel, file.path).is_err())
            {
                missing.insert(format!("secret.{name}"));
            }
        }
    }
    missing.into_iter().collect()
}

struct Renderer<'a> {
    server: &'a Server,
    node: &'a Identity,
    param: &'a dyn Fn(&str) -> Option<Value>,
    /// Read on first use, so that a broken secrets file does not block a version without secrets.
    secrets: Option<Result<Secrets, String>>,
    /// The secrets without `channels` that have been used.
    unscoped: BTreeSet<String>,
}

impl Renderer<'_> {
    fn exposure(&self) -> Option<String> {
        let Server { mixed_channels, secrets, .. } = self.server;
        let file =
            secrets.as_ref().filter(|_| !mixed_channels.is_empty() && !self.unscoped.is_empty())?;
        Some(format!(
            "each of {} can use {}; in {}, add `channels = [\"RULESET/CHANNEL\"]` with those that may",
            name_list(mixed_channels),
            name_list(&Vec::from_iter(&self.unscoped)),
            file.display()
        ))
    }

    fn file(&mut self, path: &str, bytes: &[u8]) -> Result<Rendered, String> {
        let mut has_secret = false;
        let text = Template::parse(path, bytes).and_then(|template| {
            template.render(|name| {
                has_secret |= matches!(name, Name::Secret(_));
                self.value(name, path)
            })
        });
        let bytes = text.map_err(|problem| problem.to_string())?.into_bytes();
        Ok(Rendered { path: path.to_owned(), bytes, has_secret })
    }

    fn value(&mut self, name: Name<'_>, path: &str) -> Result<Value, String> {
        let (server, node) = (self.server, self.node);
        let text: &str = match name {
            Name::NodeName => &node.name,
            Name::NodeId => &node.id,
            Name::NodeZone => node.zone.as_deref().ok_or("the agent has no --zone")?,
            Name::NodeShard => node.shard.as_deref().ok_or("the agent has no --shard")?,
            Name::InstanceName => &server.instance().ok_or("it needs --instances")?.name,
            Name::Var(name) => {
                let missing = "set it in the instance's `variables`, in the --instances file";
                return Ok(server.variables.get(name).ok_or(missing)?.clone());
            }
            Name::Param(name) => return Ok((self.param)(name).ok_or("there is no such parameter")?),
            Name::Secret(name) => {
                let file = server.secrets.as_deref().ok_or("the agent has no --secrets file")?;
                let secrets = self.secrets.get_or_insert_with(|| Secrets::read(file));
                let secrets = secrets.as_ref().map_err(String::clone)?;
                self.unscoped
                    .extend(secrets.lacks_channels(name).then(|| format!("secret.{name}")));
                secrets.value(name, &server.channel, path)?
            }
        };
        Ok(Value::Text(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    const SECRETS: &str = "[rcon]\nvalue = 'hunter2'\nfiles = ['c/a.cfg']\nchannels = ['a/prod']";

    fn run(source: &str, secrets: &str, mode: u32) -> Result<(String, bool), String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, secrets).unwrap();
        fs::set_permissions(&file, Permissions::from_mode(mode)).unwrap();
        let server = &Server {
            channel: "a/prod".to_owned(),
            secrets: Some(file.path().to_owned()),
            variables: [("port".to_owned(), Value::Number("80".to_owned()))].into(),
            ..Server::default()
        };
        let node = &Identity { name: "n1".into(), zone: Some("eu".into()), ..Identity::default() };
        let param = |name: &str| (name == "pvp").then_some(Value::Bool(true));
        let mut renderer =
            Renderer { server, node, param: &param, secrets: None, unscoped: BTreeSet::new() };
        let rendered = renderer.file("c/a.cfg", source.as_bytes())?;
        Ok((String::from_utf8(rendered.bytes).unwrap(), rendered.has_secret))
    }

    #[test]
    fn values_come_from_the_host_and_missing_ones_are_named() {
        let source = "${node.name} ${node.zone} ${var.port} ${param.pvp}";
        assert_eq!(run(source, "broken", 0o644), Ok(("n1 eu 80 true".to_owned(), false)));
        assert_eq!(run("${secret.rcon}", SECRETS, 0o640), Ok(("hunter2".to_owned(), true)));
        for source in ["${node.shard}", "${instance.name}", "${var.x}", "${param.x}", "${secret.x}"]
        {
            let error = run(source, SECRETS, 0o600).unwrap_err();
            assert!(error.starts_with(&format!("c/a.cfg:1:1: `{source}` has no value")), "{error}");
        }
    }

    #[test]
    fn unusable_secrets_are_named_but_not_quoted() {
        for (from, to, expected) in [
            ("hunter2", " ", "is empty"),
            ("hunter2", "hunter2;", "is refused"),
            ("c/a.cfg", "a.cfg", "`files` do not list \"c/a.cfg\""),
            ("a/prod", "a/test", "`channels` do not list \"a/prod\""),
            ("'hunter2'", "hunter2", ":2: invalid TOML"),
            ("channels", "hunter2", ":1: invalid secret"),
            ("['a/prod']", "'a/test'", ":1: invalid secret"),
            ("files", "# files", ":1: invalid secret"),
        ] {
            let error = run("${secret.rcon}", &SECRETS.replace(from, to), 0o600).unwrap_err();
            assert!(error.contains(expected) && error.contains("secret.rcon"), "{error}");
            assert!(!error.contains("hunter2"), "{error}");
        }
        assert!(run("${secret.rcon}", SECRETS, 0o644).unwrap_err().contains("mode 0644"));
    }
}

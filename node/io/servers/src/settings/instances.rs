//! The instances file: one `[instance.NAME]` table for each server.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use cairn_template::{Patterns, Value};
use cairn_types::failure::Failure;
use toml::de::{DeTable, DeValue};

use super::table::{Entry, Source, Table};
use super::{health, values};
use crate::config::{Hooks, Instance, Layout, Server};
use crate::secrets;

const FILE_BYTES_MAX: u64 = 1 << 20;
const INSTANCES_MAX: usize = 256;
/// Variables are passed to commands in the environment, whose size is limited.
const VARIABLE_BYTES_MAX: usize = 32 << 10;
const HEADER: &str = "one [instance.NAME] table for each server";
const KEYS: [&str; 17] = [
    "channel",
    "directory",
    "block",
    "mode",
    "check",
    "stop",
    "reload",
    "variables",
    "secrets",
    "rewritten",
    "busy_exit_code",
    "command_timeout",
    "health_url",
    "health_command",
    "health_interval",
    "health_grace",
    "health_failures",
];

/// Reads the file. `common` supplies the default secrets file and timeout, and `health` the probes' timing.
pub(super) fn read(
    path: &Path,
    common: &Server,
    health: &health::Args,
) -> Result<Vec<Server>, Failure> {
    let failed = |reason: String| {
        Failure::usage(format!("{}: {reason}", path.display()))
            .hint(format!("--instances (CAIRN_INSTANCES) names a UTF-8 file with {HEADER}"))
    };
    let mut text = String::new();
    let mut base = File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_string(&mut text))
        .and_then(|_| std::path::absolute(path))
        .map_err(|error| failed(format!("cannot be read: {error}")))?;
    base.pop();
    if text.len() as u64 > FILE_BYTES_MAX {
        return Err(failed(format!("larger than {FILE_BYTES_MAX} bytes")));
    }
    let source = Source { path, text: cairn_types::text::without_bom(&text) };
    let document = DeTable::parse(source.text)
        .map_err(|error| source.error(error.span().unwrap_or_default().start, error.message()))?;
    let top = source.table(document.get_ref());
    top.check_keys(&["instance"]).map_err(|failure| failure.hint(format!("write {HEADER}")))?;
    let entries = top.entries("instance", HEADER)?;
    if let Some(entry) = entries.get(INSTANCES_MAX) {
        let reason = format!("there are {} instances, limit {INSTANCES_MAX}", entries.len());
        return Err(entry.error(reason).hint("divide them among several agents"));
    }
    entries.iter().map(|entry| server(entry, &base, common, health)).collect()
}

fn server(
    entry: &Entry<'_>,
    base: &Path,
    common: &Server,
    health: &health::Args,
) -> Result<Server, Failure> {
    let (name, table) = (name(entry, "_-")?, entry.table(HEADER)?);
    table.check_keys(&KEYS)?;
    let missing = |key: &str, example: &str| {
        let failure = entry.error(format!("instance `{}` has no `{key}`", entry.key));
        failure.hint(format!("add {key} = \"{example}\""))
    };
    let channel =
        table.parse("channel", channel)?.ok_or_else(|| missing("channel", "RULESET/NAME"))?;
    let directory = table.parse("directory", |text| directory(base, text))?;
    let instance = Instance {
        name,
        directory: directory.ok_or_else(|| missing("directory", "/srv/game"))?,
        block: table.parse("block", block)?,
        mode: table.parse("mode", values::mode)?,
    };
    let secrets = table.parse("secrets", |text| {
        let path = base.join(text);
        secrets::validate(&path).map(|()| path)
    })?;
    let rewritten = match table.get("rewritten") {
        Some(entry) => Patterns::new(&entry.strings()?).map_err(|reason| entry.error(reason))?,
        None => Patterns::default(),
    };
    let variables = table.entries("variables", "a table: { port = 3979 }")?;
    Ok(Server {
        channel,
        layout: Layout::Instance(instance),
        hooks: hooks(&table, &common.hooks)?,
        probe: health.instance_config(&table)?,
        rewritten,
        secrets: secrets.or_else(|| common.secrets.clone()),
        mixed_channels: Vec::new(),
        variables: variables.iter().map(variable).collect::<Result<_, _>>()?,
    })
}

fn hooks(table: &Table<'_>, common: &Hooks) -> Result<Hooks, Failure> {
    let hooks = Hooks {
        check: table.parse("check", values::command)?.flatten(),
        stop: table.parse("stop", values::command)?.flatten(),
        reload: table.parse("reload", values::command)?.flatten(),
        busy_exit_code: table.parse("busy_exit_code", values::exit_code)?,
        timeout: table.parse("command_timeout", values::timeout)?.unwrap_or(common.timeout),
    };
    // A server that saves its old settings as it exits would restart with them, and nothing would show it.
    if let (Some(entry), Some(_), None) = (table.get("rewritten"), &hooks.reload, &hooks.stop) {
        return Err(entry.error("`rewritten` and `reload` require `stop`".to_owned()).hint(
            "set `stop` to the command that stops the server, or to \"true\" if it rewrites nothing during a reload",
        ));
    }
    let stop = table.get("stop").filter(|_| hooks.stop.is_some());
    match stop.or(table.get("busy_exit_code")) {
        Some(entry) if hooks.reload.is_none() => Err(entry
            .error(format!("`{}` requires `reload`", entry.key))
            .hint("set `reload` to the command that reloads or starts the server")),
        _ => Ok(hooks),
    }
}

fn name(entry: &Entry<'_>, punctuation: &str) -> Result<String, Failure> {
    let failed =
        |hint: String| entry.error(format!("{:?} is not a valid name", entry.key)).hint(hint);
    values::name(entry.key, punctuation).map(|()| entry.key.to_owned()).map_err(failed)
}

/// Checks only the shape. The agent checks the names, together with those of its other channels.
fn channel(text: &str) -> Result<String, &'static str> {
    let is_valid = text.split('/').map(str::is_empty).eq([false, false]);
    is_valid.then(|| text.to_owned()).ok_or("expected RULESET/NAME")
}

fn directory(base: &Path, text: &str) -> Result<PathBuf, &'static str> {
    match base.join(text) {
        _ if text.is_empty() || text.starts_with('~') => Err("expected a path such as /srv/game"),
        path if path.exists() && !path.is_dir() => Err("it is not a directory"),
        path => Ok(path),
    }
}

fn block(text: &str) -> Result<String, &'static str> {
    let is_valid = !matches!(text, "" | "." | "..") && !text.contains('/');
    is_valid.then(|| text.to_owned()).ok_or("expected the name of a `files` block, not a path")
}

fn variable(entry: &Entry<'_>) -> Result<(String, Value), Failure> {
    let name = name(entry, "_")?;
    // Numbers get a spelling that is valid in every template format.
    let value = match entry.value {
        DeValue::String(text) if text.len() > VARIABLE_BYTES_MAX => {
            let reason = format!("`{name}` is {} bytes, limit {VARIABLE_BYTES_MAX}", text.len());
            return Err(entry.error(reason).hint("put long text in a file of the rule set"));
        }
        DeValue::String(_) => Some(Value::Text(entry.text()?)),
        DeValue::Boolean(value) => Some(Value::Bool(*value)),
        DeValue::Integer(number) => i128::from_str_radix(number.as_str(), number.radix())
            .ok()
            .map(|number| Value::Number(number.to_string())),
        DeValue::Float(number) if number.as_str().parse().is_ok_and(f64::is_finite) => {
            Some(Value::Number(number.as_str().trim_start_matches('+').to_owned()))
        }
        _ => None,
    };
    Ok((name, value.ok_or_else(|| entry.type_error("a string, a finite number, true or false"))?))
}

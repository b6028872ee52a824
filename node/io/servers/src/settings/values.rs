//! Parsers of single values. An error is the reason, without the setting's name.

use std::path::Path;
use std::time::Duration;

use cairn_types::duration;

/// Equals the default progress deadline of a rollout step.
const TIMEOUT_MAX: Duration = Duration::from_secs(600);
const NAME_BYTES_MAX: usize = 64;

pub(super) fn non_empty(text: &str) -> Option<String> {
    (!text.trim().is_empty()).then(|| text.to_owned())
}

pub(super) fn command(line: &str) -> Result<Option<String>, String> {
    crate::command::validate(line)?;
    // A multi-line string keeps the file's line endings, and a shell takes `\r` for part of a word.
    Ok(non_empty(&line.replace("\r\n", "\n")))
}

pub(super) fn timeout(text: &str) -> Result<Duration, String> {
    match duration::parse(text)? {
        Duration::ZERO => Err(format!("`{text}` is too short: every command would fail")),
        timeout if timeout > TIMEOUT_MAX => {
            Err(format!("`{text}` is too long: the maximum is 10m"))
        }
        timeout => Ok(timeout),
    }
}

/// The shell uses higher codes for a command that is missing or was killed.
pub(super) fn exit_code(text: &str) -> Result<u8, String> {
    let code = text.parse().ok().filter(|code| (1..=125).contains(code));
    code.ok_or_else(|| "it must be between 1 and 125".to_owned())
}

pub(super) fn mode(text: &str) -> Result<u32, &'static str> {
    match u32::from_str_radix(text.strip_prefix("0o").unwrap_or(text), 8) {
        Ok(mode @ 0o400..=0o777) => Ok(mode),
        _ => Err("it must be an octal mode from \"0400\" to \"0777\", such as \"0664\""),
    }
}

pub(super) fn directory(path: &Path) -> Result<(), &'static str> {
    if path.exists() && !path.is_dir() {
        return Err("it is not a directory");
    }
    if path.join("lock").is_file() {
        return Err("it is an agent's state directory, which is private");
    }
    Ok(())
}

/// Checks a name that becomes part of a path or of an environment variable's name.
pub(super) fn name(text: &str, punctuation: &str) -> Result<(), String> {
    let is_valid = (1..=NAME_BYTES_MAX).contains(&text.len())
        && !text.starts_with('-')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c));
    is_valid.then_some(()).ok_or_else(|| {
        format!(
            "use 1 to {NAME_BYTES_MAX} ASCII letters, digits and `{punctuation}`, as in lobby_1"
        )
    })
}

/// Splits lists at their commas, except for those in alternatives such as `*.{yml,yaml}`.
pub(super) fn split_patterns(lists: &[String]) -> Vec<String> {
    let patterns = lists.iter().flat_map(|list| {
        let mut depth = 0;
        list.split(move |c: char| {
            depth += i32::from(c == '{') - i32::from(c == '}');
            c == ',' && depth == 0
        })
    });
    patterns.map(str::trim).filter_map(non_empty).collect()
}

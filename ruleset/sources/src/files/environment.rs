//! Recognizes environment files, such as `.env`, that may hold secrets.

/// The parts of a name that mark a file as documentation, as in `.env.example`.
const EXAMPLES: [&str; 8] =
    ["example", "sample", "template", "tmpl", "tpl", "dist", "defaults", "schema"];
/// The endings of variables that hold a credential.
const CREDENTIALS: [&str; 8] =
    ["PASSWORD", "PASSWD", "PASSPHRASE", "PASS", "PW", "_PWD", "SECRET", "TOKEN"];
/// The endings of variables that hold a credential or a key of the keyboard.
const KEYS: [&str; 3] = ["_KEY", "APIKEY", "_KEY_BASE"];
/// Longer than the name of a key of the keyboard.
const KEY_BYTES_MIN: usize = 12;
const SWITCHES: [&str; 8] = ["true", "false", "yes", "no", "on", "off", "0", "1"];

/// Returns whether a file named `name` is an environment file that may hold secrets.
///
/// `.env` and `.env.NAME` are private by convention, so any value counts. Templates and names such as `server.env`
/// are often meant to be released, so only a credential does.
pub(super) fn has_secrets(name: &str, bytes: &[u8], is_template: bool) -> bool {
    let name = name.to_ascii_lowercase();
    let is_private = name
        .strip_prefix(".env")
        .is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '-', '_']));
    if !(is_private || name.ends_with(".env") || name.ends_with(".env.local") || name == ".envrc")
        || name.split(['.', '-', '_']).any(|part| EXAMPLES.contains(&part))
    {
        return false;
    }
    let text = String::from_utf8_lossy(bytes);
    let mut lines = text.trim_start_matches('\u{feff}').split(['\n', '\r']).map(str::trim);
    match is_private && !is_template {
        true => lines.any(has_value),
        // Game engines also use the extension for binary environment maps.
        false => !bytes.contains(&0) && lines.any(has_credential),
    }
}

/// A setting that is commented out counts too.
fn has_value(line: &str) -> bool {
    match assignment(line) {
        Some((_, value)) => !value.is_empty(),
        None => !line.is_empty() && !line.starts_with('#'),
    }
}

fn has_credential(line: &str) -> bool {
    assignment(line).is_some_and(|(variable, value)| {
        let variable = variable.to_ascii_uppercase();
        let in_url = || value.split_once("://")?.1.split_once('@')?.0.split_once(':');
        let ends = |endings: &[&str]| endings.iter().any(|end| variable.ends_with(end));
        let is_key = ends(&KEYS) && value.len() >= KEY_BYTES_MIN && !variable.contains("PUBLI");
        let is_switch = SWITCHES.iter().any(|one| one.eq_ignore_ascii_case(value));
        let credential = match is_key || ends(&CREDENTIALS) && !is_switch {
            true => value,
            false => in_url().map_or("", |(_, password)| password),
        };
        // A placeholder or a reference is filled in elsewhere.
        !credential.is_empty() && !credential.starts_with('$')
    })
}

fn assignment(line: &str) -> Option<(&str, &str)> {
    let (variable, value) = line.split_once('=')?;
    let value = value.split_once(" #").map_or(value, |(value, _comment)| value);
    let variable = variable.trim();
    variable
        .ends_with(char::is_alphanumeric)
        .then(|| (variable, value.trim().trim_matches(['"', '\''])))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn private_names_need_a_value_and_others_a_credential() {
        for (name, text, is_template, expected) in [
            (".env", "DB=x", false, true),
            (".env.production", "# DB=x", false, true),
            (".ENV-local", "x", false, true),
            (".env", "# Fill in:\n\nDB=\"\"\n", false, false),
            (".env.example", "DB_PASSWORD=change-me", false, false),
            (".environment", "DB_PASSWORD=x", false, false),
            (".env", "PORT=80\nDB_PASSWORD=\"${secret.db}\"", true, false),
            (".env", "PORT=${var.port}\nDB_PASSWORD=x", true, true),
            ("server.env", "PORT=80\nKEY_FILE=a\nDB=pg://me@db:5432", false, false),
            ("prod.env", "DB=pg://me:x@db", false, true),
            (".env", "\u{feff}# ==== Settings ====\nDB= # fill in", false, false),
            ("game.env", "BATTLE_PASS=true\nCHAT_KEY=T\nPUBLIC_KEY=0123456789ab", false, false),
            ("prod.env.local", "PORT=80\rSECRET_KEY_BASE=0123456789ab", false, true),
            ("sky.env", "\0\npw=x", false, false),
            (".envrc", "export api_token = x", false, true),
        ] {
            assert_eq!(has_secrets(name, text.as_bytes(), is_template), expected, "{name}: {text}");
        }
    }
}

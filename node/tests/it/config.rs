//! The settings of `cairn agent`: precedence, error messages, and that `cairn config` agrees with the agent.

use std::fs;
use std::process::{Command, Output};

use serde_json::Value;

fn cairn(args: &[&str], variables: &[(&str, &str)]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cairn"));
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("CAIRN_") {
            command.env_remove(name);
        }
    }
    command.args(args).envs(variables.iter().copied()).output().unwrap()
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr)
}

/// A file with settings, and a trust directory that they may name.
fn home(settings: &str) -> (tempfile::TempDir, String) {
    let home = tempfile::tempdir().unwrap();
    let keys = home.path().join("keys").display().to_string();
    assert_eq!(cairn(&["keys", "new", &keys], &[]).status.code(), Some(0));
    let file = home.path().join("cairn.toml");
    fs::write(&file, settings.replace("KEYS", &keys)).unwrap();
    let file = file.display().to_string();
    (home, file)
}

fn setting<'a>(document: &'a Value, key: &str) -> &'a Value {
    let settings = document["settings"].as_array().unwrap();
    settings.iter().find(|setting| setting["key"] == key).unwrap_or_else(|| panic!("{key}"))
}

const GOOD: &str = "state = \"/nowhere/state\"\ntrust = \"KEYS\"\n\n# Two games.\n\
                    channels = [\"hunt/prod\", \"dig/prod\"]\nembedded = true\n\
                    name = \"file\"\nzone = \"file\"\nshard = \"file\"\n";

#[test]
fn a_flag_wins_over_a_variable_over_the_file_over_the_default() {
    let (_home, file) = home(GOOD);
    let args = ["config", "-o", "json", "--shard", "flag"];
    let variables = [("CAIRN_CONFIG", file.as_str()), ("CAIRN_SHARD", "v"), ("CAIRN_ZONE", "v")];
    let output = cairn(&args, &variables);
    assert_eq!(output.status.code(), Some(0), "{}", text(&output));
    let document: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(document["file"], file);
    for (key, value, origin) in [
        ("shard", "flag", "flag"),
        ("zone", "v", "variable"),
        ("name", "file", "file"),
        ("etcd_prefix", "/cairn", "default"),
    ] {
        let found = setting(&document, key);
        assert_eq!(
            (&found["values"][0], &found["origin"]),
            (&value.into(), &origin.into()),
            "{key}"
        );
    }
    assert_eq!(setting(&document, "channels")["values"][1], "dig/prod");
    assert_eq!(setting(&document, "name")["line"], 7);

    let table = text(&cairn(&["config", "--config", &file], &[]));
    assert!(table.contains(&format!("{file}:5")), "{table}");
}

#[test]
fn of_two_that_exclude_each_other_the_nearer_one_counts() {
    let (home, file) = home(GOOD);
    let etcd = ["config", "--config", &file, "--etcd", "nonsense"];
    assert!(text(&cairn(&etcd, &[])).contains("http(s)://host:port"), "the flag is read");
    fs::write(&file, fs::read_to_string(&file).unwrap() + "etcd_endpoints = [\"http://e:1\"]\n")
        .unwrap();
    let both = cairn(&["config", "--config", &file], &[]);
    assert_eq!(both.status.code(), Some(2));
    assert!(text(&both).contains("embedded and etcd_endpoints are mutually exclusive"), "{both:?}");

    let word = home.path().join("password");
    fs::write(&word, "secret-of-the-file\n").unwrap();
    let args = ["config", "-o", "json", "--config", &file, "--etcd", "http://e:1"];
    let user = [("CAIRN_ETCD_USER", "u"), ("CAIRN_ETCD_PASSWORD", "secret-of-the-variable")];
    let masked = cairn(&args, &user);
    assert_eq!(masked.status.code(), Some(0), "{masked:?}");
    assert!(!text(&masked).contains("secret-of"), "{masked:?}");
    let word = word.display().to_string();
    let named = cairn(&[&args[..], &["--etcd-password-file", &word]].concat(), &user[..1]);
    assert_eq!(named.status.code(), Some(0), "{named:?}");
    let gone = cairn(&[&args[..], &["--etcd-password-file", "/nowhere"]].concat(), &user);
    assert!(text(&gone).contains("CAIRN_ETCD_PASSWORD_FILE: /nowhere"), "{gone:?}");
}

#[test]
fn a_mistake_names_its_line_the_same_way_to_the_agent() {
    let check = |settings: &str, line: usize, reason: &str, hint: &str| {
        let (_home, file) = home(settings);
        let found = cairn(&["config", "--config", &file], &[]);
        let said = text(&found);
        assert_eq!(found.status.code(), Some(2), "{said}");
        assert!(said.contains(&format!("{file}:{line}: ")), "{said}");
        assert!(said.contains(reason) && said.contains(hint), "{said}");
        let agent = cairn(&["agent", "--config", &file], &[]);
        assert_eq!((agent.status.code(), text(&agent)), (Some(2), said));
    };
    check("\nchanels = [\"a/b\"]", 2, "no setting `chanels`", "did you mean `channels`?");
    check("state = true", 1, "`state` is of type boolean", "a quoted string");
    check("etcd_password = \"hidden\"", 1, "`etcd_password` is a secret", "etcd_password_file");
    check("embedded = \"yes\"", 1, "`embedded` is of type string", "true or false");
    check("name = \"a\"\nname = \"b\"", 2, "duplicate key", "");
    check("name = \"a\"\nstate = /var", 2, "", "a setting is one line");
    check("zone = \"eu \"", 1, "`zone`: \"eu \"", "--zone");
    check("log = \"a=b=c\"", 1, "`log`: \"a=b=c\"", "--log");
    check("[etcd]\nuser = \"a\"", 1, "no setting `etcd`", "");
}

#[test]
fn a_certificate_and_its_key_count_together_wherever_they_stand() {
    let api = "api_cert = \"/c/api.crt\"\n";
    let tls = "tls_cert = \"/c/a.crt\"\ntls_key = \"/c/a.key\"\ntls_ca = \"/c/ca.crt\"\n";
    let (_home, whole) =
        home(&format!("{GOOD}{api}api_key = \"/c/api.key\"\n{tls}tls_names = [\"*.a.example\"]\n"));
    let output = cairn(&["config", "--config", &whole], &[]);
    assert_eq!(output.status.code(), Some(0), "{}", text(&output));

    for (settings, lacks) in
        [(api, "--api-key (CAIRN_API_KEY)"), (tls, "--tls-names (CAIRN_TLS_NAMES)")]
    {
        let (_home, half) = home(&format!("{GOOD}{settings}"));
        let output = cairn(&["config", "--config", &half], &[]);
        assert_eq!(output.status.code(), Some(2), "{}", text(&output));
        assert!(text(&output).contains(&format!("{lacks} is missing")), "{}", text(&output));
    }
    // One half from the file, the other from a variable.
    let (_home, half) = home(&format!("{GOOD}{api}"));
    let output = cairn(&["config", "--config", &half], &[("CAIRN_API_KEY", "/c/api.key")]);
    assert_eq!(output.status.code(), Some(0), "{}", text(&output));
}

#[test]
fn a_controllers_key_that_others_can_read_stops_no_agent() {
    use std::os::unix::fs::PermissionsExt as _;
    let (home, file) = home(GOOD);
    let key = home.path().join("keys/controller.key");
    fs::set_permissions(key, fs::Permissions::from_mode(0o644)).unwrap();
    let output = cairn(&["config", "--config", &file], &[]);
    assert_eq!(output.status.code(), Some(0), "{}", text(&output));
    assert!(text(&output).contains("this agent cannot sign epochs"), "{}", text(&output));
}

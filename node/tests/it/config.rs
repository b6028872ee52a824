//! The settings of `cairn agent`: precedence, error messages, and that `cairn config` agrees with the agent.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use serde_json::Value;

use crate::cairn;

/// Creates a settings file and a trust directory, whose path replaces `KEYS` in `settings`.
fn home(settings: &str) -> (tempfile::TempDir, String) {
    let home = tempfile::tempdir().unwrap();
    let keys = home.path().join("keys").display().to_string();
    cairn().ok(&["keys", "new", &keys]);
    let file = home.path().join("cairn.toml");
    fs::write(&file, settings.replace("KEYS", &keys)).unwrap();
    let file = file.display().to_string();
    (home, file)
}

fn setting<'a>(document: &'a Value, key: &str) -> &'a Value {
    let settings = document["settings"].as_array().unwrap();
    settings.iter().find(|setting| setting["key"] == key).unwrap_or_else(|| panic!("{key}"))
}

const GOOD: &str = "state = \"KEYS/state\"\ntrust = \"KEYS\"\n\n# Two games.\n\
                    channels = [\"hunt/prod\", \"dig/prod\"]\nembedded = true\n\
                    name = \"file\"\nzone = \"file\"\nshard = \"file\"\n\
                    api = \"127.0.0.1:0\"\ngossip = \"127.0.0.1:0\"\n";

#[test]
fn precedence_is_flag_then_variable_then_file_then_default() {
    let (_home, file) = home(GOOD);
    let args = ["config", "-o", "json", "--shard", "flag"];
    let cli = cairn().env("CAIRN_CONFIG", &file).env("CAIRN_SHARD", "v").env("CAIRN_ZONE", "v");
    let document = cli.run(&args).ok().json();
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

    let table = cairn().run(&["config", "--config", &file]).text();
    assert!(table.contains(&format!("{file}:5")), "{table}");
}

#[test]
fn precedence_resolves_mutually_exclusive_settings() {
    let (home, file) = home(GOOD);
    let etcd = ["config", "--config", &file, "--etcd", "nonsense"];
    assert!(cairn().run(&etcd).text().contains("http(s)://host:port"), "the flag is read");
    fs::write(&file, fs::read_to_string(&file).unwrap() + "etcd_endpoints = [\"http://e:1\"]\n")
        .unwrap();
    let both = cairn().run(&["config", "--config", &file]).exits(2);
    assert!(both.text().contains("embedded and etcd_endpoints are mutually exclusive"), "{both:?}");

    let password = home.path().join("password");
    fs::write(&password, "secret-of-the-file\n").unwrap();
    let args = ["config", "-o", "json", "--config", &file, "--etcd", "http://e:1"];
    let user = cairn().env("CAIRN_ETCD_USER", "u");
    let with_password = user.env("CAIRN_ETCD_PASSWORD", "secret-of-the-variable");
    let masked = with_password.run(&args).ok();
    assert!(!masked.text().contains("secret-of"), "{masked:?}");
    let password = password.display().to_string();
    user.ok(&[&args[..], &["--etcd-password-file", &password]].concat());
    let missing = with_password.run(&[&args[..], &["--etcd-password-file", "/nowhere"]].concat());
    assert!(missing.text().contains("CAIRN_ETCD_PASSWORD_FILE: /nowhere"), "{missing:?}");
    let without_user = cairn().args(&args).arg("--etcd-password-file");
    without_user.ok("/nowhere");
    without_user.run(&[password.as_str()]).exits(2).prints(&["CAIRN_ETCD_USER: required"]);
}

#[test]
fn config_and_agent_report_the_same_error_and_line() {
    let check = |settings: &str, line: usize, reason: &str, hint: &str| {
        let (_home, file) = home(settings);
        let text = cairn().run(&["config", "--config", &file]).exits(2).text();
        assert!(text.contains(&format!("{file}:{line}: ")), "{text}");
        assert!(text.contains(reason) && text.contains(hint), "{text}");
        let agent = cairn().run(&["agent", "--config", &file]);
        assert_eq!((agent.code(), agent.text()), (Some(2), text));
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
fn certificate_and_key_are_required_together_across_sources() {
    use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};

    let key = rcgen::KeyPair::generate().unwrap();
    let mut params = rcgen::CertificateParams::new(["n.a.example".to_owned()]).unwrap();
    params.extended_key_usages = vec![ServerAuth, ClientAuth];
    let (certificate, key) = (params.self_signed(&key).unwrap().pem(), key.serialize_pem());
    let files = cairn_harness::files::folder(&[("a.crt", &certificate), ("a.key", &key)]);
    fs::set_permissions(files.path().join("a.key"), fs::Permissions::from_mode(0o600)).unwrap();
    let cairn = || cairn().dir(&files);

    let api = "api_cert = \"a.crt\"\n";
    let tls = "tls_cert = \"a.crt\"\ntls_key = \"a.key\"\ntls_ca = \"a.crt\"\n";
    let (_home, complete) =
        home(&format!("{GOOD}{api}api_key = \"a.key\"\n{tls}tls_names = [\"*.a.example\"]\n"));
    cairn().ok(&["config", "--config", &complete]);

    for (settings, missing) in
        [(api, "--api-key (CAIRN_API_KEY)"), (tls, "--tls-names (CAIRN_TLS_NAMES)")]
    {
        let (_home, partial) = home(&format!("{GOOD}{settings}"));
        let output = cairn().run(&["config", "--config", &partial]).exits(2);
        assert!(output.text().contains(&format!("{missing} is missing")), "{}", output.text());
    }
    // The certificate comes from the file and the key from a variable.
    let (_home, partial) = home(&format!("{GOOD}{api}"));
    cairn().env("CAIRN_API_KEY", "a.key").ok(&["config", "--config", &partial]);
}

#[test]
fn world_readable_controller_key_is_only_a_warning() {
    let (home, file) = home(GOOD);
    let key = home.path().join("keys/controller.key");
    fs::set_permissions(key, fs::Permissions::from_mode(0o644)).unwrap();
    let output = cairn().run(&["config", "--config", &file]).ok();
    assert!(output.text().contains("this agent cannot sign epochs"), "{}", output.text());
}

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};

use cairn_types::exit::Exit;
use clap::{Args as _, FromArgMatches as _};

use super::*;

const LOBBY: &str = "[instance.lobby]\nchannel = 'ttd/prod'\ndirectory = 'lobby'\n";

/// `@` in a flag stands for the directory of the instances file.
fn servers(flags: &str, channels: &[&str], instances: &str) -> Result<Vec<Server>, Failure> {
    let home = tempfile::tempdir().unwrap();
    let path = |name: &str| home.path().join(name);
    fs::create_dir(path("lobby")).unwrap();
    symlink("lobby", path("alias")).unwrap();
    for (name, mode) in [("private", 0o600), ("public", 0o644), ("lobby/lock", 0o600)] {
        fs::write(path(name), "").unwrap();
        fs::set_permissions(path(name), Permissions::from_mode(mode)).unwrap();
    }
    fs::write(path("i.toml"), instances).unwrap();
    let line = format!("agent --instances @/i.toml {flags}");
    let words =
        line.split_whitespace().map(|word| word.replace('@', home.path().to_str().unwrap()));
    let matches = Args::augment_args(clap::Command::new("agent")).try_get_matches_from(words);
    let channels: Vec<_> = channels.iter().map(|name| (*name).to_owned()).collect();
    let state = path("var/state");
    let args = Args::from_arg_matches(&matches.unwrap()).unwrap();
    args.servers(&channels, &[("--state", Some(&*state))])
}

#[track_caller]
fn assert_refused(result: Result<Vec<Server>, Failure>, expected: &str) {
    let failure = result.expect_err(expected);
    assert_eq!(failure.exit, Exit::Usage);
    assert!(failure.to_text().contains(expected), "{expected}: {}", failure.to_text());
}

#[test]
fn flags_give_one_server_for_each_channel() {
    let channels = ["a/b", "", "a/c", "a/b"];
    assert!(servers("--files= --on-activate=", &channels, "").unwrap().is_empty());
    let probed = servers("--health-command true", &channels, "").unwrap();
    assert!(matches!(&probed[..], [_, Server { layout: Layout::None, probe: Some(_), .. }]));
    let all = servers("--files @ --rewritten-files *.{x,y},z", &channels, LOBBY).unwrap();
    assert!(all.iter().map(|server| server.channel.as_str()).eq(["a/b", "a/c", "ttd/prod"]));
    assert!(all[0].rewritten.matches("c/1.y") && all[0].rewritten.matches("c/z"));
    assert!(!all[2].rewritten.matches("z"));
}

#[test]
fn channels_are_mixed_only_if_they_share_a_secrets_file_and_differ_in_name() {
    for (flags, channels, expected) in [
        ("--files @/out --secrets @/private", "a/prod b/prod", ""),
        ("--files @/out --secrets @/alias/../private", "a/test", "a/test ttd/prod"),
        ("--files @/out", "a/test", ""),
        ("--health-command true --secrets @/private", "a/test", ""),
    ] {
        let instances = format!("{LOBBY}secrets = 'private'");
        let all = servers(flags, &Vec::from_iter(channels.split(' ')), &instances).unwrap();
        assert!(all.iter().all(|server| server.mixed_channels.join(" ") == expected), "{flags}");
    }
}

#[test]
fn invalid_flags_are_refused() {
    for (flags, channel, expected) in [
        ("--on-activate true", "a/b", "--files (CAIRN_FILES) is missing"),
        ("--rewritten-files x", "a/b", "--files (CAIRN_FILES) is missing"),
        ("--files @ --busy-exit-code 75", "a/b", "(CAIRN_ON_ACTIVATE) is missing"),
        ("--files @ --rewritten-files [", "a/b", "setting rewritten_files is ["),
        ("--files @", "", "--channel (CAIRN_CHANNELS) is missing"),
        ("--files @", "a/..", "setting channel is a/..: with --files"),
        ("--files @/public", "a/b", "it is not a directory"),
        ("--files @/lobby", "a/b", "an agent's state directory"),
        ("--files @", "lobby/prod", "overlaps --files"),
        ("--secrets @/public", "a/b", "/public"),
        ("--secrets @/absent", "a/b", "/absent"),
    ] {
        assert_refused(servers(flags, &[channel], LOBBY), expected);
    }
}

#[test]
fn instance_is_read_with_bom_crlf_and_the_agents_defaults() {
    let text = format!(
        "\u{feff}{LOBBY}mode = 0o660\nreload = '''a\nb'''\nbusy_exit_code = 75\n\
         health_command = 'true'\nhealth_failures = 3\n\
         variables = {{ a = 0x10, b = +1_0.50, c = true, d = '07', e = -1_000 }}\n"
    );
    let flags = "--secrets @/private --command-timeout 7s --health-interval 2s";
    let server = servers(flags, &[], &text.replace('\n', "\r\n")).unwrap().remove(0);
    let (instance, probe) = (server.instance().unwrap(), server.probe.as_ref().unwrap());
    assert_eq!(Some(instance.directory.with_file_name("private")), server.secrets);
    assert_eq!((instance.mode, server.hooks.busy_exit_code), (Some(0o660), Some(75)));
    assert_eq!((server.hooks.reload.as_deref(), server.hooks.timeout.as_secs()), (Some("a\nb"), 7));
    assert_eq!((probe.interval.as_secs(), probe.tolerance.threshold), (2, Some(3)));
    let values: Vec<_> = server.variables.values().map(ToString::to_string).collect();
    assert_eq!(values, ["16", "10.50", "true", "07", "-1000"]);
}

#[test]
fn invalid_instance_is_refused_with_its_line() {
    for (line, expected) in [
        ("relaod = 'x'", "there is no setting `relaod`\n  hint: did you mean `reload`?"),
        ("channel = 'a/b'", "duplicate key"),
        ("mode = '4755'", "`mode` is \"4755\": it must be an octal mode"),
        ("mode = '0044'", "`mode` is \"0044\""),
        ("block = 'config/'", "`block` is \"config/\""),
        ("check = ['x']", "`check` is of type array"),
        ("stop = 'x'", "`stop` requires `reload`"),
        ("busy_exit_code = 127", "`busy_exit_code` is \"127\": it must be between 1 and 125"),
        ("command_timeout = '1h'", "`command_timeout` is \"1h\""),
        ("health_failures = 0", "`health_failures` is \"0\""),
        ("health_url = 'udp://a:1'", "`health_url` is invalid"),
        ("health_url = 'tcp://a:1'\nhealth_command = 'x'", "both"),
        ("rewritten = ['x']\nreload = 'y'", "`rewritten` and `reload` require `stop`"),
        ("rewritten = 'x'", "`rewritten` is of type string"),
        ("secrets = 'public'", "`secrets` is \"public\""),
        ("variables = { a-b = 1 }", "\"a-b\" is not a valid name"),
        ("variables = { a = nan }", "`a` is of type float"),
        ("variables = { a = \"\\u0000\" }", "`a` contains a NUL"),
        ("[instance.'..']", "\"..\" is not a valid name"),
        ("[instance.b]", "instance `b` has no `channel`"),
        ("[instances.b]", "there is no setting `instances`"),
    ] {
        assert_refused(
            servers("", &[], &format!("{LOBBY}{line}")),
            &format!("i.toml:4: {expected}"),
        );
    }
}

#[test]
fn overlapping_directories_are_refused() {
    let second = |directory: &str| {
        servers(
            "",
            &[],
            &format!("{LOBBY}[instance.b]\nchannel = 'a/b'\ndirectory = '{directory}'"),
        )
    };
    second("lobby2").unwrap();
    for directory in ["lobby/", "lobby/mods", "alias/new", "new/../lobby"] {
        assert_refused(second(directory), "overlaps instance `lobby`");
    }
    for directory in ["var", "var/state/game"] {
        assert_refused(second(directory), "overlaps --state");
    }
    assert_refused(servers("--secrets @/alias/lock", &[], LOBBY), "overlaps the secrets file");
}

//! Tests the output of `cargo xtask package`, installed in a booted minimal Debian and run as a container.
//! Both require root.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use cairn_harness::files::copy;
use cairn_harness::slot;

use crate::{CAIRN, EXAMPLE, cairn};

const WORKSPACE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
/// Every command in the `sh` blocks of these pages is in one of the scripts here.
const MANUAL: &str = concat!(
    include_str!("../../../../docs/install.md"),
    include_str!("../../../../docs/rollouts.md"),
    include_str!("../../../../docs/troubleshooting.md"),
);

/// Boots the Debian at `$ROOT` in private namespaces and a private cgroup. Writes go to a tmpfs, and
/// everything is discarded when PID 1 exits.
const MACHINE: &str = r#"
set -eu
mount -t tmpfs none "$LAYER"
cd "$LAYER"
mkdir new work root cgroup
mount -t cgroup2 none cgroup
group="cgroup/cairn$(echo "$LAYER" | tr / -)"
mkdir "$group"
code=0
(
    echo 0 > "$group/cgroup.procs"
    exec unshare --mount --pid --net --uts --ipc --cgroup --fork --kill-child sh -euc "$BOOT"
) || code=$?
find "$group" -depth -type d -exec rmdir {} +
exit $code
"#;

const BOOT: &str = r#"
mount -t overlay overlay -o "lowerdir=$ROOT,upperdir=new,workdir=work" root
cd root
mount -t proc proc proc
mount --bind proc/sys proc/sys
mount -o remount,bind,ro proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 dev dev
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev
ln -s pts/ptmx dev/ptmx
mkdir packages
mount --bind "$PACKAGES" packages
cat > etc/systemd/system/steps.service <<UNIT
[Unit]
SuccessAction=exit
FailureAction=exit
[Service]
Type=oneshot
TimeoutStartSec=infinity
ExecStart=/bin/sh -eux /packages/steps
WorkingDirectory=/packages
StandardOutput=file:/packages/log
StandardError=file:/packages/log
UNIT
pivot_root . mnt
umount --lazy mnt
exec env -i container=other PATH=/usr/sbin:/usr/bin /lib/systemd/systemd --unit=steps.service
"#;

/// The package's life cycle: install, run, upgrade and remove.
const STEPS: &str = r#"
trap 'test $? = 0 || journalctl --no-pager --lines=50 --unit=cairn' EXIT
fails() { if "$@"; then exit 9; fi; }

dpkg --install cairn_*.deb
# Nothing can run yet, so nothing is started, now or at boot.
fails systemctl is-enabled cairn
fails cairn config
systemd-analyze verify --man=no cairn.service
# In tenths; 100 is a service without any sandbox.
systemd-analyze security --offline=true --threshold=15 /usr/lib/systemd/system/cairn.service
test -s /usr/share/man/man1/cairn-agent.1.gz
test -s /usr/share/bash-completion/completions/cairn

# This machine has only a loopback address.
cairn setup --keys keys --channel treasure_hunt/prod --advertise 127.0.0.1:7601
fails setpriv --reuid cairn --regid cairn --clear-groups test -r keys/operator.key
cairn config
systemctl enable --now cairn
cairn status
cairn doctor

# Machine code is compiled and run inside the sandbox.
cairn publish rules --version 1.0.0 --keys keys
cairn rollout 1.0.0 --reason first --keys keys
until systemctl status cairn | grep 'Serving treasure_hunt/prod 1.0.0'; do
    systemctl --quiet is-active cairn
done
ls /var/lib/cairn/code/*/*
export CAIRN_KEYS=keys
cairn kill crypt_drop --reason "drops twice"
cairn unkill crypt_drop --reason "fixed in 1.4.3"

echo 'log = "debug"' >> /etc/cairn/cairn.toml
systemctl reload cairn
journalctl --unit cairn

# Edited settings survive an upgrade, and the state survives removal.
before=$(systemctl show --property MainPID cairn)
mkdir /container
mount --bind /run/cairn/games /container
dpkg --install cairn_*.deb
test "$before" != "$(systemctl show --property MainPID cairn)"
# A container that mounted the games directory before the restart sees later versions.
cairn publish rules --version 1.0.1
cairn rollout 1.0.1 --reason second
until cairn wait --games /container --channel treasure_hunt/prod --timeout 10s | grep 1.0.1; do
    test -e /container/live
done
umount /container
grep treasure_hunt /etc/cairn/cairn.toml
systemctl stop cairn
test "$(systemctl show --property Result --value cairn)" = success
dpkg --remove cairn
fails test -e /usr/bin/cairn
fails systemctl is-enabled cairn
test -d /var/lib/cairn/coordinator
dpkg --purge cairn
fails test -e /var/lib/cairn
test -f /etc/cairn/trust/root.pub

# The archive has the same files, but its settings are an example.
rm -r /etc/cairn cairn.join
tar -xzf cairn-*.tar.gz -C / --strip-components=1
systemd-sysusers cairn.conf
systemctl daemon-reload
test -f /etc/cairn/cairn.toml.example
cairn setup --keys other-keys --channel treasure_hunt/prod --advertise 127.0.0.1:7601
before=$(cat /etc/cairn/cairn.toml; stat -c '%a %U' /etc/cairn/trust)
tar -xzf cairn-*.tar.gz -C / --strip-components=1
test "$before" = "$(cat /etc/cairn/cairn.toml; stat -c '%a %U' /etc/cairn/trust)"
systemctl start cairn
CAIRN_KEYS=other-keys cairn status
"#;

/// Runs the image in a private network namespace, to avoid port conflicts.
const CONTAINER: &str = r#"
set -eux
ip link set lo up
podman() { "$PODMAN" "$@"; }
trap 'podman logs cairn; podman rm --force cairn; podman volume rm cairn; podman rmi localhost/cairn:@VERSION@' EXIT
podman load --input cairn-*.oci.tar
install -D -o 65532 -m 600 -t trust keys/root.pub keys/keys.list keys/controller.key
podman run --detach --name cairn --network host \
    --volume ./trust:/etc/cairn/trust:ro --volume cairn:/var/lib/cairn \
    --env CAIRN_CHANNELS=treasure_hunt/prod --env CAIRN_EMBEDDED=yes localhost/cairn:@VERSION@
until podman logs cairn | grep '^ready'; do
    test "$(podman inspect --format '{{.State.Running}}' cairn)" = true
done
podman exec cairn cairn status
podman kill --signal HUP cairn
podman stop cairn
test "$(podman inspect --format '{{.State.ExitCode}}' cairn)" = 0
"#;

fn container() -> String {
    CONTAINER.replace("@VERSION@", env!("CARGO_PKG_VERSION"))
}

/// Returns the tool named by `variable`, or else the one fetched by `cargo xtask tools`.
fn tool(variable: &str, fetched: &str) -> PathBuf {
    let found = std::env::var_os(variable).map(PathBuf::from);
    let found = found.unwrap_or_else(|| Path::new(WORKSPACE).join("target/tools").join(fetched));
    assert!(found.exists(), "there is no {}: run `cargo xtask tools`", found.display());
    found
}

#[track_caller]
fn run_ok(command: &mut Command) -> Output {
    let output = command.output().unwrap();
    let log = [&output.stdout[..], &output.stderr].concat();
    assert!(output.status.success(), "{}\n{}", output.status, String::from_utf8_lossy(&log));
    output
}

/// Packages the binary under test into a temporary directory.
fn packages(kinds: &[&str]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| OsString::from("cargo"));
    let mut package = Command::new(cargo);
    package.current_dir(WORKSPACE).args(["xtask", "package"]).args(kinds);
    run_ok(package.args(["--binary", CAIRN, "--into"]).arg(dir.path()));
    dir
}

#[test]
#[ignore = "needs root, unshare and mmdebstrap"]
fn packages_install_run_and_uninstall() {
    let _slot = slot::take();
    let dir = packages(&["deb", "tar"]);
    let dir = dir.path();
    std::fs::write(dir.join("steps"), STEPS).unwrap();
    copy(EXAMPLE, dir.join("rules"));
    let layer = tempfile::tempdir().unwrap();
    let booted = Command::new("unshare")
        .args(["--mount", "sh", "-c", MACHINE])
        .env("LAYER", layer.path())
        .env("ROOT", tool("CAIRN_DEBIAN", "debian"))
        .env("PACKAGES", dir)
        .env("BOOT", BOOT)
        .output()
        .unwrap();
    let log = std::fs::read_to_string(dir.join("log")).unwrap_or_default();
    assert!(booted.status.success(), "{booted:?}\n{log}");
}

#[test]
#[ignore = "needs root, podman and ip"]
fn packages_run_as_a_container() {
    let _slot = slot::take();
    let dir = packages(&["image"]);
    cairn().dir(&dir).ok("keys new keys");
    run_ok(
        Command::new("unshare")
            .current_dir(dir.path())
            .args(["--net", "sh", "-c", &container()])
            .env("PODMAN", tool("CAIRN_PODMAN", "podman/bin/podman")),
    );
}

#[test]
fn documented_commands_are_all_tested() {
    let tested = [STEPS, &container()].concat();
    let blocks = MANUAL.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
    for line in blocks.flat_map(str::lines) {
        assert!(tested.lines().any(|tested| tested.trim() == line.trim()), "{line}");
    }
}

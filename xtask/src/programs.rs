//! Everything that the ignored tests need besides Rust.

use crate::fetch::on_path;
use crate::npm::npm_packages;
use crate::tools::{self, Programs};
use crate::{kube, managed};

/// Programs that are not fetched, each with the Debian package that has it.
const SYSTEM_PROGRAMS: [(&str, &str); 7] = [
    ("c++", "g++"),
    ("git", "git"),
    ("gzip", "gzip"),
    ("python3", "python3-pip python3-venv"),
    ("script", "bsdutils"),
    ("strip", "binutils"),
    ("tar", "tar"),
];

/// Like [`SYSTEM_PROGRAMS`], for the tests that need root.
const ROOT_PROGRAMS: [(&str, &str); 7] = [
    ("flock", "util-linux"),
    ("ip", "iproute2"),
    ("ss", "iproute2"),
    ("openssl", "openssl"),
    ("mount", "mount"),
    ("nsenter", "util-linux"),
    ("unshare", "util-linux"),
];

/// Name and lock file directory of each npm project that the tests use: the linter, OpenFeature clients, the
/// browser driver and the Node SDK's build tools.
const NPM: [(&str, &str); 4] = [
    ("eslint", "tests/tests/it/languages/eslint"),
    ("openfeature-node", "tests/tests/it/languages/openfeature"),
    ("playwright", "node/tests/it/servers/console"),
    ("node-package", "sdk/node"),
];

/// Fetches missing test programs and packages. Returns the programs by environment variable.
pub(crate) fn fetch() -> Result<Programs, String> {
    require(SYSTEM_PROGRAMS.iter().chain(ROOT_PROGRAMS.iter().filter(|_| is_root())))?;
    let [mcs, mono] = tools::mono()?;
    let [prometheus, promtool] = tools::prometheus()?;
    let [lua, _] = tools::lua()?;
    let mut programs = vec![
        ("CAIRN_ETCD", tools::etcd()?),
        ("CAIRN_NODE", tools::node()?),
        ("CAIRN_GO", tools::go()?),
        ("CAIRN_MCS", mcs),
        ("CAIRN_MONO", mono),
        ("CAIRN_JDK", managed::jdk()?),
        ("CAIRN_DOTNET", managed::dotnet()?),
        ("CAIRN_PROMETHEUS", prometheus),
        ("CAIRN_PROMTOOL", promtool),
        ("CAIRN_NGINX", tools::nginx()?),
        ("CAIRN_LUA", lua),
        ("CAIRN_CHROMIUM", tools::chromium()?),
    ];
    tools::python()?;
    tools::openfeature()?;
    for (name, from) in NPM {
        npm_packages(name, from)?;
    }
    programs.extend(kube::programs()?);
    if is_root() {
        programs.extend([("CAIRN_PODMAN", tools::podman()?), ("CAIRN_DEBIAN", tools::debian()?)]);
        programs.push(("CAIRN_MINETEST", tools::minetest()?));
        programs.push(("CAIRN_NODE_RUNTIME", kube::node_runtime()?));
    }
    Ok(programs)
}

/// Fetches the missing test dependencies and prints their environment variables.
pub(crate) fn print() -> Result<(), String> {
    for (variable, program) in fetch()? {
        println!("{variable}={}", program.display());
    }
    if let Some(folder) = tools::node_folder()? {
        println!("PATH={}:$PATH", folder.display());
    }
    Ok(())
}

fn require<'a>(programs: impl Iterator<Item = &'a (&'a str, &'a str)>) -> Result<(), String> {
    let missing: Vec<String> = programs
        .filter(|(program, _)| on_path(program).is_none())
        .map(|(program, package)| format!("{program} (Debian: {package})"))
        .collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(format!("the tests need these programs on PATH: {}", missing.join(", ")))
}

/// Fails unless this process is root. `subject` is a plural noun.
pub(crate) fn require_root(subject: &str) -> Result<(), String> {
    if is_root() { Ok(()) } else { Err(format!("{subject} need root; run this command as root")) }
}

pub(crate) fn is_root() -> bool {
    use std::os::unix::fs::MetadataExt as _;
    std::fs::metadata("/proc/self").is_ok_and(|metadata| metadata.uid() == 0)
}

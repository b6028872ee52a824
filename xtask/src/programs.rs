//! Everything that the ignored tests need besides Rust.

use crate::fetch::on_path;
use crate::npm::npm_packages;
use crate::part::Part;
use crate::tools::{self, Programs};
use crate::{book, kube, managed, script_lints};

/// Programs that are not fetched, each with the Debian package that has it.
const SYSTEM_PROGRAMS: [(&str, &str); 8] = [
    ("c++", "g++"),
    ("git", "git"),
    ("gzip", "gzip"),
    ("make", "make"),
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

/// Name and lock file directory of each npm project that the tests use: OpenFeature clients, Express, the browser
/// driver and the Node SDK's build tools.
const NPM: [(&str, &str); 4] = [
    ("express", "tests/tests/it/languages/express"),
    ("openfeature-node", "tests/tests/it/languages/openfeature"),
    ("playwright", "node/tests/it/servers/console"),
    ("node-package", "sdk/node"),
];

/// Fetches the missing programs and packages for the tests of these parts, except earlier releases. Returns the
/// programs by environment variable.
pub(crate) fn fetch(parts: &[Part]) -> Result<Programs, String> {
    let has_any = |wanted: &[Part]| wanted.iter().any(|part| parts.contains(part));
    let mut programs = Programs::new();
    if has_any(&Part::SYSTEM) {
        require(SYSTEM_PROGRAMS.iter().chain(ROOT_PROGRAMS.iter().filter(|_| is_root())))?;
        programs.push(("CAIRN_ETCD", tools::etcd()?));
    }
    if has_any(&[Part::Fleet, Part::Kubernetes]) {
        programs.push(("CAIRN_NGINX", tools::nginx()?));
    }
    if parts.contains(&Part::Fleet) {
        let [prometheus, promtool] = tools::prometheus()?;
        programs.extend([("CAIRN_PROMETHEUS", prometheus), ("CAIRN_PROMTOOL", promtool)]);
        programs.push(("CAIRN_FAKETIME", tools::faketime()?));
        if is_root() {
            programs.extend([
                ("CAIRN_PODMAN", tools::podman()?),
                ("CAIRN_DEBIAN", tools::debian()?),
                ("CAIRN_MINETEST", tools::minetest()?),
            ]);
        }
    }
    if parts.contains(&Part::Languages) {
        let [mcs, mono] = tools::mono()?;
        programs.extend([
            ("CAIRN_NODE", tools::node()?),
            ("CAIRN_GO", tools::go()?),
            ("CAIRN_CMAKE", tools::cmake()?),
            ("CAIRN_MCS", mcs),
            ("CAIRN_MONO", mono),
            ("CAIRN_JDK", managed::jdk()?),
            ("CAIRN_DOTNET", managed::dotnet()?),
            ("CAIRN_CHROMIUM", tools::chromium()?),
        ]);
        tools::python()?;
        tools::python_web()?;
        tools::openfeature()?;
        for (name, from) in NPM {
            npm_packages(name, from)?;
        }
    }
    if parts.contains(&Part::Kubernetes) {
        let [lua, _] = tools::lua()?;
        programs.push(("CAIRN_LUA", lua));
        programs.extend(kube::programs()?);
        if is_root() {
            programs.push(("CAIRN_NODE_RUNTIME", kube::node_runtime()?));
        }
    }
    Ok(programs)
}

/// Fetches the missing test dependencies and prints their environment variables.
pub(crate) fn print() -> Result<(), String> {
    script_lints::fetch()?;
    book::fetch()?;
    tools::grpc_go()?;
    for (variable, program) in fetch(&Part::ALL)? {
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

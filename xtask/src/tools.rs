//! Finds the tools that the tests need, or downloads them into `target/tools`.
//!
//! Unless noted otherwise, a tool is looked up in its `CAIRN_*` variable, then on `PATH`, and is otherwise
//! unpacked from its Debian package.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::fetch::{conda, make_executable, on_path, pip, pip_with, tools_dir, unpack_debian};
use crate::step::run;

/// Programs by the environment variable that the tests read.
pub(crate) type Programs = Vec<(&'static str, PathBuf)>;

/// Finds an etcd server that has `etcdctl` in the same directory.
pub(crate) fn etcd() -> Result<PathBuf, String> {
    if let Some(path) = std::env::var_os("CAIRN_ETCD") {
        let path = PathBuf::from(path);
        return if path.is_file() {
            Ok(path)
        } else {
            Err(format!("CAIRN_ETCD names {}, which is not a file", path.display()))
        };
    }
    let complete = |etcd: &PathBuf| etcd.is_file() && etcd.with_file_name("etcdctl").is_file();
    if let Some(found) = on_path("etcd").filter(complete) {
        return Ok(found);
    }
    let unpacked = tools_dir().join("etcd").join("usr").join("bin").join("etcd");
    if !complete(&unpacked) {
        unpack_debian("etcd-server etcd-client", &[], &tools_dir().join("etcd"))?;
    }
    if complete(&unpacked) {
        Ok(unpacked)
    } else {
        Err(format!(
            "Debian's packages have no {} and etcdctl; put both on PATH or set CAIRN_ETCD",
            unpacked.display()
        ))
    }
}

/// Finds serf, a baseline of the propagation benchmark.
pub(crate) fn serf() -> Result<PathBuf, String> {
    if let Some(path) = std::env::var_os("CAIRN_SERF") {
        return Ok(path.into());
    }
    if let Some(found) = on_path("serf") {
        return Ok(found);
    }
    let unpacked = tools_dir().join("serf/usr/bin/serf");
    if !unpacked.is_file() {
        unpack_debian("serf", &[], &tools_dir().join("serf"))?;
    }
    Ok(unpacked)
}

/// Finds `nats-server`, the baseline of the events benchmark.
pub(crate) fn nats() -> Result<PathBuf, String> {
    let [nats] = resolve("nats", "nats-server", &[], [("CAIRN_NATS", "nats-server")], |into| {
        Ok([format!("exec '{}/usr/sbin/nats-server' \"$@\"", into.display())])
    })?;
    Ok(nats)
}

/// The oldest major version of Node that the package and the tests support.
const NODE_MAJOR: u32 = 26;

/// Fetches `node` and `npm` from conda-forge unless both are on `PATH` and recent enough. Returns their directory.
pub(crate) fn node_folder() -> Result<Option<PathBuf>, String> {
    if on_path("npm").is_some() && installed_node_major() >= Some(NODE_MAJOR) {
        return Ok(None);
    }
    Ok(Some(conda("node", &[&format!("nodejs={NODE_MAJOR}")])?.join("bin")))
}

fn installed_node_major() -> Option<u32> {
    let output = Command::new("node").arg("--version").output().ok()?;
    String::from_utf8_lossy(&output.stdout).strip_prefix('v')?.split('.').next()?.parse().ok()
}

/// Finds Node in `CAIRN_NODE`, then on `PATH` or in [`node_folder`].
pub(crate) fn node() -> Result<PathBuf, String> {
    if let Some(path) = std::env::var_os("CAIRN_NODE") {
        let path = PathBuf::from(path);
        return if path.is_file() {
            Ok(path)
        } else {
            Err(format!("CAIRN_NODE names {}, which is not a file", path.display()))
        };
    }
    let fetched = node_folder()?.map(|folder| folder.join("node"));
    fetched.or_else(|| on_path("node")).ok_or_else(|| "node not found".to_owned())
}

/// Installs the tools that build and check the wheel from PyPI. Returns the directory for `PYTHONPATH`.
pub(crate) fn python() -> Result<PathBuf, String> {
    pip("python", &["hatchling==1.*", "mypy==2.*", "ruff==0.17.*"])
}

/// Installs CMake from PyPI, and returns the program.
pub(crate) fn cmake() -> Result<PathBuf, String> {
    Ok(pip("cmake", &["cmake==4.*"])?.join("cmake/data/bin/cmake"))
}

/// Installs Zig and cargo-zigbuild from PyPI, to link for other platforms and for an older glibc.
pub(crate) fn zig() -> Result<PathBuf, String> {
    pip("zig", &["ziglang==0.17.*", "cargo-zigbuild==0.25.*"])
}

/// Installs OpenFeature's generic OFREP provider from PyPI.
pub(crate) fn openfeature() -> Result<PathBuf, String> {
    pip("openfeature", &["openfeature-sdk==0.11.*", "openfeature-provider-ofrep==0.3.*"])
}

/// Installs the frameworks and servers for the tests of Python's middleware, and the interpreter that runs
/// them: the system's may be too old for Django.
pub(crate) fn python_web() -> Result<PathBuf, String> {
    let packages = [
        "django==6.1.*",
        "fastapi==0.*",
        "flask==3.*",
        "gunicorn==27.*",
        "prometheus-client==0.*",
        "uvicorn==0.*",
        "wsproto==1.*",
    ];
    let interpreter = conda("cpython", &["python=3.15", "pip"])?.join("bin/python3");
    pip_with(&interpreter, "python-web", &packages)
}

/// Unpacks the sources of grpc-go and of its dependencies, as a `GOPATH`.
pub(crate) fn grpc_go() -> Result<(), String> {
    let into = tools_dir().join("grpc-go");
    if into.join("usr/share/gocode/src/google.golang.org/grpc").is_dir() {
        return Ok(());
    }
    unpack_debian("golang-google-grpc-dev", &["golang"], &into)
}

pub(crate) fn go() -> Result<PathBuf, String> {
    let [go] = resolve("golang", "golang-go", &["golang"], [("CAIRN_GO", "go")], |into| {
        let lib = into.join("usr").join("lib");
        let entries = std::fs::read_dir(&lib)
            .map_err(|error| format!("cannot read {}: {error}", lib.display()))?;
        let root = entries
            .filter_map(Result::ok)
            .map(|entry| entry.path())
            .find(|path| path.join("bin").join("go").is_file())
            .ok_or_else(|| format!("Debian's golang-go has no go below {}", lib.display()))?;
        let root = root.display();
        Ok([format!("GOROOT='{root}' exec '{root}/bin/go' \"$@\"")])
    })?;
    Ok(go)
}

/// Finds Mono's C# compiler and runtime.
pub(crate) fn mono() -> Result<[PathBuf; 2], String> {
    let names = [("CAIRN_MCS", "mcs"), ("CAIRN_MONO", "mono")];
    resolve("mono", "mono-mcs", &["mono"], names, |into| {
        let at = into.display();
        let mono = format!(
            "MONO_CFG_DIR='{at}/etc' MONO_CONFIG='{at}/etc/mono/config' \
             LD_LIBRARY_PATH='{at}/usr/lib' exec '{at}/usr/bin/mono-sgen'"
        );
        Ok([format!("{mono} '{at}/usr/lib/mono/4.5/mcs.exe' \"$@\""), format!("{mono} \"$@\"")])
    })
}

pub(crate) fn prometheus() -> Result<[PathBuf; 2], String> {
    let names = [("CAIRN_PROMETHEUS", "prometheus"), ("CAIRN_PROMTOOL", "promtool")];
    resolve("prometheus", "prometheus", &[], names, |into| {
        Ok(names.map(|(_, name)| format!("exec '{}/usr/bin/{name}' \"$@\"", into.display())))
    })
}

/// Finds nginx, which tests configure through agents.
pub(crate) fn nginx() -> Result<PathBuf, String> {
    let [nginx] = resolve("nginx", "nginx", &[], [("CAIRN_NGINX", "nginx")], |into| {
        let at = into.display();
        Ok([format!(
            "LD_LIBRARY_PATH=\"$(echo '{at}'/usr/lib/*-linux-gnu)\" exec '{at}/usr/sbin/nginx' \"$@\""
        )])
    })?;
    Ok(nginx)
}

/// Finds a script that prints the path of libfaketime, by which a test gives one agent a wrong clock.
pub(crate) fn faketime() -> Result<PathBuf, String> {
    let names = [("CAIRN_FAKETIME", "libfaketime-path")];
    let [script] = resolve("faketime", "libfaketime", &[], names, |into| {
        Ok([format!("echo '{}'/usr/lib/*/faketime/libfaketimeMT.so.1", into.display())])
    })?;
    Ok(script)
}

/// Finds `wrk`, the load generator of the API benchmark.
pub(crate) fn wrk() -> Result<PathBuf, String> {
    let [wrk] = resolve("wrk", "wrk", &[], [("CAIRN_WRK", "wrk")], |into| {
        let at = into.display();
        Ok([format!(
            "LD_LIBRARY_PATH=\"$(echo '{at}'/usr/lib/*-linux-gnu)\" exec '{at}/usr/bin/wrk' \"$@\""
        )])
    })?;
    Ok(wrk)
}

/// Returns `CAIRN_MINETEST`, or unpacks the server. It ignores `PATH`, where Debian has a wrapper that adds
/// the system's configuration.
pub(crate) fn minetest() -> Result<PathBuf, String> {
    let names = [("CAIRN_MINETEST", "unpacked-minetestserver")];
    let [minetest] = resolve("minetest", "minetest-server", &["minetest"], names, |into| {
        let at = into.display();
        // The server looks for its data in `../share/minetest`, relative to its binary.
        let share = into.join("usr/lib/share");
        let _ = std::fs::remove_file(&share);
        std::os::unix::fs::symlink("../share/games", share)
            .map_err(|error| format!("cannot write below {at}: {error}"))?;
        Ok([format!(
            "LD_LIBRARY_PATH=\"$(echo '{at}'/usr/lib/*-linux-gnu)\" \
             exec '{at}/usr/lib/minetest/minetestserver' \"$@\""
        )])
    })?;
    Ok(minetest)
}

/// Finds Lua 5.1, the language of Argo CD's health checks, and its linter.
pub(crate) fn lua() -> Result<[PathBuf; 2], String> {
    let names = [("CAIRN_LUA", "lua5.1"), ("CAIRN_LUACHECK", "luacheck")];
    resolve("lua", "lua5.1 lua-check", &["lua"], names, |into| {
        let at = into.display();
        let lua = format!(
            "LUA_PATH='{at}/usr/share/lua/5.1/?.lua;{at}/usr/share/lua/5.1/?/init.lua' \
             LUA_CPATH=\"$(echo '{at}'/usr/lib/*-linux-gnu)/lua/5.1/?.so\" \
             exec '{at}/usr/bin/lua5.1'"
        );
        Ok([format!("{lua} \"$@\""), format!("{lua} '{at}/usr/bin/luacheck' \"$@\"")])
    })
}

/// Finds Chromium for the web console tests. An unpacked copy includes a font.
pub(crate) fn chromium() -> Result<PathBuf, String> {
    let (names, packages) = ([("CAIRN_CHROMIUM", "chromium")], "chromium fonts-dejavu-core");
    let [chromium] = resolve("chromium", packages, &["chromium"], names, |into| {
        let at = into.display();
        let fonts = format!(
            "<fontconfig><dir>{at}/usr/share/fonts</dir><dir>/usr/share/fonts</dir>\
             <cachedir>{at}/cache</cachedir></fontconfig>"
        );
        std::fs::write(into.join("fonts.conf"), fonts)
            .map_err(|error| format!("cannot write below {at}: {error}"))?;
        Ok([format!(
            "libraries=\"$(echo '{at}'/usr/lib/*-linux-gnu)\"\n\
             FONTCONFIG_FILE='{at}/fonts.conf' LD_LIBRARY_PATH=\"$libraries:$libraries/pulseaudio\" \
             exec '{at}/usr/lib/chromium/chromium' \"$@\""
        )])
    })?;
    Ok(chromium)
}

/// Finds Podman. An unpacked copy has its own configuration and image store.
pub(crate) fn podman() -> Result<PathBuf, String> {
    let (names, packages) =
        ([("CAIRN_PODMAN", "podman")], "runc containernetworking-plugins podman");
    let parts = ["conmon", "golang-github-containers"];
    let [podman] = resolve("podman", packages, &parts, names, |into| {
        let at = into.display();
        // Podman reads its signature policy from `$HOME/.config/containers`.
        let config = into.join("etc").join(".config");
        let _ = std::fs::remove_file(&config);
        std::os::unix::fs::symlink(".", &config)
            .map_err(|error| format!("cannot write {}: {error}", config.display()))?;
        // Podman's default ulimits may exceed the machine's limits.
        let settings = format!(
            "[engine]\nruntime = \"runc\"\nconmon_path = [\"{at}/usr/bin/conmon\"]\n\
             events_logger = \"file\"\ncgroup_manager = \"cgroupfs\"\n\
             [engine.runtimes]\nrunc = [\"{at}/usr/sbin/runc\"]\n\
             [containers]\ndefault_ulimits = [\"nofile=1024:4096\", \"nproc=1000:1000\"]\n\
             [network]\ncni_plugin_dirs = [\"{at}/usr/lib/cni\"]\n"
        );
        std::fs::write(into.join("etc/containers.conf"), settings)
            .map_err(|error| format!("cannot write below {at}: {error}"))?;
        Ok([format!(
            "HOME='{at}/etc' CONTAINERS_CONF='{at}/etc/containers.conf' \
             CONTAINERS_REGISTRIES_CONF='{at}/etc/containers/registries.conf' \
             LD_LIBRARY_PATH=\"$(echo '{at}'/usr/lib/*-linux-gnu)\" exec '{at}/usr/bin/podman' \
             --root '{at}/store' --runroot '{at}/run' \"$@\""
        )])
    })?;
    Ok(podman)
}

/// Finds lintian, Debian's package checker.
pub(crate) fn lintian() -> Result<PathBuf, String> {
    let [lintian] = resolve("lintian", "lintian", &[], [("CAIRN_LINTIAN", "lintian")], |into| {
        let at = into.display();
        Ok([format!(
            "libraries=\"$(echo '{at}'/usr/lib/*-linux-gnu)\"\n\
             PERL5LIB='{at}/usr/share/perl5':\"$(echo \"$libraries\"/perl5/*)\" \
             LD_LIBRARY_PATH=\"$libraries\" PATH=\"$PATH\":'{at}/usr/bin' \
             exec '{at}/usr/share/lintian/bin/lintian' \"$@\""
        )])
    })?;
    Ok(lintian)
}

/// Returns a minimal Debian root for package tests: `CAIRN_DEBIAN`, or one built with `mmdebstrap`. Tests
/// must mount an overlay instead of writing to it.
pub(crate) fn debian() -> Result<PathBuf, String> {
    if let Some(path) = std::env::var_os("CAIRN_DEBIAN") {
        return Ok(path.into());
    }
    let rootfs = tools_dir().join("debian");
    if !rootfs.is_dir() {
        let tool = tools_dir().join("mmdebstrap");
        if !tool.is_dir() {
            unpack_debian("mmdebstrap", &[], &tool)?;
        }
        // Renamed when complete, so that an interrupted build starts again.
        let staging = tools_dir().join("debian.draft");
        let _ = std::fs::remove_dir_all(&staging);
        let mut bootstrap = Command::new("perl");
        bootstrap
            .arg(tool.join("usr/bin/mmdebstrap"))
            .args(["--variant=essential", "--include=passwd,systemd", "--format=directory"])
            .arg("bookworm")
            .arg(&staging)
            .arg("http://deb.debian.org/debian");
        run("bootstrap Debian in target/tools (takes a few minutes, once)", &mut bootstrap)?;
        std::fs::rename(&staging, &rootfs)
            .map_err(|error| format!("cannot create {}: {error}", rootfs.display()))?;
    }
    Ok(rootfs)
}

/// Finds executables by variable or on `PATH`, or else unpacks a Debian package. `launch` returns a wrapper
/// script for each executable, since the package is outside its usual prefix. [`unpack_debian`] explains
/// `parts`.
fn resolve<const N: usize>(
    folder: &str,
    package: &str,
    parts: &[&str],
    names: [(&str, &str); N],
    launch: impl Fn(&Path) -> Result<[String; N], String>,
) -> Result<[PathBuf; N], String> {
    let find_all = |find: &dyn Fn(&str, &str) -> Option<PathBuf>| {
        let found: Vec<PathBuf> =
            names.iter().filter_map(|(variable, name)| find(variable, name)).collect();
        <[PathBuf; N]>::try_from(found).ok()
    };
    let bin = tools_dir().join(folder).join("bin");
    let unpacked = |name: &str| Some(bin.join(name)).filter(|file| file.is_file());
    let installed = |variable: &str, name: &str| {
        std::env::var_os(variable).map(PathBuf::from).or_else(|| on_path(name))
    };
    if let Some(found) = find_all(&installed).or_else(|| find_all(&|_, name| unpacked(name))) {
        return Ok(found);
    }
    let into = tools_dir().join(folder);
    unpack_debian(package, parts, &into)?;
    let lines = names.iter().map(|(_, name)| *name).zip(launch(&into)?);
    write_launchers(&bin, &lines.collect::<Vec<_>>())?;
    find_all(&|_, name| unpacked(name))
        .ok_or_else(|| format!("{package} left no tools in {}", bin.display()))
}

/// Writes an executable shell script into `bin` for each name and body.
pub(crate) fn write_launchers(bin: &Path, lines: &[(&str, String)]) -> Result<(), String> {
    let failed = |error: std::io::Error| format!("cannot write to {}: {error}", bin.display());
    std::fs::create_dir_all(bin).map_err(failed)?;
    for (name, line) in lines {
        let file = bin.join(name);
        std::fs::write(&file, format!("#!/bin/sh\n{line}\n")).map_err(failed)?;
        make_executable(&file)?;
    }
    Ok(())
}

/// Returns `PATH` with `first` prepended.
pub(crate) fn path_with(
    first: impl IntoIterator<Item = PathBuf>,
) -> Result<std::ffi::OsString, String> {
    let rest = std::env::var_os("PATH").unwrap_or_default();
    std::env::join_paths(first.into_iter().chain(std::env::split_paths(&rest)))
        .map_err(|error| format!("cannot set PATH: {error}"))
}

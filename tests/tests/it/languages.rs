//! Builds each language's SDK package, installs it into an empty project, and tests it against the shared
//! conformance cases and the documentation's examples.
#![allow(clippy::disallowed_methods, reason = "real processes run on the real clock")]

mod contract;
mod cross;
mod dialogue;
mod dotnet;
mod events;
mod exits;
mod go;
mod go_services;
mod java;
mod node_services;
mod pins;
mod project;
mod python_services;
mod reports;
mod services;

use std::ffi::OsString;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cairn_harness::blocking::Cli;

use self::project::Project;
use crate::BINARY;

const WORKSPACE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const MANUAL: &str = include_str!("../../../docs/games.md");
/// Timeout for a change to become visible.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Flags under which the C++ header must compile: warnings as errors, no exceptions, no RTTI.
const STRICT_FLAGS: [&str; 8] = [
    "-std=c++17",
    "-fno-exceptions",
    "-fno-rtti",
    "-Wall",
    "-Wextra",
    "-Wconversion",
    "-Wshadow",
    "-Werror",
];

/// Returns the info string and the body of each fenced code block.
fn blocks(section: &str) -> Vec<(String, String)> {
    let parts: Vec<&str> = section.split("```").collect();
    let inside = parts.iter().skip(1).step_by(2);
    inside
        .filter_map(|block| block.split_once('\n'))
        .map(|(info, text)| (info.to_owned(), text.to_owned()))
        .collect()
}

/// Splits a console block into commands and their expected output.
fn commands(text: &str) -> Vec<(String, String)> {
    let mut commands: Vec<(String, String)> = Vec::new();
    for line in text.lines() {
        match (line.strip_prefix("$ "), commands.last_mut()) {
            (Some(command), _) => commands.push((command.to_owned(), String::new())),
            (None, Some((_, expected))) => {
                expected.push_str(line);
                expected.push('\n');
            }
            (None, None) => {}
        }
    }
    commands
}

fn cases() -> PathBuf {
    Path::new(WORKSPACE).join("sdk/cases")
}

/// Runs a command and returns its standard output. On failure, the error includes all output.
fn run(command: &mut Command) -> Result<String> {
    let output = command.stdin(Stdio::null()).output().with_context(|| format!("{command:?}"))?;
    let (stdout, stderr) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    ensure!(
        output.status.success(),
        "{command:?} exited with {}:\n{stdout}{stderr}",
        output.status
    );
    Ok(stdout.into_owned())
}

/// Returns the directory of a tool that `cargo xtask tools` fetched.
fn tools(folder: &str) -> PathBuf {
    Path::new(WORKSPACE).join("target/tools").join(folder)
}

/// Finds a program in `variable`, then on `PATH`, then among the fetched tools.
fn program(variable: &str, name: &str, package: &str) -> Result<PathBuf> {
    if let Some(configured) = std::env::var_os(variable) {
        return Ok(configured.into());
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut folders = std::env::split_paths(&path).chain([tools(package).join("bin")]);
    folders
        .find_map(|folder| Some(folder.join(name)).filter(|file| file.is_file()))
        .with_context(|| format!("{name} not found: run `cargo xtask tools`, or set {variable}"))
}

/// Creates the starter rule set that the manual uses.
fn starter_rules(folder: &Path) -> Result<PathBuf> {
    // The manual's programs use the clock, and print other numbers during the rush hour.
    starter_rules_at(folder, (std::time::UNIX_EPOCH.elapsed()?.as_secs() / 3_600 + 12) % 24)
}

/// The starter rules, with the rush hour at `hour`.
fn starter_rules_at(folder: &Path, hour: u64) -> Result<PathBuf> {
    Cli::new(BINARY).dir(folder).ok("init my-game");
    let spawns = folder.join("my-game/spawns.rules.hcl");
    let text = std::fs::read_to_string(&spawns)?;
    std::fs::write(spawns, text.replace("\"0 20 * * *\"", &format!("\"0 {hour} * * *\"")))?;
    std::fs::remove_file(folder.join("my-game/game.test.hcl"))?;
    Ok(folder.join("my-game"))
}

fn shared_rules(_: &Path) -> Result<PathBuf> {
    Ok(cases().join("rules"))
}

#[test]
#[ignore = "needs c++ and tar"]
fn cpp_passes_shared_cases() -> Result<()> {
    let project = Project::start(shared_rules)?;
    project.package("c")?;
    let package = project.unpack("cairn-c-")?;
    project.generate("cpp", ["cases.hpp", "earlier.hpp"])?;
    project.write("content.hpp", include_str!("languages/content.hpp"))?;
    project.write("driver.cpp", include_str!("languages/driver.cpp"))?;
    let compiler = std::env::var_os("CXX").unwrap_or_else(|| "c++".into());
    let mut compile = project.command(compiler)?;
    // The driver uses exceptions to parse numbers, so check the headers separately without exceptions.
    project.write("unreal.cpp", include_str!("languages/unreal.cpp"))?;
    compile
        .args(STRICT_FLAGS)
        .args(["-fsyntax-only", "unreal.cpp", "-I"])
        .arg(package.join("include"));
    run(&mut compile)?;
    let error = run(compile.arg("-DON_THE_RULES")).err().context("`rules.decide` compiles")?;
    ensure!(error.to_string().contains("keep the result of `begin`"), "{error}");
    let compiler = std::env::var_os("CXX").unwrap_or_else(|| "c++".into());
    let mut compile = project.command(compiler)?;
    compile.args(["-std=c++17", "-Wall", "-Wextra", "-Werror", "driver.cpp", "-o", "driver", "-I"]);
    compile.arg(package.join("include")).arg("-L").arg(package.join("lib")).arg("-lcairn");
    run(compile.arg("-pthread"))?;
    project.write("events.cpp", include_str!("languages/events.cpp"))?;
    let mut compile = project.command(compile.get_program())?;
    compile
        .args(STRICT_FLAGS)
        .args(["events.cpp", "-o", "events", "-I"])
        .arg(package.join("include"));
    run(compile.arg("-L").arg(package.join("lib")).arg("-lcairn"))?;
    events::check_wrapper(&project, &|| {
        let mut driver = project.command(project.path().join("events"))?;
        driver.env("LD_LIBRARY_PATH", package.join("lib"));
        Ok(driver)
    })?;
    let driver = || -> Result<Command> {
        let mut driver = project.command(project.path().join("driver"))?;
        driver.env("LD_LIBRARY_PATH", package.join("lib"));
        Ok(driver)
    };
    contract::check(&project, driver()?)?;
    project.run_cases(&driver)?;
    pins::check(&project, driver()?)
}

#[test]
#[ignore = "needs mono and tar"]
fn csharp_passes_shared_cases() -> Result<()> {
    let project = Project::start(shared_rules)?;
    project.package("csharp")?;
    let package = project.unpack("cairn-csharp-")?;
    project.generate("csharp", ["Cases.cs", "Earlier.cs"])?;
    project.write("ContentDriver.cs", include_str!("languages/ContentDriver.cs"))?;
    project.write("Contract.cs", include_str!("languages/Contract.cs"))?;
    project.write("Driver.cs", include_str!("languages/Driver.cs"))?;
    let mut compile = project.command(program("CAIRN_MCS", "mcs", "mono")?)?;
    compile.args(["-langversion:7.2", "-warn:4", "-warnaserror", "-out:driver.exe"]);
    compile.args(["Driver.cs", "ContentDriver.cs", "Contract.cs", "Cases.cs", "Earlier.cs"]);
    run(compile.arg(package.join("Cairn.cs")))?;
    project.write("Old.cs", "class Old { void F(Cairn.Rules rules) { rules.Decide(); } }")?;
    let mut old = project.command(compile.get_program())?;
    let old = old.args(["-target:library", "-reference:driver.exe", "Old.cs"]).output()?;
    let errors = String::from_utf8(old.stderr)?;
    ensure!(!old.status.success() && errors.contains("on the result of Begin"), "{errors}");
    let mono = program("CAIRN_MONO", "mono", "mono")?;
    // Mono loads native libraries from the executable's directory.
    std::fs::copy(package.join("libcairn.so"), project.path().join("libcairn.so"))?;
    project.write("EventsDriver.cs", include_str!("languages/EventsDriver.cs"))?;
    let mut compile = project.command(compile.get_program())?;
    compile.args(["-langversion:7.2", "-warn:4", "-warnaserror", "EventsDriver.cs"]);
    run(compile.arg(package.join("Cairn.cs")))?;
    events::check_wrapper(&project, &|| {
        let mut driver = project.command(&mono)?;
        driver.arg("EventsDriver.exe");
        Ok(driver)
    })?;
    let driver = || -> Result<Command> {
        let mut driver = project.command(&mono)?;
        driver.arg("driver.exe");
        Ok(driver)
    };
    contract::check(&project, driver()?)?;
    project.run_cases(&driver)?;
    pins::check(&project, driver()?)
}

#[test]
#[ignore = "needs python3"]
fn python_passes_shared_cases() -> Result<()> {
    let project = Project::start(shared_rules)?;
    project.package("wheel")?;
    let wheel = project.file("cairn_game-", ".whl")?;
    let site = project.path().join("site");
    let mut install = project.command("python3")?;
    install.args(["-m", "pip", "install", "--quiet", "--no-index", "--target"]).arg(&site);
    run(install.arg(wheel))?;
    project.write("driver.py", include_str!("languages/driver.py"))?;
    project.write("content.py", include_str!("languages/content.py"))?;
    project.write("contract.py", include_str!("languages/contract.py"))?;
    project.write("events.py", include_str!("languages/events.py"))?;
    let tests = format!("{WORKSPACE}/tests/tests/it/languages/package_test.py");
    // The installed package must bring its types.
    let mut check = project.command("python3")?;
    check.env("PYTHONPATH", std::env::join_paths([tools("python"), site.clone()])?);
    check.args(["-m", "mypy", "--strict", "--cache-dir=/dev/null"]);
    run(check.args(["driver.py", "events.py", &tests]))?;
    run(project.command("python3")?.env("PYTHONPATH", &site).arg(&tests))?;
    run(project.command("python3")?.env("PYTHONPATH", &site).arg("contract.py"))?;
    events::check_wrapper(&project, &|| {
        let mut driver = project.command("python3")?;
        driver.env("PYTHONPATH", &site).arg("events.py");
        Ok(driver)
    })?;
    let driver = || -> Result<Command> {
        let mut driver = project.command("python3")?;
        driver.env("PYTHONPATH", &site).arg("driver.py");
        Ok(driver)
    };
    contract::check(&project, driver()?)?;
    // Python has no generated code.
    project.run_cases_if(|request| !request.starts_with("typed "), &driver)?;
    let exit_cases = [
        ("fail finally", false),
        ("recover interrupt", true),
        ("recover finish", true),
        ("recover with", true),
        ("recover match", true),
        ("stop return", true),
        ("stop sys.exit", true),
        ("stop os._exit", true),
        ("fork 0", true),
        ("fork 1", false),
    ];
    exits::check_cases(&project, &driver, &exit_cases)?;
    pins::check(&project, driver()?)
}

#[test]
#[ignore = "needs node and npm"]
fn typescript_passes_shared_cases() -> Result<()> {
    let project = Project::start(shared_rules)?;
    project.package("npm")?;
    project.write("package.json", "{\"type\": \"module\"}")?;
    let mut install = project.command("npm")?;
    install.args(["install", "--offline", "--no-audit", "--no-fund", "--loglevel=error"]);
    run(install.arg(project.file("cairn-", ".tgz")?))?;
    project.generate("ts", ["cases.ts", "earlier.ts"])?;
    project.write("content.ts", include_str!("languages/content.ts"))?;
    project.write("driver.ts", include_str!("languages/driver.ts"))?;
    project.write("events.ts", include_str!("languages/events.ts"))?;
    project.write("events.test.ts", include_str!("languages/events.test.ts"))?;
    project.write("rules.test.ts", include_str!("languages/rules.test.ts"))?;
    let compiler = tools("node-package").join("node_modules");
    let mut compile = project.command(node())?;
    compile
        .arg(compiler.join("typescript/bin/tsc"))
        .args(["--strict", "--noUnusedLocals", "--noUnusedParameters", "--noImplicitReturns"])
        .args(["--exactOptionalPropertyTypes", "--noUncheckedIndexedAccess", "--types", "node"])
        .args(["--target", "es2025", "--module", "nodenext", "--typeRoots"])
        .arg(compiler.join("@types"));
    run(compile.args(["driver.ts", "events.ts", "events.test.ts", "rules.test.ts"]))?;
    project.write("commonjs.ts", include_str!("languages/commonjs.ts"))?;
    let mut check = project.command(node())?;
    check
        .arg(tools("express").join("node_modules/typescript5/bin/tsc"))
        .arg("--typeRoots")
        .arg(compiler.join("@types"));
    check.args(["--module", "commonjs", "--strict", "--noEmit", "--skipDefaultLibCheck"]);
    run(check.arg("commonjs.ts"))?;
    let script = |file: &str| -> Result<Command> {
        let mut command = project.command(node())?;
        command.arg(file);
        Ok(command)
    };
    project.run_cases(&|| script("driver.js"))?;
    let exit_cases = [("fail slowly", false), ("outlive rules", true)];
    exits::check_cases(&project, &|| script("driver.js"), &exit_cases)?;
    run(&mut script("rules.test.js")?)?;
    run(&mut script("events.test.js")?)?;
    events::check(&|| script("events.js"))?;
    events::check_exit_without_agent(&|| script("events.js"))?;
    events::check_discovery(&|| script("events.js"))
}

fn node() -> OsString {
    std::env::var_os("CAIRN_NODE").unwrap_or_else(|| "node".into())
}

#[test]
#[ignore = "needs node and npm"]
fn node_doc_examples_work() -> Result<()> {
    let project = Project::start(starter_rules)?;
    project.package("npm")?;
    project.run_docs("Node", &[], &[])?;
    project.run_docs_in(events::MANUAL, "Node", &[], &[])
}

/// Unmodified OpenFeature providers read the live version.
#[test]
#[ignore = "needs node and python3"]
fn stock_clients_read_a_parameter_and_a_rule() -> Result<()> {
    // The clients ask for a fixed time in the morning.
    let project = Project::start(|folder| starter_rules_at(folder, 20))?;
    let folder = tools("openfeature-node");
    // Node looks for packages beside the script.
    std::os::unix::fs::symlink(folder.join("node_modules"), project.path().join("node_modules"))?;
    project.write("ask.mjs", include_str!("languages/openfeature/ask.mjs"))?;
    project.write("ask.py", include_str!("languages/openfeature/ask.py"))?;
    let mut clients = Vec::new();
    for (program, script) in [(node(), "ask.mjs"), ("python3".into(), "ask.py")] {
        let mut client = project.command(program)?;
        client.arg(script).env("PYTHONPATH", tools("openfeature"));
        let mut client = client.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let responses = BufReader::new(client.stdout.take().context("no stdout")?).lines();
        clients.push((script, client, responses));
    }
    let rules = project.path().join("my-game/spawns.rules.hcl");
    let before = std::fs::read_to_string(&rules)?;
    for (default, spawned) in [(3, 12), (5, 20)] {
        std::fs::write(&rules, before.replace("default = 3", &format!("default = {default}")))?;
        let (started, expected) =
            (Instant::now(), format!("{default} STATIC true {spawned} true FLAG_NOT_FOUND"));
        for (script, client, responses) in &mut clients {
            // Clients get the old values until the change is live.
            loop {
                writeln!(client.stdin.as_mut().context("no stdin")?, "again")?;
                let response = responses.next().context("the client exited")??;
                if response == expected {
                    break;
                }
                ensure!(started.elapsed() < TIMEOUT, "{script} printed {response}, not {expected}");
            }
        }
    }
    for (_, mut client, _) in clients {
        drop(client.stdin.take());
        ensure!(client.wait()?.success());
    }
    Ok(())
}

#[test]
#[ignore = "needs c++ and tar"]
fn c_and_cpp_doc_examples_work() -> Result<()> {
    let project = Project::start(starter_rules)?;
    project.package("c")?;
    project.run_docs("C", &[], &[])?;
    let cmake = program("CAIRN_CMAKE", "cmake", "cmake")?;
    project.run_docs("C++", &[], &[cmake.parent().context("a folder")?])?;
    project.run_docs_in(events::MANUAL, "C", &[], &[])?;
    project.run_docs_in(events::MANUAL, "C++", &[], &[])
}

#[test]
#[ignore = "needs mono and tar"]
fn csharp_doc_examples_work() -> Result<()> {
    let project = Project::start(starter_rules)?;
    project.package("csharp")?;
    let programs = [program("CAIRN_MCS", "mcs", "mono")?, program("CAIRN_MONO", "mono", "mono")?];
    let folders: Vec<_> = programs.iter().filter_map(|program| program.parent()).collect();
    project.run_docs("C#", &[], &folders)?;
    project.run_docs_in(events::MANUAL, "C#", &[], &folders)
}

#[test]
#[ignore = "needs python3"]
fn python_doc_examples_work() -> Result<()> {
    let project = Project::start(starter_rules)?;
    project.package("wheel")?;
    let site = project.path().join("site").into_os_string();
    let environment = [("PIP_TARGET", site.clone()), ("PYTHONPATH", site)];
    project.run_docs("Python", &environment, &[])?;
    project.run_docs("A server without frames", &environment, &[])?;
    project.run_docs("Stop on SIGTERM", &environment, &[])?;
    project.run_docs_in(events::MANUAL, "Python", &environment, &[])
}

/// The manual must contain the `game-in-rust` binary verbatim.
#[test]
fn rust_doc_example_works() -> Result<()> {
    let section = MANUAL.split("\n## ").find(|text| text.starts_with("Rust\n"));
    let blocks = blocks(section.context("no section Rust")?);
    let program = blocks.iter().find(|(info, _)| info == "rust src/main.rs");
    let (_, program) = program.context("no program in Rust")?;
    ensure!(program == include_str!("../../src/bin/game-in-rust.rs"), "the manual differs");
    let (_, console) = blocks.iter().find(|(info, _)| info == "console").context("no commands")?;
    let project = Project::start(starter_rules)?;
    let stdout = run(&mut project.command(env!("CARGO_BIN_EXE_game-in-rust"))?)?;
    ensure!(commands(console).iter().any(|(_, expected)| *expected == stdout), "got {stdout}");
    Ok(())
}

//! The jar, on the class path of an empty project.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use super::{Project, cases, contract, events, pins, run, shared_rules, starter_rules, tools};

const JAR: &str = concat!("cairn-game-", env!("CARGO_PKG_VERSION"), ".jar");
/// Short-lived JVMs use less CPU without the optimizing compiler.
pub(super) const JVM_OPTIONS: (&str, &str) =
    ("JAVA_TOOL_OPTIONS", "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC");

/// One test, so that the package is built once.
#[test]
#[ignore = "needs a JDK"]
fn java_passes_the_shared_cases_the_manual_and_events() -> Result<()> {
    let bin = std::env::var_os("CAIRN_JDK").map_or_else(|| tools("jdk"), PathBuf::from).join("bin");
    let project = Project::start(shared_rules)?;
    project.package("java")?;
    project.generate("java", ["Cases.java", "Earlier.java"])?;
    let drivers = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/languages/java");
    let mut compile = project.command(bin.join("javac"))?;
    compile.envs([JVM_OPTIONS]).args(["--release", "22", "-cp", JAR, "-d", "classes"]);
    compile.args(["-Xlint:all", "-Xdoclint:all,-missing", "-Werror", "Cases.java", "Earlier.java"]);
    for file in std::fs::read_dir(drivers)? {
        compile.arg(file?.path());
    }
    run(&mut compile)?;

    project
        .write("Old.java", "class Old { void f(cairn.game.Rules rules) { rules.decide(); } }")?;
    let mut compile = project.command(bin.join("javac"))?;
    let old = compile.envs([JVM_OPTIONS]).args(["-cp", JAR, "Old.java"]).output()?;
    let errors = String::from_utf8(old.stderr)?;
    ensure!(!old.status.success() && errors.contains("CallItOnTheResultOfBegin"), "{errors}");

    let temporary = project.path().join("tmp");
    std::fs::create_dir(&temporary)?;
    let java = |arguments: &[&str]| {
        let mut java = project.command(bin.join("java"))?;
        java.envs([JVM_OPTIONS])
            .args(["--enable-native-access=ALL-UNNAMED", "-Djava.io.tmpdir=tmp"]);
        java.args(["-cp", &format!("classes:{JAR}")]).args(arguments);
        anyhow::Ok(java)
    };
    contract::check(&project, java(&["Driver"])?)?;
    let rules = cases().join("rules").display().to_string();
    project.cli()?.ok(&["build", &rules, "--version", "1.0.0", "--out", "cases.bundle"]);
    let as_module =
        ["-p", JAR, "--add-modules=cairn.game", "--enable-native-access=cairn.game", "Safety"];
    run(java(&as_module)?.arg(project.ready_field("/channel")?))?;
    run(&mut java(&["-XX:SoftRefLRUPolicyMSPerMB=0", "Reload"])?)?;
    for property in ["-Dos.arch=riscv64", "-Dcairn.library=missing.so"] {
        let errors = String::from_utf8(java(&[property, "Events", "publish"])?.output()?.stderr)?;
        ensure!(
            errors.contains("UnsatisfiedLinkError") && errors.contains("-Dcairn.library"),
            "{errors}"
        );
    }
    project.run_cases(&|| java(&["Driver"]))?;
    pins::check(&project, java(&["Driver"])?)?;
    ensure!(temporary.read_dir()?.count() == 0, "the extracted library was left behind");
    // Otherwise each of these many processes would extract the library again.
    let library = cairn_harness::artifacts::c_library("so")?;
    let library = format!("-Dcairn.library={}", library.display());
    events::check(&|| java(&[library.as_str(), "Events"]))?;

    let manual = Project::start(starter_rules)?;
    std::fs::copy(project.path().join(JAR), manual.path().join(JAR))?;
    let environment = [(JVM_OPTIONS.0, JVM_OPTIONS.1.into())];
    manual.run_docs("Java", &environment, &[&bin])?;
    manual.run_docs_in(events::MANUAL, "Java", &environment, &[&bin])
}

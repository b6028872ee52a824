//! Node's middleware, with Express.

use anyhow::Result;
use cairn_harness::{Cli, slot};

use super::services::roll_out;
use super::{Project, events, node, run, starter_rules, tools};
use crate::control::fixture::{Cluster, assert_contains};

/// Installs the package and Express into a new project, and compiles `source` to `main.js`.
fn compiled(source: &str) -> Result<Project> {
    let project = Project::start(starter_rules)?;
    project.package("npm")?;
    project.write("package.json", "{\"type\": \"module\"}")?;
    let mut install = project.command("npm")?;
    install.args(["install", "--offline", "--no-audit", "--no-fund", "--loglevel=error"]);
    run(install.arg(project.file("cairn-", ".tgz")?))?;
    for name in ["express", "express4", "@types"] {
        let package = format!("node_modules/{name}");
        std::os::unix::fs::symlink(tools("express").join(&package), project.path().join(&package))?;
    }
    project.write("main.ts", source)?;
    let mut compile = project.command(node())?;
    compile
        .arg(tools("node-package").join("node_modules/typescript/bin/tsc"))
        .args(["--strict", "--exactOptionalPropertyTypes", "--noUncheckedIndexedAccess"])
        .args(["--target", "es2025", "--module", "nodenext", "--types", "node", "main.ts"]);
    run(&mut compile)?;
    Ok(project)
}

#[test]
#[ignore = "needs node and npm"]
fn the_express_middleware_counts_each_kind_of_request() -> Result<()> {
    let project = compiled(include_str!("express/middleware.test.ts"))?;
    run(project.command(node())?.arg("main.js")).map(drop)
}

#[test]
#[ignore = "long: needs node and npm; CI runs the same rollouts with Flask"]
fn a_healthy_express_service_passes_and_one_that_throws_is_quarantined() -> Result<()> {
    let (_slot, project) = (slot::take(), compiled(include_str!("express/service.ts"))?);
    let service = |mode: &str, cluster: &Cluster, host: usize| -> Result<Cli> {
        let address = format!("http://{}", cluster.api(host)?);
        let program = Cli::new(std::path::PathBuf::from(node())).env("CAIRN_ADDR", address);
        Ok(program.arg(project.path().join("main.js")).arg(mode))
    };
    events::block_on(async {
        // The bake time outlasts the timeout of the service's quiet stream.
        let healthy =
            roll_out(&project, |cluster, host| service("healthy", cluster, host), "--bake 13s", 0);
        let harmful =
            roll_out(&project, |cluster, host| service("harmful", cluster, host), "--bake 8s", 4);
        let (_, history) = tokio::try_join!(healthy, harmful)?;
        assert_contains(&history, &["node-1", "gate.requests"])
    })
}

//! The recipe for grpc-go in the Go module's README.

use anyhow::{Context as _, Result};

use super::go::go_command;
use super::{Project, WORKSPACE, run, starter_rules, tools};

#[test]
#[ignore = "long: compiles grpc-go"]
fn the_recipe_for_grpc_counts_calls_by_their_status() -> Result<()> {
    let project = Project::start(starter_rules)?;
    let readme = std::fs::read_to_string(format!("{WORKSPACE}/sdk/go/README.md"))?;
    let mut blocks = readme.split("```").filter_map(|block| block.strip_prefix("go\n"));
    let recipe = blocks.find(|block| block.contains("func cairnOptions")).context("no recipe")?;
    project.write("recipe.go", recipe)?;
    project.write("grpc_test.go", include_str!("go/grpc_test.go"))?;
    project.write("main.go", include_str!("events.go"))?;
    project.write("main_test.go", include_str!("events_test.go"))?;
    project.write("rules_test.go", include_str!("rules_test.go"))?;

    // Debian's packages form a GOPATH, and are no modules.
    let own = project.path().join("gopath");
    std::fs::create_dir_all(own.join("src/cairn.example"))?;
    std::os::unix::fs::symlink(format!("{WORKSPACE}/sdk/go"), own.join("src/cairn.example/cairn"))?;
    let path = std::env::join_paths([own, tools("grpc-go").join("usr/share/gocode")])?;
    let mut test = go_command(&project)?;
    test.env("GO111MODULE", "off").env("GOPATH", path);
    run(test.args(["test", "-vet=all", "-count=1", "-timeout=2m", "-run=GRPC", "."])).map(drop)
}

//! The NuGet package, added to a project from `dotnet new console`, with nullable warnings as errors.

use std::path::PathBuf;

use anyhow::{Context, Result};

use super::{Project, contract, events, pins, run, shared_rules, starter_rules, tools};

const NO_FEEDS: &str = "<configuration><packageSources><clear/></packageSources></configuration>";
/// The build tools exit before recompiling their hot methods pays off.
pub(super) const NO_TIER_UP: (&str, &str) = ("DOTNET_TC_CallCounting", "0");

/// One test, so that the package is built once.
#[test]
#[ignore = "needs dotnet"]
fn dotnet_passes_the_manual_the_shared_cases_and_events() -> Result<()> {
    let fetched = || tools("dotnet").join("bin/dotnet");
    let dotnet = std::env::var_os("CAIRN_DOTNET").map_or_else(fetched, PathBuf::from);
    let manual = Project::start(starter_rules)?;
    manual.package("nuget")?;
    manual.write("nuget.config", NO_FEEDS)?;
    let environment = [
        // A shared cache would supply an earlier build with the same version number.
        ("NUGET_PACKAGES", manual.path().join(".packages").into_os_string()),
        ("TreatWarningsAsErrors", "true".into()),
        (NO_TIER_UP.0, NO_TIER_UP.1.into()),
    ];
    manual.run_docs(".NET", &environment, &[dotnet.parent().context("a folder")?])?;

    let project = Project::start(shared_rules)?;
    for file in ["Game.csproj", "nuget.config"] {
        std::fs::copy(manual.path().join(file), project.path().join(file))?;
    }
    project.generate("csharp", ["Cases.cs", "Earlier.cs"])?;
    // The drivers are shared with Mono, whose C# 7.2 has no nullable annotations.
    for (file, text) in [
        ("Driver.cs", include_str!("Driver.cs")),
        ("ContentDriver.cs", include_str!("ContentDriver.cs")),
        ("Contract.cs", include_str!("Contract.cs")),
        ("EventsDriver.cs", include_str!("EventsDriver.cs")),
        ("Program.cs", include_str!("Program.cs")),
    ] {
        project.write(file, &format!("#nullable disable\n{text}"))?;
    }
    let build = ["build", "--output", "out", "-p:StartupObject=Program"];
    run(project.command(&dotnet)?.envs(environment).args(build))?;
    let driver = |name: &str| {
        let mut driver = project.command(&dotnet)?;
        driver.args(["out/Game.dll", name]);
        anyhow::Ok(driver)
    };
    events::check_wrapper(&project, &|| driver("EventsDriver"))?;
    contract::check(&project, driver("Driver")?)?;
    project.run_cases(&|| driver("Driver"))?;
    pins::check(&project, driver("Driver")?)
}

//! In every wrapper of the C library, a pin keeps its version and obeys kill switches.
//!
//! A driver's `pin PLACE` pins the addressed rules, for later requests with `at=PLACE`.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::dialogue::Dialogue;
use super::{Project, TIMEOUT, cases, run};

/// Changes the live version, so it must follow the shared cases.
pub(super) fn check(project: &Project, driver: Command) -> Result<()> {
    let mut game = Dialogue::start(project, driver)?;
    assert_eq!(game.send("pin old/")?, "pinned");

    run(project.command("cp")?.arg("-R").arg(cases().join("rules")).arg("next"))?;
    for (file, old, new) in [
        ("next/cases.rules.hcl", "rate(logins) < 5", "rate(logins) < 9"),
        ("next/cases.rules.hcl", "default = 100", "default = 200"),
        ("next/content.rules.hcl", "[10, -20, 1000]", "[7]"),
    ] {
        let text = std::fs::read_to_string(project.path().join(file))?;
        project.write(file, &text.replace(old, new))?;
    }
    project.cli()?.ok("publish next --version 10.0.0");
    project.cli()?.ok("rollout 10.0.0 --reason test");
    tick_until(&mut game, "/", "param coins", "200")?;
    assert_eq!(game.send("pin new/")?, "pinned");

    project.cli()?.ok("kill night_luck --reason test");
    let login = "eval login now=1795208399999 seed=2 player=14 rate.logins=5";
    for (place, fired, coins, rewards) in
        [("old/", "", "100", "[10,-20,1000]"), ("new/", "greeting", "200", "[7]")]
    {
        tick_until(&mut game, place, login, &format!("fired={fired} off=night_luck"))?;
        assert_eq!(game.send(&format!("param coins at={place}"))?, coins);
        assert_eq!(game.send(&format!("value rewards at={place}"))?, rewards);
    }
    game.finish()
}

fn tick_until(game: &mut Dialogue, place: &str, request: &str, prefix: &str) -> Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        game.send(&format!("tick now at={place}"))?;
        let response = game.send(&format!("{request} at={place}"))?;
        if response.starts_with(prefix) {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "{request} at={place}: {response}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

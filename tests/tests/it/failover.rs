//! The command line with several addresses.

use anyhow::Result;
use cairn_harness::slot;
use cairn_tests::check::until;
use cairn_tests::fleet::{CHANNEL, Fleet, Role};

use crate::BINARY;

const RULES: &str = "ruleset \"treasure_hunt\" {\n  dialect = 1\n  context = \"hunt@1\"\n}\n\
                     param \"gold\" {\n  type = int\n  default = 1\n  range = [0, 9]\n}\n";

#[tokio::test(flavor = "multi_thread")]
async fn commands_continue_at_the_next_address_when_an_agent_dies() -> Result<()> {
    let _slot = slot::take();
    let mut fleet = Fleet::builder(BINARY).start(2).await?;
    let rules = fleet.path("hunt.rules.hcl");
    std::fs::write(&rules, RULES)?;
    fleet.deploy(&rules, "1.0.0").await?;
    fleet.cli(0)?.arg("publish").arg(&rules).ok("--version 1.0.1").await?;
    fleet.cli(0)?.ok("rollout 1.0.1 --steps label=node-1,100% --bake 1h30m --reason r").await?;
    let addresses = format!("http://{},http://{}", fleet.api(1)?, fleet.api(0)?);
    let cli = fleet.offline_cli().agent(addresses);

    let mut watch = cli.spawn("rollout status --watch")?;
    watch.until_stderr("1.0.1").await?;
    fleet.agents[1].kill().await?;
    let _abort = cli.spawn("rollout abort --reason r")?;
    watch.exits(4).await?;
    cli.arg("publish").arg(&rules).ok("--version 1.0.2").await?;
    fleet.assert_serves(0, CHANNEL, "1.0.0").await?;

    // The default channel does not depend on the agent that answers.
    fleet.add(Role::SeedsOnly, &["treasure_hunt/test"], &[]).await?;
    fleet.cli(0)?.ok("history").await?;
    until("the channel is ambiguous", async || {
        Ok(cli.run("history").await?.stderr.contains("the fleet has 2 channels"))
    })
    .await
}

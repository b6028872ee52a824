//! Kills, rollbacks and new consumers while an agent or a controller restarts.

use anyhow::{Context, Result, ensure};
use cairn_harness::{http, slot};
use cairn_tests::check::{items, until};
use cairn_tests::fleet::{CHANNEL, Fleet, Node, Role, small_rules};
use serde_json::json;

use crate::BINARY;

/// Starts an embedded controller and `hosts_count` agents, with 1.0.1 live after 1.0.0.
async fn fleet(hosts_count: usize) -> Result<Fleet> {
    let mut fleet = Fleet::builder(BINARY).start(1).await?;
    for _ in 0..hosts_count {
        fleet.add(Role::SeedsOnly, &[CHANNEL], &[]).await?;
    }
    for version in ["1.0.0", "1.0.1"] {
        fleet.deploy(&small_rules(), version).await?;
    }
    Ok(fleet)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: fills an event log that takes seconds to read"]
async fn a_restarting_agent_takes_a_kill_before_it_has_read_its_event_log() -> Result<()> {
    let _slot = slot::take();
    let mut fleet = fleet(1).await?;
    for batch in 0..200 {
        let event =
            |n| json!({"topic": "t", "payload": 1, "key": {"scope": "s", "n": batch * 256 + n}});
        let events = Vec::from_iter((0..256).map(event));
        fleet.agents[1].post("/v1/events/batch", json!({"events": events})).await?;
    }
    fleet.stop(1).await?;
    fleet.cli(0)?.ok("kill reward --reason incident").await?;
    fleet.cli(0)?.ok("rollback --reason incident").await?;
    fleet.start(1).await?;
    fleet.await_live(CHANNEL, "1.0.0").await?;
    fleet.await_convergence().await?;

    let log = std::fs::read_to_string(fleet.agents[1].log())?;
    let position = |message| log.rfind(message).with_context(|| format!("no `{message}`"));
    for message in ["kill switch changed", "directive accepted"] {
        ensure!(position(message)? < position("agent started")?, "`{message}` came late");
    }

    // A canary reports itself before it activates, which it cannot do yet.
    fleet.stop(1).await?;
    fleet.cli(0)?.ok("rollout 1.0.1 --steps 100% --bake 10m --override --reason test").await?;
    fleet.start(1).await?;
    fleet.await_version(1, CHANNEL, "1.0.1").await?;
    let log = std::fs::read_to_string(fleet.agents[1].log())?;
    ensure!(
        log.rfind(" active channel=") > log.rfind("agent started"),
        "it became a canary unseen"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: a controller waits for a lost host"]
async fn a_controllers_wait_fails_no_short_command_and_hides_no_event() -> Result<()> {
    let _slot = slot::take();
    let mut fleet = fleet(2).await?;
    let census = fleet.agents[0].state().join(cairn_agent::agent::CENSUS_FILE);
    let is_listed = async || {
        Ok(String::from_utf8_lossy(&std::fs::read(&census).unwrap_or_default()).contains("node-2"))
    };
    until("the controller has recorded its hosts", is_listed).await?;
    fleet.agents[2].kill().await?;
    fleet.await_membership().await?;
    fleet.agents[0].stop().await?;
    fleet.launch(0).await?;
    let pod =
        fleet.prepare(Node::new(Role::SeedsOnly, &[CHANNEL]).settings(&["--ephemeral"])).await?;
    fleet.launch(pod).await?;
    fleet.await_membership().await?;
    fleet.await_version(pod, CHANNEL, "1.0.1").await?;

    let endpoint = fleet.agents[pod].endpoint()?;
    let poll = async || {
        http::send(endpoint.clone(), "GET", "/v1/events?consumer=game&wait=1s", &[], "").await
    };
    let consumer = async {
        // The answer, usually a 503, shows that the agent has had the request.
        poll().await?;
        fleet.agents[1].post("/v1/events", json!({"topic": "dragon", "payload": 1})).await?;
        let has_event = async || {
            let page = poll().await?.json()?;
            Ok(items(&page["events"]).iter().any(|event| event["topic"] == "dragon"))
        };
        until("the pod's game gets the event", has_event).await
    };
    let commands = async {
        for command in ["kill reward", "rollback"] {
            let output =
                fleet.cli(0)?.run(&format!("{command} --reason test --timeout 5s")).await?;
            ensure!(output.code() == Some(0) && output.text().contains("node-2"), "{output}");
        }
        Ok(())
    };
    tokio::try_join!(consumer, commands).map(drop)
}

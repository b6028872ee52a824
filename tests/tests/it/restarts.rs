//! Kills, rollbacks and new consumers while an agent or a controller restarts.

use anyhow::{Context, Result, ensure};
use cairn_harness::{http, slot};
use cairn_tests::agent::Agent;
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

/// Starts an embedded controller whose live version has no timer, so that only the test publishes events.
async fn quiet_fleet() -> Result<Fleet> {
    let fleet = Fleet::builder(BINARY).start(1).await?;
    let rules = tempfile::tempdir()?;
    let source = "ruleset \"treasure_hunt\" {\ndialect = 1\ncontext = \"quiet@1\"\n}\n\
                  param \"coins\" {\ntype = int(0, 9)\ndefault = 1\n}\n";
    std::fs::write(rules.path().join("quiet.rules.hcl"), source)?;
    fleet.deploy(rules.path(), "1.0.0").await?;
    Ok(fleet)
}

/// Publishes so many events that an unoptimised agent needs seconds to read them.
async fn fill_log(agent: &Agent) -> Result<()> {
    for batch in 0..200 {
        let event =
            |n| json!({"topic": "t", "payload": 1, "key": {"scope": "s", "n": batch * 256 + n}});
        let events = Vec::from_iter((0..256).map(event));
        agent.post("/v1/events/batch", json!({"events": events})).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: fills an event log that takes seconds to read"]
async fn a_restarting_agent_takes_a_kill_before_it_has_read_its_event_log() -> Result<()> {
    let _slot = slot::take();
    let mut fleet = fleet(1).await?;
    fill_log(&fleet.agents[1]).await?;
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: fills an event log that takes seconds to read"]
async fn a_consumer_that_asks_while_the_log_is_read_gets_a_gap_only_if_it_misses_an_event()
-> Result<()> {
    let _slot = slot::take();
    let mut fleet = quiet_fleet().await?;
    let dir = tempfile::tempdir()?;
    let socket = dir.path().join("socket");
    fleet.add(Role::SeedsOnly, &[CHANNEL], &["--socket", &socket.to_string_lossy()]).await?;
    fleet.await_version(1, CHANNEL, "1.0.0").await?;
    fill_log(&fleet.agents[1]).await?;
    let dragon = json!({"topic": "dragon", "payload": 1});
    for (name, is_busy) in [("quiet", false), ("busy", true)] {
        fleet.await_convergence().await?;
        fleet.stop(1).await?;
        fleet.agents[0].post("/v1/events", &dragon).await?;
        let [controller, host] = &mut fleet.agents[..] else { unreachable!() };
        let log = host.log();
        let path = format!("/v1/events?consumer={name}&channel={CHANNEL}");
        let consumer = async {
            let waits = || {
                let log = std::fs::read_to_string(&log).unwrap_or_default();
                log.lines().any(|line| line.contains("a consumer waits") && line.contains(name))
            };
            // The first request is given up, as after a client's timeout.
            let ask = async || Ok(http::send(socket.clone(), "GET", &path, &[], "").await.is_ok());
            tokio::select! {
                _ = until("an answer", ask) => anyhow::bail!("the log was read before the request"),
                noted = until("the agent has the request", async || Ok(waits())) => noted?,
            }
            if is_busy {
                controller.post("/v1/events", &dragon).await?;
            }
            Ok(())
        };
        tokio::try_join!(host.start(), consumer)?;
        fleet.await_convergence().await?;
        let page = fleet.agents[1].get(&format!("{path}&wait=1s")).await?;
        // If the log was read before the second event, that is delivered.
        let told_count = items(&page["events"]).len() + usize::from(!page["gap"].is_null());
        ensure!(told_count == usize::from(is_busy), "{name}: {page}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: a sidecar waits for its first peer"]
async fn a_slow_first_connection_causes_no_gap_in_a_quiet_fleet() -> Result<()> {
    let _slot = slot::take();
    let mut fleet = quiet_fleet().await?;
    fleet.agents[0].post("/v1/events", json!({"topic": "dragon", "payload": 1})).await?;
    fleet.agents[0].proxy().pause();
    let pod =
        fleet.prepare(Node::new(Role::SeedsOnly, &[CHANNEL]).settings(&["--ephemeral"])).await?;
    fleet.launch(pod).await?;
    let (endpoint, path) = (fleet.agents[pod].endpoint()?, "/v1/events?consumer=game");
    let first = http::send(endpoint, "GET", path, &[], "").await?;
    ensure!(first.status == 503, "{}", first.text());
    fleet.agents[0].proxy().resume();
    fleet.await_convergence().await?;
    let page = fleet.agents[pod].get(path).await?;
    ensure!(items(&page["events"]).is_empty() && page["gap"].is_null(), "{page}");
    Ok(())
}

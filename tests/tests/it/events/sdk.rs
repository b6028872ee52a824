//! The Rust SDK's publisher and consumer, which the C library wraps, against a real agent.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use cairn_sdk::events::{Consumer, Error, Event, Kind, Message, Outcome, Publisher, Subscription};

use crate::control::fixture::{Cluster, PROD, eventually};

const TIMEOUT: Duration = Duration::from_secs(60);

async fn start(settings: &[&str]) -> Result<(Cluster, String)> {
    let mut cluster = Cluster::embedded().await?;
    cluster.add_agent(&[PROD], settings).await?;
    let agent = cluster.state(0).display().to_string();
    Ok((cluster, agent))
}

fn next(consumer: &Consumer) -> Result<Message> {
    consumer.wait(TIMEOUT)?.with_context(|| format!("{:?}", consumer.health()))
}

fn subscribe(agent: &str) -> Result<Consumer> {
    let consumer = Consumer::open(agent, Subscription::new("eu/7 &topics=ä%\r\n"))?;
    ensure!(matches!(next(&consumer)?.kind, Kind::Subscribed { .. }));
    Ok(consumer)
}

/// Requires the next message to have this payload, and returns its sequence number.
fn expect_event(consumer: &Consumer, payload: &str) -> Result<u64> {
    match next(consumer)? {
        Message { kind: Kind::Event(event), sequence, .. } if event.payload == payload => {
            Ok(sequence)
        }
        other => bail!("{other:?}, expected {payload}"),
    }
}

fn next_outcome(publisher: &Publisher) -> Result<String> {
    Ok(match publisher.wait(TIMEOUT).context("no receipt")?.outcome {
        Outcome::Stored(_) => "stored".to_owned(),
        Outcome::Failed(problem) => format!("failed {}", problem.code),
        Outcome::Unknown(problem) => format!("unknown {}", problem.code),
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn full_queue_refuses_events_and_drains_when_agent_starts() -> Result<()> {
    let mut cluster = Cluster::embedded().await?;
    let agent = cluster.path("node-0").display().to_string();
    let publisher = Publisher::open(&agent)?;
    let long = "1".repeat((16 << 10) + 1);
    for (topic, payload) in [("", "1"), (&long[..129], "1"), ("t", &long), ("t", "1},{")] {
        assert!(matches!(publisher.publish(Event::new(topic, payload)), Err(Error::Invalid(_))));
    }
    for ticket in 1..=4_096 {
        // The large payloads together exceed the size limit of one request.
        let payload = if ticket < 100 { &long[1..] } else { "1" };
        assert_eq!(publisher.publish(Event::new("t", payload))?, ticket);
    }
    assert!(matches!(publisher.publish(Event::new("t", "1")), Err(Error::Full { limit: 4_096 })));
    assert!(matches!(publisher.flush(Duration::ZERO), Err(Error::Timeout(_))));
    assert_eq!((publisher.poll(), publisher.health().pending), (None, 4_096));

    let short_timeout = Publisher::open_with(&agent, 0, Duration::from_millis(100))?;
    short_timeout.publish(Event::new("t", "1"))?;
    assert!(next_outcome(&short_timeout)?.starts_with("failed"));

    cluster.add_agent(&[PROD], &[]).await?;
    publisher.close(TIMEOUT)?;
    assert_eq!(cluster.status(0).await?["log"]["events"], 4_096);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn every_publish_has_its_own_result() -> Result<()> {
    let (_cluster, agent) = start(&[]).await?;
    let (consumer, publisher) = (subscribe(&agent)?, Publisher::open(&agent)?);
    let multiline = "{\r\n \"data: é\":\n\n\r1.0}";
    let keyed = Event::new("t", multiline).key("raid", 1);
    for event in [keyed, keyed.channel("no/such"), keyed, Event::new("t", "").channel(PROD)] {
        publisher.publish(event)?;
    }
    assert!(matches!(publisher.flush(TIMEOUT), Err(Error::Unconfirmed { ticket: 2, .. })));
    publisher.flush(TIMEOUT)?;
    for expected in ["stored", "failed unknown-channel", "stored", "stored"] {
        assert_eq!(next_outcome(&publisher)?, expected);
    }

    // The agent has no peer, so it stores the event but cannot confirm it.
    let replicated = Publisher::open_with(&agent, 1, Duration::from_secs(2))?;
    replicated.publish(Event::new("t", "1"))?;
    assert_eq!(next_outcome(&replicated)?, "unknown outcome-unknown");
    replicated.close(Duration::ZERO)?;

    publisher.publish(Event::new("t", "2"))?;
    drop(publisher);
    [multiline, "null", "1", "2"]
        .iter()
        .try_for_each(|text| expect_event(&consumer, text).map(drop))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn successor_receives_unacked_events() -> Result<()> {
    let (mut cluster, agent) = start(&[]).await?;
    let (consumer, publisher) = (subscribe(&agent)?, Publisher::open(&agent)?);
    let mut sequences = Vec::new();
    for payload in ["1", "2", "3"] {
        publisher.publish(Event::new("t", payload))?;
        sequences.push(expect_event(&consumer, payload)?);
    }
    consumer.ack(sequences[0])?;
    consumer.flush(TIMEOUT)?;
    cluster.agents[0].kill().await?;
    cluster.launch(0).await?;
    assert_eq!(next(&consumer)?.kind, Kind::Subscribed { new_consumer: false });
    // In the new session, the agent would misread this as an ack of all three events.
    consumer.ack(sequences[1])?;
    assert!(matches!(consumer.close(Duration::from_millis(200)), Err(Error::Timeout(_))));

    let successor = subscribe(&agent)?;
    expect_event(&successor, "2")?;
    expect_event(&successor, "3")?;
    let _replacement = subscribe(&agent)?;
    let Err(Error::Ended(problem)) = successor.wait(TIMEOUT) else { bail!("still subscribed") };
    assert_eq!(problem.code, "consumer-replaced");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn periodic_cursor_saves_lose_and_repeat_nothing() -> Result<()> {
    let (_cluster, agent) = start(&[]).await?;
    let publisher = Publisher::open(&agent)?;
    let payloads: Vec<String> = (0..20).map(|n| n.to_string()).collect();
    let mut saved = (Vec::new(), String::new());
    // The game saves after every fifth event, so the first crash precedes the first periodic save.
    for crash_at in [3, 7, 14, 20] {
        let (mut effects, cursor) = saved.clone();
        let consumer = Consumer::open(&agent, Subscription::new("game").cursor(&cursor))?;
        if cursor.is_empty() {
            saved.1 = next(&consumer)?.cursor;
            for payload in &payloads {
                publisher.publish(Event::new("t", payload))?;
            }
        }
        while effects.len() < crash_at {
            let message = next(&consumer)?;
            consumer.ack(message.sequence)?;
            if let Kind::Event(event) = message.kind {
                effects.push(event.payload);
                if effects.len() % 5 == 0 {
                    saved = (effects.clone(), message.cursor);
                }
            }
        }
        // The worst crash: the agent has stored every acknowledgement, and unsaved effects are lost.
        consumer.close(TIMEOUT)?;
    }
    assert_eq!(saved.0, payloads);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn remounted_directory_resolves_socket_unless_world_writable() -> Result<()> {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    let home = tempfile::tempdir()?;
    let path = |name: &str| home.path().join(name).display().to_string();
    fs::create_dir(path("host"))?;
    let _running = start(&["--games", &path("host/games"), "--socket", &path("host/s")]).await?;
    // A container has another mount point, and no access to the host's loopback interface.
    fs::rename(path("host"), path("pod"))?;
    let file = path("pod/games/live/api");
    fs::write(&file, fs::read_to_string(&file)?.replace("http:", "https:"))?;
    subscribe(&path("pod/games"))?;

    fs::set_permissions(&file, fs::Permissions::from_mode(0o666))?;
    let consumer = Consumer::open(&path("pod/games"), Subscription::new("game"))?;
    eventually(async || {
        let problem = consumer.health().problem.context("the consumer connected")?;
        ensure!(problem.detail.contains("666"), "{problem}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "slow: the agent keeps every event for ten seconds"]
async fn full_log_delays_publisher_and_late_consumer_gets_gap() -> Result<()> {
    const COUNT: u64 = 100;
    let (_cluster, agent) = start(&["--event-log", "1MiB"]).await?;
    let cursor = next(&Consumer::open(&agent, Subscription::new("early"))?)?.cursor;
    let payload = |n| format!("\"{n:16000}\"");
    let publisher = Publisher::open(&agent)?;
    for n in 0..COUNT {
        publisher.publish(Event::new("t", &payload(n)))?;
    }
    publisher.close(TIMEOUT)?;
    eventually(async || {
        let consumer = Consumer::open(&agent, Subscription::new("late").cursor(&cursor))?;
        let Kind::Gap { missed: Some(missed) } = next(&consumer)?.kind else { bail!("no gap") };
        ensure!(matches!(next(&consumer)?.kind, Kind::Subscribed { .. }));
        (missed..COUNT).try_for_each(|n| expect_event(&consumer, &payload(n)).map(drop))
    })
    .await
}

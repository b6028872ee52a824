//! Settings on which hosts disagree become findings, which end with their causes.

use anyhow::Result;
use cairn_harness::receiver::Receiver;
use cairn_harness::slot;
use cairn_tests::check::{items, until};
use cairn_tests::fleet::{CHANNEL, Fleet, Node, Role};
use serde_json::{Value, json};

use crate::BINARY;

/// Waits until agent 0 shows all or none of the findings, each a code and a part of the message.
async fn await_findings(fleet: &Fleet, findings: &[(&str, &str)], are_shown: bool) -> Result<()> {
    until(&format!("{findings:?} are shown: {are_shown}"), async || {
        let status = fleet.status(0).await?;
        Ok(findings.iter().all(|&(code, part)| {
            let is_match =
                |one: &Value| one["code"] == code && one["message"].to_string().contains(part);
            items(&status["findings"]).iter().any(is_match) == are_shown
        }))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn disagreements_are_shown_and_posted_until_they_end() -> Result<()> {
    let _slot = slot::take();
    let receiver = Receiver::start()?;
    let mut fleet = Fleet::builder(BINARY).etcd(&[]).build().await?;
    let secrets = std::fs::read_to_string(fleet.path("keys/cluster.key"))?;
    let header = secrets.lines().next().unwrap_or_default();
    for (trust, start, digit) in [("added", secrets.as_str(), "a"), ("other", header, "b")] {
        fleet.copy_trust_once(trust, &["cluster.key", "controller.key"])?;
        let text = format!("{start}\n{}\n", digit.repeat(64));
        std::fs::write(fleet.path(trust).join("cluster.key"), text)?;
    }
    let ops = json!({"url_file": receiver.url_file(), "findings": "warning"});
    let one = json!({"ops": ops}).to_string();
    let two = json!({"ops": ops, "chat": {"url_file": receiver.url_file()}}).to_string();
    let gates = r#"{"errors":{"command":"echo 1","max":1}}"#;
    let node = |settings: &[&str]| Node::new(Role::AllKeys, &[CHANNEL]).settings(settings);
    fleet.prepare(node(&["--webhooks", &one])).await?;
    let with_chat = fleet.prepare(node(&["--webhooks", &two])).await?;
    let odd = fleet.prepare(node(&["--webhooks", &one, "--gates", gates]).trust("added")).await?;
    fleet.launch_all().await?;
    fleet.await_membership().await?;
    until("etcd has the outbox of chat", async || {
        let outboxes = fleet.etcd_entries("/cairn/v2/notice-outbox/").await?;
        Ok(outboxes.values().any(|one| String::from_utf8_lossy(one).contains("chat")))
    })
    .await?;

    fleet.stop(with_chat).await?;
    let findings = [
        ("secrets_differ", "node-2"),
        ("settings_differ", "gate errors is defined on node-2"),
        ("webhook_missing", "webhook chat"),
    ];
    await_findings(&fleet, &findings, true).await?;
    fleet.stop(odd).await?;
    fleet.start(with_chat).await?;
    await_findings(&fleet, &findings, false).await?;

    // This comes last, because no webhook is missing while a locked-out controller may have it.
    let outsider = fleet.prepare(node(&["--webhooks", &one]).trust("other")).await?;
    fleet.agents[outsider].start().await?;
    let findings = [("controller_locked_out", "controller node-3")];
    await_findings(&fleet, &findings, true).await?;
    until("the lockout is posted", async || {
        Ok(receiver.accepted().iter().any(|one| one["code"] == "controller_locked_out"))
    })
    .await?;
    fleet.stop(outsider).await?;
    await_findings(&fleet, &findings, false).await
}

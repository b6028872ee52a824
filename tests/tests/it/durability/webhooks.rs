//! Notifications need either the controllers' disks or etcd, but not both.

use anyhow::{Result, ensure};
use cairn_harness::receiver::Receiver;
use cairn_harness::slot;
use cairn_tests::check::until;
use cairn_tests::fleet::{Fleet, small_rules};

use crate::BINARY;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn notifications_survive_the_loss_of_all_disks_and_then_of_etcd() -> Result<()> {
    let _slot = slot::take();
    let receiver = Receiver::start()?;
    receiver.respond(503);
    let settings = ["--webhooks".to_owned(), receiver.setting()];
    let mut fleet = Fleet::builder(BINARY).etcd(&[]).settings(&settings).start(3).await?;
    fleet.deploy(&small_rules(), "1.0.0").await?;
    fleet.cli(0)?.ok("kill one --unchecked --reason lifted-soon").await?;
    until("etcd has the message", async || {
        let outboxes = fleet.etcd_entries("/cairn/v2/notice-outbox/").await?;
        Ok(outboxes.values().any(|one| String::from_utf8_lossy(one).contains("lifted-soon")))
    })
    .await?;
    fleet.cli(0)?.ok("unkill one --reason fixed").await?;
    fleet.await_durable().await?;

    fleet.lose_all_disks().await?;
    fleet.await_membership().await?;
    receiver.respond(200);
    let has = |reason: &str| receiver.accepted().iter().any(|one| one["reason"] == reason);
    until("the queue arrives", async || Ok(has("lifted-soon") && has("fixed"))).await?;

    fleet.etcd()?.stop().await?;
    fleet.cli(1)?.ok("kill two --unchecked --reason no-etcd").await?;
    until("the kill arrives", async || Ok(has("no-etcd"))).await?;
    ensure!(receiver.accepted()[0]["event"] == "release", "{:?}", receiver.accepted());
    Ok(())
}

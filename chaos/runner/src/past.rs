//! Gives a fleet its past before the first version: retained events, and earlier releases.

use anyhow::{Context, Result};
use cairn_fixtures::fleet::CHANNEL;
use cairn_harness::{eventually, http};
use serde_json::json;

use crate::fleet::Fleet;
use crate::game::{Version, rules};
use crate::operator::roll_out;
use crate::scenario::Past;
use crate::testbed::KEYS;

const BATCH_COUNT: u32 = 250;

pub(crate) async fn create(past: Past, fleet: &Fleet) -> Result<()> {
    let controller = fleet.host(0);
    let cli = controller.cli().keys(KEYS).channel(CHANNEL).env("CAIRN_ACTOR", "chaos");
    let folder = fleet.testbed.path("rules-past");
    for number in 1..=past.releases {
        // For the games, these equal the first version.
        rules::write(&folder, Version::default(), number.into())?;
        let publish = cli.arg("publish").arg(&folder);
        eventually(async || publish.ok(&format!("--version 0.0.{number}")).await).await?;
        // A host that lags must still get the first version, which is checked.
        roll_out(&cli, &format!("0.0.{number} --reason past --timeout 3s")).await?;
    }
    let endpoint = controller.api.borrow().clone().context("the controller is not running")?;
    for first in (0..past.events).step_by(BATCH_COUNT as usize) {
        let events = (first..past.events.min(first + BATCH_COUNT))
            .map(|number| json!({"topic": "test.past", "payload": format!("{number:0200}")}));
        let body = json!({"events": Vec::from_iter(events)}).to_string();
        let send = || http::send(endpoint.clone(), "POST", "/v1/events/batch", &[], body.clone());
        eventually(async || send().await?.ok()).await?;
    }
    Ok(())
}

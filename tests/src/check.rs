//! Checks on conditions, JSON and text.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use cairn_harness::eventually_within;
use serde_json::Value;

/// Long enough for failure detection to run twice on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(90);

/// Polls `is_reached` until it returns true. Unlike [`cairn_harness::eventually`], stops on error.
pub async fn until(goal: &str, mut is_reached: impl AsyncFnMut() -> Result<bool>) -> Result<()> {
    eventually_within(TIMEOUT, async || match is_reached().await {
        Ok(false) => bail!("waiting until {goal}"),
        result => Ok(result.map(drop)),
    })
    .await?
}

/// The elements of a JSON array. The API omits some arrays when they are empty.
pub fn items(array: &Value) -> &[Value] {
    array.as_array().map_or(&[], Vec::as_slice)
}

/// The first object of a JSON array whose `field` equals `value`.
pub fn find<'a>(array: &'a Value, field: &str, value: &str) -> Result<&'a Value> {
    let found = items(array).iter().find(|item| item[field] == value);
    found.with_context(|| format!("no element with {field} = {value:?} in {array}"))
}

pub fn assert_contains(text: &str, parts: &[&str]) -> Result<()> {
    let missing = parts.iter().find(|part| !text.contains(*part));
    missing.map_or(Ok(()), |part| Err(anyhow!("no {part:?} in: {text}")))
}

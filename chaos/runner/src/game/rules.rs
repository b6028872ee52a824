//! The rule set of the games: a value, the harm, a rule to disable, a timer and a server's file.

use std::path::Path;

use anyhow::Result;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::{Harm, Version};

pub(crate) const RULE: &str = "reward";
pub(crate) const TRIGGER: &str = "wave";
/// The only file of the block `config`. It holds the [`Version`] as JSON.
pub(crate) const FILE: &str = "server.json";

const SOURCE: &str = r#"
ruleset "treasure_hunt" {
  dialect = 1
  context = "treasure_hunt@1"
}

trigger "wave" { fields = {} }

rule "reward" {
  on = wave
  emit "reward" { coins = param.value }
}

timer "beat" {
  every  = "2s"
  missed = "fire"
}

rule "heartbeat" {
  on = timer.beat
  broadcast "beat" {}
}

files "config" { from = "config" }
"#;

/// Writes the source of a version to `folder`, with so many bytes of content that no game reads.
pub(crate) fn write(folder: &Path, version: Version, size: u64) -> Result<()> {
    if size > 0 {
        let mut map = vec![0; size.try_into()?];
        StdRng::seed_from_u64(version.value.into()).fill_bytes(&mut map);
        std::fs::create_dir_all(folder.join("maps"))?;
        std::fs::write(folder.join("maps/world.bin"), map)?;
        std::fs::write(folder.join("maps.rules.hcl"), "files \"maps\" { from = \"maps\" }\n")?;
    }
    let params = [
        ("value", u128::from(version.value)),
        ("harm", version.harm.map_or(0, |harm| harm as u128)),
        ("after_ms", version.after.as_millis()),
        ("share", version.share.into()),
    ];
    let params = params.map(|(name, value)| {
        format!("param \"{name}\" {{\n  type = int(0, 3600000)\n  default = {value}\n}}\n")
    });
    std::fs::create_dir_all(folder.join("config"))?;
    std::fs::write(folder.join("all.rules.hcl"), SOURCE.to_owned() + &params.concat())?;
    Ok(std::fs::write(folder.join("config").join(FILE), serde_json::to_vec(&version)?)?)
}

/// Reads the parameters that [`write()`] declares.
pub(crate) fn read(rules: &cairn_sdk::Version) -> Option<Version> {
    let param = |name: &str| rules.param_raw(rules.param_index(name)?);
    let harm = param("harm")?;
    Some(Version {
        value: param("value")?.try_into().ok()?,
        harm: [Harm::Crash, Harm::Hang, Harm::Fail].into_iter().find(|one| *one as i64 == harm),
        share: param("share")?.try_into().ok()?,
        after: std::time::Duration::from_millis(param("after_ms")?.try_into().ok()?),
    })
}

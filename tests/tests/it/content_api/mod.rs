//! Files, data tables, and text and list parameters through an agent's network interfaces.
#![allow(clippy::disallowed_methods, reason = "real processes run on the real clock")]

mod clients;
mod files;
mod params;
mod socket;
mod tables;

use std::path::PathBuf;

use anyhow::{Context, Result};
use cairn_harness::http::{self, HttpResponse};
use cairn_tests::fleet::Fleet;
use serde_json::{Value, json};

use crate::BINARY;

/// The keys of the table `levels`. With [`STORY_BYTES`], the table spans several pages and socket frames.
const LEVELS: std::ops::Range<i64> = -100..2_400;
const STORY_BYTES: usize = 500;
const PAGE: &str = "<script>fetch('/v1/status')</script>";

/// One agent that serves the rule set of these tests as 1.0.0.
struct ContentAgent {
    fleet: Fleet,
}

impl ContentAgent {
    async fn start() -> Result<ContentAgent> {
        let agent = ContentAgent { fleet: Fleet::builder(BINARY).seed(1).start(1).await? };
        std::fs::create_dir_all(agent.rules().join("config/web"))?;
        agent.write("content.rules.hcl", include_str!("content.rules.hcl"))?;
        agent.write("config/server.txt", "first")?;
        agent.write("config/empty", "")?;
        agent.write("config/web/a page.html", PAGE)?;
        agent.write("config/map.bin", map_bytes())?;
        agent.write("tiers.csv", "rarity,cooldown,tradable\nrare,90s,false\ncommon,1s,true\n")?;
        let story = "x".repeat(STORY_BYTES);
        let levels: String = LEVELS.map(|level| format!("{level},{story}\n")).collect();
        agent.write("levels.csv", format!("level,story\n{levels}"))?;
        agent.write_weapons(7)?;
        agent.release("1.0.0").await?;
        Ok(agent)
    }

    fn rules(&self) -> PathBuf {
        self.fleet.path("rules")
    }

    fn write(&self, file: &str, bytes: impl AsRef<[u8]>) -> Result<()> {
        Ok(std::fs::write(self.rules().join(file), bytes)?)
    }

    /// The last two keys sort differently in UTF-8 and UTF-16.
    fn write_weapons(&self, damage: i64) -> Result<()> {
        let plain = |id| json!({"id": id, "damage": -5, "price": 2, "tags": ["old"], "steps": [0]});
        let axe = json!({
            "note": "two hands", "id": "axe/great", "damage": damage, "price": -0.25,
            "tags": ["sharp", "épée"], "steps": [1, 70_000], "rarity": "common"
        });
        self.write("weapons.json", json!([plain("🗡"), axe, plain("ﬁst")]).to_string())
    }

    async fn release(&self, version: &str) -> Result<()> {
        self.fleet.deploy(&self.rules(), version).await
    }

    async fn get(&self, path: &str, headers: &[(&str, &str)]) -> Result<HttpResponse> {
        http::send(self.fleet.agents[0].api()?, "GET", path, headers, "").await
    }

    /// A successful response, which must match this schema of the OpenAPI document.
    async fn read(&self, path: &str, schema: &str) -> Result<Value> {
        let body = self.get(path, &[]).await?.ok()?;
        let components = &self.get("/openapi.json", &[]).await?.ok()?["components"];
        let schema =
            json!({"$ref": format!("#/components/schemas/{schema}"), "components": components});
        if let Err(error) = jsonschema::validate(&schema, &body) {
            anyhow::bail!("{path} at {}: {error:.300}", error.instance_path());
        }
        Ok(body)
    }

    /// The status, code and hint of an error response.
    async fn error_summary(&self, path: &str) -> Result<String> {
        let problem = self.get(path, &[]).await?.json()?;
        let text = |field: &str| problem[field].as_str().unwrap_or_default();
        Ok(format!("{} {}: {}", problem["status"], text("code"), text("hint")))
    }
}

/// A binary file that spans several socket frames.
fn map_bytes() -> Vec<u8> {
    (0..200_000_u32).map(|at| (at % 251) as u8).collect()
}

fn header<'a>(response: &'a HttpResponse, name: &str) -> Result<&'a str> {
    Ok(response.headers.get(name).with_context(|| format!("no header {name}"))?.to_str()?)
}

//! Text and list parameters over HTTP, over OFREP and on the command line.

use anyhow::{Context, Result};
use cairn_harness::{http, slot};
use serde_json::json;

use super::{ContentAgent, header};

const MOTD: &str = "=1+1 <b>\u{1b}[31m\n";

#[tokio::test(flavor = "multi_thread")]
async fn text_and_lists_are_resolved_by_scope_over_http_and_ofrep() -> Result<()> {
    let _slot = slot::take();
    let agent = ContentAgent::start().await?;
    let all = agent.read("/v1/params?zone=eu", "Params").await?;
    let expected = json!({
        "motd": {
            "type": "text", "value": "Bienvenue 🎉", "origin": "zone", "default": MOTD,
            "overrides": [{"zone": "eu", "value": "Bienvenue 🎉"}]
        },
        "rates": {
            "type": "list", "items": "decimal", "min": -2.0, "max": 10.0, "value": [-1.5, 10.0],
            "origin": "default", "default": [-1.5, 10.0], "overrides": [{"shard": "s1", "value": []}]
        }
    });
    assert_eq!(all["params"], expected);
    assert_eq!(agent.read("/v1/params/rates?shard=s1", "NamedParam").await?["value"], json!([]));
    assert_eq!(
        agent.error_summary("/v1/params/mtod").await?,
        "404 unknown-param: did you mean `motd`?"
    );

    let api = agent.fleet.agents[0].api()?;
    let context = r#"{"context":{"cairn.zone":"eu"}}"#;
    let motd =
        http::send(api, "POST", "/ofrep/v1/evaluate/flags/motd", &[], context).await?.ok()?;
    assert_eq!([&motd["value"], &motd["reason"]], ["Bienvenue 🎉", "TARGETING_MATCH"]);
    let flags = http::send(api, "POST", "/ofrep/v1/evaluate/flags", &[], "").await?.ok()?;
    let values = [0, 1].map(|at| &flags["flags"][at]["value"]);
    assert_eq!(values, [&json!(MOTD), &json!({"items": [-1.5, 10.0]})]);

    let before = agent.get("/v1/params/motd?zone=eu", &[]).await?;
    let known = [("if-none-match", header(&before, "etag")?)];
    agent.write(
        "content.rules.hcl",
        include_str!("content.rules.hcl").replace("Bienvenue", "Salut"),
    )?;
    let poll = agent.get("/v1/params/motd?zone=eu&wait=60s", &known);
    let (after, ()) = tokio::try_join!(poll, agent.release("1.0.1"))?;
    assert_eq!(after.ok()?["value"], "Salut 🎉");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn text_is_escaped_for_terminals_and_spreadsheets() -> Result<()> {
    let _slot = slot::take();
    let agent = ContentAgent::start().await?;
    let rules = agent.rules();
    let local = ["--rules", rules.to_str().context("a path in UTF-8")?];
    for (source, version) in [(&[][..], "1.0.0"), (&local, "0.0.0")] {
        let cairn = async |line: &str| agent.fleet.cli(0)?.args(line).ok(source).await;
        let motd = format!("\"=1+1 <b>\\u001b[31m\\n\" (default, version {version})\n");
        assert_eq!(cairn("eval param.motd").await?, motd);
        let rates = cairn("eval param.rates --shard s1").await?;
        assert_eq!(rates, format!("[] (shard, version {version})\n"));
        let unknown = cairn("eval param.mtod").await.err().context("an error")?.to_string();
        assert!(unknown.contains("did you mean `motd`?"), "{unknown}");
        assert!(cairn("eval cheer").await?.starts_with("fired: cheer"));
        let sheet = format!(
            "\u{feff}Parameter,Type,Zone,Shard,Item,Value\n\
             motd,text,,,,\"'{MOTD}\"\n\
             motd,text,eu,,,Bienvenue 🎉\n\
             rates,list(decimal),,,1,-1.5\n\
             rates,list(decimal),,,2,10.0\n\
             rates,list(decimal),,s1,,\n"
        );
        assert_eq!(cairn("export params").await?, sheet);
    }
    Ok(())
}

//! `/v1/tables`.

use anyhow::{Context, Result};
use cairn_harness::slot;
use serde_json::json;

use super::{ContentAgent, LEVELS, header};

#[tokio::test(flavor = "multi_thread")]
async fn rows_are_read_by_key_and_encoded_like_parameters() -> Result<()> {
    let _slot = slot::take();
    let agent = ContentAgent::start().await?;
    let weapons = &agent.read("/v1/tables", "Tables").await?["tables"]["weapons"];
    assert_eq!((&weapons["key"], &weapons["row_count"]), (&json!("id"), &json!(3)));
    assert_eq!(weapons["key_columns"], json!(["id"]));
    let steps = json!({
        "name": "steps", "type": "list", "items": "int", "min": 0, "max": 70_000, "optional": false
    });
    assert_eq!(weapons["columns"][5], steps);
    assert_eq!(weapons["columns"][6]["values"], json!(["rare", "common"]));

    for (path, row) in [
        (
            "weapons/axe/great",
            r#"{"note":"two hands","id":"axe/great","damage":7,"price":-0.25,"tags":["sharp","épée"],"steps":[1,70000],"rarity":"common"}"#,
        ),
        (
            "weapons/%F0%9F%97%A1",
            r#"{"note":null,"id":"🗡","damage":-5,"price":2.0,"tags":["old"],"steps":[0],"rarity":null}"#,
        ),
        ("tiers/rare", r#"{"rarity":"rare","cooldown":90000,"tradable":false}"#),
    ] {
        let path = format!("/v1/tables/{path}");
        agent.read(&path, "KeyedRow").await?;
        let response = agent.get(&path, &[]).await?;
        let body = String::from_utf8_lossy(&response.body);
        assert!(body.ends_with(&format!("\"row\":{row}}}")), "{body}");
        let again = agent.get(&path, &[("if-none-match", header(&response, "etag")?)]).await?;
        assert_eq!(again.status, 304);
    }
    assert_eq!(agent.read("/v1/tables/levels/-100", "KeyedRow").await?["row"]["level"], -100);

    for (path, refusal) in [
        ("waepons", "404 unknown-table: did you mean `weapons`?"),
        ("weapons/axe/graet", "404 unknown-key: did you mean `axe/great`?"),
        ("tiers/legendary", "404 unknown-key: GET /v1/tables/tiers lists the rows"),
        ("levels/x", "404 unknown-key: the keys of `levels` are integers between -100 and 2399"),
        ("levels?limit=0", "400 bad-query: follow the response's `cursor` to read more rows"),
        ("levels?cursor=5", "400 bad-cursor: pass the `cursor` of the previous page unchanged"),
    ] {
        assert_eq!(agent.error_summary(&format!("/v1/tables/{path}")).await?, refusal);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_are_bounded_and_never_mix_versions() -> Result<()> {
    let _slot = slot::take();
    let agent = ContentAgent::start().await?;
    // The second limit exceeds the table, so only the size ends that page.
    for (limit, page_count) in [(1_000, 3), (10_000, 2)] {
        let (mut keys, mut pages, mut cursor) = (Vec::new(), 0, Some(String::new()));
        while let Some(query) = cursor {
            let page =
                agent.read(&format!("/v1/tables/levels?limit={limit}{query}"), "Rows").await?;
            let rows = page["rows"].as_array().context("rows")?;
            keys.extend(rows.iter().filter_map(|row| row["level"].as_i64()));
            cursor = page["cursor"].as_str().map(|cursor| format!("&cursor={cursor}"));
            pages += 1;
        }
        assert_eq!((pages, keys), (page_count, LEVELS.collect()));
    }

    let first = agent.read("/v1/tables/levels?limit=1", "Rows").await?;
    let digest = first["digest"].as_str().context("a digest")?;
    let beyond = format!("/v1/tables/levels?cursor={}.{digest}", usize::MAX);
    assert_eq!(agent.read(&beyond, "Rows").await?["rows"], json!([]));
    agent.write_weapons(8)?;
    agent.release("1.0.1").await?;
    let cursor = first["cursor"].as_str().context("a cursor")?;
    for path in [format!("levels?cursor={cursor}"), format!("tiers/rare?digest={digest}")] {
        let refusal = agent.error_summary(&format!("/v1/tables/{path}")).await?;
        assert!(refusal.starts_with("409 version-changed"), "{refusal}");
    }
    Ok(())
}

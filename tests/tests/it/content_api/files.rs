//! `/v1/files`.

use anyhow::Result;
use cairn_harness::slot;
use cairn_merkle::Digest;
use serde_json::json;

use super::{ContentAgent, PAGE, header, map_bytes};

#[tokio::test(flavor = "multi_thread")]
async fn files_are_served_verbatim_and_never_as_html() -> Result<()> {
    let _slot = slot::take();
    let agent = ContentAgent::start().await?;
    let files = [
        ("config/empty", Vec::new()),
        ("config/map.bin", map_bytes()),
        ("config/server.txt", b"first".to_vec()),
        ("config/web/a page.html", PAGE.into()),
    ];
    let list = agent.read("/v1/files", "Files").await?;
    for (at, (path, bytes)) in files.iter().enumerate() {
        let etag = Digest::of(bytes);
        assert_eq!(list["files"][at], json!({"path": path, "bytes": bytes.len(), "etag": etag}));
        let file = agent.get(&format!("/v1/files/{}", path.replace(' ', "%20")), &[]).await?;
        assert!(file.status == 200 && file.body == bytes, "{path}: {}", file.status);
        for (name, value) in [
            ("etag", format!("\"{etag}\"").as_str()),
            ("content-length", &bytes.len().to_string()),
            ("content-type", "application/octet-stream"),
            ("x-content-type-options", "nosniff"),
            ("content-disposition", "attachment"),
            ("content-security-policy", "sandbox; default-src 'none'"),
            ("cairn-version", "1.0.0"),
        ] {
            assert_eq!(header(&file, name)?, value, "{name} of {path}");
        }
    }
    for (path, hint) in [
        ("config/sevrer.txt", "did you mean `config/server.txt`?"),
        ("map.bin", "did you mean `config/map.bin`?"),
        ("config/../../state/node.key", "GET /v1/files lists the files"),
    ] {
        let refusal = agent.error_summary(&format!("/v1/files/{path}")).await?;
        assert_eq!(refusal, format!("404 unknown-file: {hint}"));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn long_poll_returns_only_when_its_file_changes() -> Result<()> {
    let _slot = slot::take();
    let agent = ContentAgent::start().await?;
    let first = agent.get("/v1/files/config/server.txt", &[]).await?;
    let known = [("if-none-match", header(&first, "etag")?)];
    let empty = Digest::of(b"").to_string();
    let empty = [("if-none-match", empty.as_str())];
    let releases = async {
        agent.write_weapons(8)?;
        agent.release("1.0.1").await?;
        assert_eq!(agent.get("/v1/files/config/server.txt", &known).await?.status, 304);
        agent.write("config/server.txt", "second")?;
        std::fs::remove_file(agent.rules().join("config/empty"))?;
        agent.release("1.0.2").await
    };
    let (changed, removed, ()) = tokio::try_join!(
        agent.get("/v1/files/config/server.txt?wait=60s", &known),
        agent.get("/v1/files/config/empty?wait=60s", &empty),
        releases
    )?;
    assert_eq!((header(&changed, "cairn-version")?, &changed.body[..]), ("1.0.2", &b"second"[..]));
    assert_eq!(removed.json()?["detail"], "`config/empty` in treasure_hunt 1.0.2");

    let pinned = format!("/v1/files/config/map.bin?digest={}", header(&first, "cairn-digest")?);
    assert!(agent.error_summary(&pinned).await?.starts_with("409 version-changed"));
    Ok(())
}

//! The frames of the socket protocol for a version with content.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use cairn_harness::slot;
use cairn_merkle::Digest;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::ContentAgent;

const VERSION: u32 = 16;
const PIECE: u32 = 20;

async fn open(agent: &ContentAgent, headers: &str) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(agent.fleet.agents[0].api()?).await?;
    let request = format!(
        "GET /v1/socket HTTP/1.1\r\nhost: localhost\r\nconnection: upgrade\r\n\
         upgrade: cairn/1\r\n{headers}\r\n"
    );
    stream.write_all(request.as_bytes()).await?;
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await?);
    }
    ensure!(head.starts_with(b"HTTP/1.1 101"), "{}", String::from_utf8_lossy(&head));
    Ok(stream)
}

/// The next version, and the names of the tables and files that were sent before it.
async fn next_version(stream: &mut TcpStream) -> Result<(Value, Vec<String>)> {
    let mut parts = BTreeMap::<Vec<u8>, Vec<u8>>::new();
    let version: Value = loop {
        let (length, kind) = (stream.read_u32_le().await?, stream.read_u32_le().await?);
        let mut body = vec![0; length as usize];
        stream.read_exact(&mut body).await?;
        if kind == VERSION {
            break serde_json::from_slice(&body)?;
        }
        ensure!(kind == PIECE && length <= 40 + (64 << 10), "kind {kind}, {length} bytes");
        parts.entry(body[..32].to_vec()).or_default().extend(&body[40..]);
    };
    let mut sent = Vec::new();
    for (list, name) in [("tables", "name"), ("files", "path")] {
        for entry in version["content"][list].as_array().into_iter().flatten() {
            let digest: Digest = serde_json::from_value(entry["part"].clone())?;
            if let Some(bytes) = parts.remove(&digest.as_bytes()[..]) {
                assert_eq!(Digest::of(&bytes), digest);
                sent.extend(entry[name].as_str().map(str::to_owned));
            }
        }
    }
    ensure!(parts.is_empty(), "{} parts belong to no table or file", parts.len());
    Ok((version, sent))
}

#[tokio::test(flavor = "multi_thread")]
async fn client_receives_only_selected_and_missing_content() -> Result<()> {
    let _slot = slot::take();
    let agent = ContentAgent::start().await?;
    // Older clients send no `cairn-content` header, and fail on unknown frames and parameter types.
    let mut old_client = open(&agent, "").await?;
    let mut tables = open(&agent, "cairn-content: weapons, tiers\r\n").await?;
    let mut all = open(&agent, "cairn-content: *\r\n").await?;
    let (version, _) = next_version(&mut old_client).await?;
    assert_eq!((version.get("content"), &version["params"]), (None, &json!([])));
    assert_eq!(next_version(&mut tables).await?.1, ["tiers", "weapons"]);
    assert_eq!(next_version(&mut all).await?.1.len(), 7);

    // The second release restores content that the client has discarded, so it is sent again.
    for (version, damage, text) in [("1.0.1", 8, "second"), ("1.0.2", 7, "first")] {
        agent.write_weapons(damage)?;
        agent.write("config/server.txt", text)?;
        agent.release(version).await?;
        assert_eq!(next_version(&mut old_client).await?.0["version"], version);
        assert_eq!(next_version(&mut tables).await?.1, ["weapons"]);
        assert_eq!(next_version(&mut all).await?.1, ["weapons", "config/server.txt"]);
    }

    agent.fleet.cli(0)?.ok("kill cheer --reason test").await?;
    let (version, sent) = next_version(&mut all).await?;
    assert_eq!((&version["off"], sent.len()), (&json!(["cheer"]), 0));
    assert_eq!(version["content"]["files"][1]["path"], "config/map.bin");
    Ok(())
}

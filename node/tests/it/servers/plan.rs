//! Tests of `plan` and `sim` against an agent's live version, and of `GET /v1/bundle`.

use cairn_harness::slot;

use super::launch::Server;
use crate::cairn;
use crate::plan::{EDITS, VersionPair};

#[test]
fn directory_is_compared_with_the_live_version() {
    let _slot = slot::take();
    let versions = VersionPair::new(&EDITS);
    let (old, new) = (versions.arg("old"), versions.arg("new"));
    let dev = Server::dev(versions.dir.path(), &old, "--nodes 1");
    let plan = |rules: &str| dev.cli.run(&["plan", rules, "--at", "2026-12-01T00:00:00Z"]);
    let same = plan(&old).ok();
    assert_eq!(same.stdout.trim_end(), "Plan: no change in meaning");
    let other = plan(&new).exits(3);
    let text = other.stdout;
    for part in ["~ param drop_bonus 1.25 → 1.5", "decides differently on boss_kill", "Plan: "] {
        assert!(text.contains(part), "{part:?} in {text}");
    }
    assert!(other.stderr.contains("(live)"));

    // `sim` gives the same results for the live version and its sources.
    let rolled = |more: &[&str]| dev.cli.args("sim crypt_rare --runs 10000").json(more);
    let mut sources = rolled(&["--rules", &old]);
    // The exception is the condition's source text, which bundles omit.
    let when = sources["left_out"][0].as_object_mut().unwrap().remove("when");
    assert_eq!(when, Some("trigger.level >= 40".into()));
    assert_eq!(rolled(&[]), sources);

    // The endpoint returns the complete bundle, with its length and a content-based ETag.
    let bundle = dev.request("GET /v1/bundle").returns(200);
    assert_eq!(bundle.header("content-length").unwrap(), bundle.body.len().to_string());
    std::fs::write(versions.path("live.bundle"), &bundle.body).unwrap();
    assert_eq!(cairn().ok(&["plan", &old, &versions.arg("live.bundle")]).lines().count(), 1);
    let tag = bundle.header("etag").unwrap();
    assert!(
        dev.request("GET /v1/bundle").header("if-none-match", tag).returns(304).body.is_empty()
    );
    // A client that has every fragment gets only the signed manifest.
    let without = format!("GET /v1/bundle?without={}", tag.trim_matches('"'));
    let head = dev.request(&without).returns(200).body;
    let whole = cairn_ruleset::upload::Upload::decode(&bundle.body).unwrap();
    let saved: usize = whole.blobs.values().map(Vec::len).sum();
    assert!(saved > 0);
    assert_eq!(head[..], bundle.body[..bundle.body.len() - saved]);
    dev.request("GET /v1/bundle?channel=hunt/other").returns(404);
}

//! Tests of what the console displays in each state of a fleet.

use cairn_gossip::BundleRef;
use cairn_gossip::rollout::CONTROLLER;
use cairn_merkle::Digest;
use cairn_types::channels::{Channel, Step};
use cairn_types::health::{Code, Finding, Severity};
use cairn_types::status::MemberState;
use serde_json::{Value, json};

use super::*;
use crate::page::{PageContext, page, sections};
use crate::tracker::Tracker;
use crate::view::{Health, View};

const HUNT: &str = "hunt/prod";

fn digest(version: &str) -> Digest {
    Digest::of(version.as_bytes())
}

fn history_entry(number: u64, version: &str, writer: &str, step: Option<&str>) -> Step {
    serde_json::from_value(json!({
        "generation": number, "directive": digest("directive"), "version": version, "digest": digest(version),
        "envelope_bytes": 1, "actor": "alice", "writer": writer, "reason": "because", "time_ms": 1,
        "break_glass": false, "step": step,
    }))
    .unwrap()
}

/// Returns the responses of a fleet of `count` nodes that all serve 1.4.2 at generation 7.
fn responses(count: usize) -> Responses {
    let served = json!({
        "channel": HUNT, "generation": 7, "active_generation": 7, "active_digest": digest("1.4.2"), "rejected": null,
    });
    let member = |index: usize| {
        let zone = ["eu", "us"][index % 2];
        json!({
            "node": format!("{index:032x}"), "name": format!("game-{index}"), "state": "up",
            "zone": zone, "channels": [served],
        })
    };
    let mut own = served.clone();
    own["active"] = json!("1.4.2");
    let status = json!({
        "node": "f".repeat(32), "name": "game-0", "zone": "eu", "channels": [own],
        "members": (1..count).map(member).collect::<Vec<Value>>(),
        "coordinator": {"reachable": true, "detail": null, "leader": null},
    });
    let history = vec![
        history_entry(7, "1.4.2", "cli rollout", None),
        history_entry(6, "1.4.1", "helm", None),
    ];
    let version = |version: &str| BundleRef {
        digest: digest(version),
        version: version.to_owned(),
        envelope_bytes: 1,
    };
    let channel = Channel {
        revoked: false,
        deleted: false,
        line: vec![version("1.4.1")],
        withdrawn: None,
        rollbacks: Vec::new(),
        strict: Vec::new(),
        new_is_strict: false,
        has_old_agents: false,
        reads_optional_on_stall: true,
        generation_floor: 0,
        needs_approval: false,
        revoked_publishers: Default::default(),
        signed_by: Default::default(),
        restored: false,
        channel: HUNT.to_owned(),
        generation: 7,
        version: Some("1.4.2".to_owned()),
        digest: Some(digest("1.4.2")),
        chain: history.clone(),
        versions: vec![version("1.4.2"), version("1.4.1")],
        quarantined: Vec::new(),
        rollout: None,
        frozen: false,
        has_bridge: false,
    };
    let status = serde_json::from_value(status).unwrap();
    let (kills, rules) = (Vec::new(), vec!["crypt_drop".to_owned()]);
    Responses {
        kill_history: Vec::new(),
        status,
        channels: vec![HUNT.to_owned()],
        channel,
        progress: None,
        history,
        kills,
        rules,
        params: Vec::new(),
    }
}

fn view_of(responses: &Responses) -> View {
    build_view(responses, &mut Tracker::default(), 1_000)
}

fn add_findings(responses: &mut Responses, code: Code, count: usize) {
    let finding =
        |index| Finding::new(code, "it is broken", "fix it").on_node(&format!("game-{index}"));
    responses.status.set_findings((0..count).map(finding).collect());
}

#[test]
fn every_code_is_on_the_page_and_the_screen_and_only_a_warning_is_healthy() {
    for finding in cairn_types::health::examples() {
        let mut responses = responses(3);
        responses.status.set_findings(vec![finding.clone()]);
        let view = view_of(&responses);
        let (page, screen) = (
            page(&view, &PageContext::default()),
            crate::terminal::screen(&view, None, 200, false),
        );
        assert!(page.contains(&finding.message) && screen.contains(&finding.message), "{screen}");
        assert!(page.contains(&finding.next_step[1..]), "{finding:?}");
        let is_harmless = finding.severity == Severity::Warning && finding.code != "canary_failing";
        assert_eq!(view.headline.health == Health::Healthy, is_harmless);
    }
}

/// Starts a staged rollout of 1.4.3, whose first step covers the first two members.
fn start_rollout(responses: &mut Responses, state: &str, detail: &str) {
    let from = responses.channel.versions[0].clone();
    let target =
        BundleRef { digest: digest("1.4.3"), version: "1.4.3".to_owned(), envelope_bytes: 1 };
    responses.channel.versions.insert(0, target);
    responses.channel.line.insert(0, from.clone());
    responses.channel.generation = 8;
    responses.channel.version = Some("1.4.3".to_owned());
    responses.channel.rollout = Some(Rollout {
        failing_share: None,
        evaluations_min: None,
        requests_min: None,
        slowdown_max: None,
        ignores_games: false,
        rolls_back_on_stall: false,
        metric_gates: Vec::new(),
        progress_deadline_ms: None,
        widened: 0,
        from,
        steps: vec!["10%".to_owned(), "100%".to_owned()],
        step: 1,
        bake_ms: 60_000,
        paused: false,
        failing_max: 0,
        refused_max: 100,
        p99_us_max: None,
        salt: 0,
    });
    let node_rollout = |included: bool| -> cairn_types::status::NodeRollout {
        let node_rollout =
            json!({"channel": HUNT, "generation": 8, "included": included, "failed": null});
        serde_json::from_value(node_rollout).unwrap()
    };
    responses.status.channels[0].active_generation = 8;
    responses.status.trials = vec![node_rollout(false)];
    for (index, member) in responses.status.members.iter_mut().enumerate() {
        member.trials = vec![node_rollout(index < 2)];
        member.channels[0].active_generation = 8;
        if index < 2 {
            member.channels[0].active_digest = Some(digest("1.4.3"));
        }
    }
    responses.progress = Some(Progress {
        services: Vec::new(),
        stalled: false,
        channel: HUNT.to_owned(),
        generation: 8,
        version: Some("1.4.3".to_owned()),
        rollout: None,
        state: serde_json::from_value(state.into()).unwrap(),
        detail: detail.to_owned(),
        nodes: Vec::new(),
    });
}

#[test]
fn headline_reports_health_and_recommended_action() {
    let check = |change: &dyn Fn(&mut Responses), health: Health, sentence: &str, advice: &str| {
        let mut responses = responses(20);
        change(&mut responses);
        let headline = view_of(&responses).headline;
        assert_eq!((headline.health, headline.sentence.as_str()), (health, sentence));
        assert!(headline.advice.contains(advice), "{sentence}: {}", headline.advice);
    };
    check(&|_| {}, Health::Healthy, "Healthy: all 20 nodes serve 1.4.2.", "No action needed");
    let alone = |responses: &mut Responses| responses.status.members.clear();
    check(&alone, Health::Healthy, "Healthy: the only node serves 1.4.2.", "No action needed");
    let none = |responses: &mut Responses| responses.channel.version = None;
    check(&none, Health::Warning, "Nothing is live on hunt/prod yet.", "cairn publish");
    let updating =
        |responses: &mut Responses| responses.status.members[3].channels[0].active_generation = 6;
    let rolling_out = "Rolling out 1.4.2: 19 of 20 nodes serve it.";
    check(&updating, Health::Progressing, rolling_out, "No action needed");
    let down = |responses: &mut Responses| {
        responses.status.members[3].state = MemberState::Down;
        responses.status.members[3].detail = Some("for 3.0 s".to_owned());
        add_findings(responses, Code::MemberDown, 1);
    };
    check(&down, Health::Warning, "19 of 20 nodes serve 1.4.2; 1 node is DOWN.", "fix it");
    let rejecting = |responses: &mut Responses| {
        responses.status.members[..5].iter_mut().for_each(|one| one.state = MemberState::Rejecting);
        add_findings(responses, Code::VersionRejected, 5);
    };
    let sentence = "15 of 20 nodes serve 1.4.2; 5 nodes reject the version.";
    check(&rejecting, Health::Critical, sentence, "fix it");
    let unreachable = |responses: &mut Responses| {
        let cause = "no agent reaches the coordinator: refused";
        let finding = Finding::new(Code::CoordinatorUnreachable, cause, "start etcd");
        responses.status.set_findings(vec![finding]);
    };
    let sentence = "Every node serves 1.4.2, but no agent reaches the coordinator: refused.";
    check(&unreachable, Health::Warning, sentence, "start etcd");
    let canary =
        |responses: &mut Responses| start_rollout(responses, "holds", "2 of 2 nodes are active");
    check(&canary, Health::Progressing, "Canary: 1.4.3 on 2 of 20 nodes.", "the rollout advances");
    let fails = |responses: &mut Responses| {
        start_rollout(responses, "fails", "1 of 2 nodes failed, game-1: slow")
    };
    let sentence = "Canary 1.4.3 is failing: 1 of 2 nodes failed, game-1: slow.";
    check(&fails, Health::Warning, sentence, "it rolls back to 1.4.2 automatically");
    let alone = |responses: &mut Responses| {
        start_rollout(responses, "fails", "game-1: slow");
        responses.status.coordinator.moves_releases = false;
    };
    check(&alone, Health::Critical, "Canary 1.4.3 is failing: game-1: slow.", "Roll back to 1.4.2");
}

#[test]
fn headline_notes_automatic_rollback_with_reason() {
    let mut responses = responses(20);
    responses.history.insert(0, history_entry(9, "1.4.2", CONTROLLER, None));
    responses
        .history
        .insert(1, history_entry(8, "1.4.3", "cli rollout", Some("step 1 of 2 (10%)")));
    let view = view_of(&responses);
    assert_eq!(view.headline.health, Health::Healthy);
    assert_eq!(view.headline.notes, ["1.4.3 was rolled back to 1.4.2 automatically: because"]);
}

#[test]
fn nodes_are_counted_by_zone_and_version() {
    let mut responses = responses(20);
    start_rollout(&mut responses, "holds", "");
    let view = view_of(&responses);
    assert_eq!(view.fleet.versions, ["1.4.3", "1.4.2"]);
    let zones: Vec<_> =
        view.fleet.zones.iter().map(|zone| (&*zone.name, &zone.serving[..])).collect();
    assert_eq!(zones, [("eu", &[1, 9][..]), ("us", &[1, 9])]);
    assert_eq!((view.fleet.settled, view.release.map(|release| release.canaries)), (20, Some(2)));
}

#[test]
fn page_stays_small_with_5000_nodes() {
    let mut responses = responses(5_000);
    for (index, member) in responses.status.members.iter_mut().enumerate() {
        member.zone = Some(format!("region-{}", index % 12));
        if index % 10 == 0 {
            member.state = MemberState::Lagging;
        }
    }
    add_findings(&mut responses, Code::MemberLagging, 500);
    let view = view_of(&responses);
    assert_eq!((view.fleet.nodes, view.problems[0].count), (5_000, 500));
    let page = page(&view, &PageContext::default());
    assert!(page.len() < 20_000, "{} bytes", page.len());
}

#[test]
fn history_shows_verified_keys_apart_from_the_actor() {
    let key = |name: &str, revoked: bool| -> Option<cairn_types::signers::Signer> {
        serde_json::from_value(json!({"id": "1", "name": name, "revoked": revoked})).unwrap()
    };
    let mut responses = responses(3);
    let step = &mut responses.history[0];
    (step.signer, step.plan_signer) = (key("controller", false), key("bob", true));
    step.authorship.publisher = key("ci", false);
    step.authorship.revision = Some("c0ffee7".to_owned());
    let page = page(&view_of(&responses), &PageContext::default());
    for expected in [
        "Signed by <strong>controller for bob (revoked)</strong>",
        "Published by <strong>ci</strong>, revision <code>c0ffee7</code>",
        "Actor: alice",
        "Publisher unknown, revision unknown",
    ] {
        assert!(page.contains(expected), "{expected}: {page}");
    }
}

#[test]
fn user_input_is_escaped() {
    let hostile = "</li><script>alert(1)</script>\" onload=\"x\r\u{202e}";
    let mut responses = responses(3);
    responses.status.name = hostile.to_owned();
    responses.status.members[0].name = Some(hostile.to_owned());
    responses.status.members[0].zone = Some(hostile.to_owned());
    responses.status.members[1].state = MemberState::Rejecting;
    responses.status.members[1].detail = Some(hostile.to_owned());
    responses.channel.version = Some(hostile.to_owned());
    for step in &mut responses.history {
        step.signer = serde_json::from_value(json!({"id": "1", "name": hostile})).unwrap();
        step.authorship.publisher = step.signer.clone();
        step.authorship.revision = Some(hostile.to_owned());
        [&mut step.actor, &mut step.writer, &mut step.reason, &mut step.version]
            .into_iter()
            .for_each(|text| *text = hostile.to_owned());
    }
    let (view, ctx) = (view_of(&responses), PageContext::default());
    let page = page(&view, &ctx);
    assert_eq!(page.matches("<script").count(), 1, "expected only the page's own script: {page}");
    assert!(!page.contains(['\r', '\u{202e}']) && !page.contains("\" onload"), "{page}");
    // Line breaks must not split an update into several SSE lines.
    assert!(sections(&view, &ctx).iter().all(|(_, html)| !html.contains(['\r', '\n'])));
}

#[test]
fn repeated_polls_track_propagation_and_activity() {
    let (mut responses, mut tracker) = (responses(4), Tracker::default());
    let first = build_view(&responses, &mut tracker, 1_000);
    assert!(first.propagation.is_none() && first.activity.len() == responses.history.len());
    responses.channel.generation = 8;
    responses.history.insert(0, history_entry(8, "1.4.3", "cli rollout", None));
    responses.status.channels[0].active_generation = 8;
    responses.status.members[0].channels[0].active_generation = 8;
    let half = build_view(&responses, &mut tracker, 1_200);
    assert_eq!(
        half.propagation.map(|propagation| (propagation.half_ms, propagation.all_ms)),
        Some((Some(200), None))
    );
    responses.status.members.iter_mut().for_each(|member| member.channels[0].active_generation = 8);
    responses.status.members[2].state = MemberState::Down;
    let all = build_view(&responses, &mut tracker, 1_500);
    assert_eq!(
        all.propagation.map(|propagation| (propagation.half_ms, propagation.all_ms)),
        Some((Some(200), Some(500)))
    );
    let activity: Vec<&str> = all.activity.iter().map(|activity| activity.text.as_str()).collect();
    assert_eq!(activity.len(), first.activity.len() + 2);
    for entry in ["game-3 went DOWN", "alice made 1.4.3 live: because"] {
        assert!(activity.contains(&entry), "{activity:?}");
    }
    responses.channel.generation = 9;
    assert!(build_view(&responses, &mut tracker, 60_000).propagation.is_none(), "nobody watched");
}

#[test]
fn a_pause_or_a_freeze_is_not_shown_as_progress() {
    let mut responses = responses(4);
    start_rollout(&mut responses, "baking", "");
    let mut change = |step, frozen, paused| {
        let newest = Step {
            frozen,
            ..history_entry(9, "1.4.3", if paused { "cli pause" } else { "cli resume" }, Some(step))
        };
        responses.history.insert(0, newest);
        responses.channel.frozen = frozen;
        responses.channel.rollout.as_mut().unwrap().paused = paused;
        let view = view_of(&responses);
        format!("{}. {}", view.activity[0].text, view.headline.advice)
    };
    for (step, frozen, paused, expected) in [
        ("step 0", false, false, "1.4.3"),
        ("step 1", false, false, "alice advanced 1.4.3 to step 1"),
        ("step 1", false, true, "alice paused the rollout of 1.4.3"),
        ("step 1", false, false, "alice resumed the rollout of 1.4.3"),
        ("step 1", true, false, "alice froze the channel: because. The rollout does not advance"),
        ("step 1", false, false, "alice unfroze the channel"),
    ] {
        let text = change(step, frozen, paused);
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn heat_map_counts_each_node_once_by_zone_and_delay() {
    let (mut responses, mut tracker) = (responses(6), Tracker::default());
    build_view(&responses, &mut tracker, 1_000);
    responses.channel.generation = 8;
    responses.status.channels[0].active_generation = 8;
    let mut poll = |serving: usize, now_ms: u64| {
        let members = &mut responses.status.members[..serving];
        members.iter_mut().for_each(|member| member.channels[0].active_generation = 8);
        build_view(&responses, &mut tracker, now_ms)
    };
    let early = poll(2, 1_500);
    assert!(
        !page(&early, &PageContext::default()).contains("heat"),
        "a single bucket needs no heat map"
    );
    poll(4, 3_000);
    poll(5, 60_000);
    let view = poll(5, 61_000);
    let arrivals = &view.propagation.as_ref().unwrap().arrivals;
    assert_eq!((arrivals["eu"], arrivals["us"]), ([2, 0, 1, 0, 0, 0], [1, 0, 1, 0, 0, 1]));
    let all = r#"all nodes</th><td class="heat2">3</td><td></td><td class="heat1">2</td>"#;
    assert!(page(&view, &PageContext::default()).contains(all));
}

#[test]
fn nodes_on_unlisted_versions_count_as_serving() {
    let mut responses = responses(8);
    for member in &mut responses.status.members {
        member.channels[0].active_digest = Some(digest(&member.node));
    }
    let fleet = view_of(&responses).fleet;
    assert_eq!(fleet.versions[6], "other versions");
    assert_eq!(fleet.zones.iter().map(|zone| zone.serving[6]).sum::<usize>(), 2);
    assert!(fleet.zones.iter().all(|zone| zone.inactive == 0));
}

#[test]
fn pending_node_is_named_and_is_not_a_problem() {
    let mut responses = responses(3);
    let member = &mut responses.status.members[0];
    let busy = json!({"code": cairn_types::status::RELOAD_PENDING_CODE, "reason": "busy"});
    member.state = MemberState::Pending;
    member.channels[0].rejected = serde_json::from_value(busy).unwrap();
    let view = view_of(&responses);
    assert_eq!((view.fleet.settled, view.headline.health), (2, Health::Progressing));
    assert_eq!(view.headline.notes, ["A busy server's reload is pending on game-1."]);
    assert!(view.fleet.zones.iter().all(|zone| zone.unhealthy == 0));
}

#[test]
fn a_kill_stays_in_the_activity_after_its_end() {
    let event = |off: bool, actor: &str, time_ms: u64| {
        let event =
            json!({"rule": "pay", "off": off, "actor": actor, "reason": "why", "time_ms": time_ms});
        serde_json::from_value(event).unwrap()
    };
    let kill_history = vec![event(false, "bob", 3), event(true, "ann", 2)];
    let activity = view_of(&Responses { kill_history, ..responses(1) }).activity;
    assert_eq!(
        [&activity[0].text, &activity[1].text],
        ["bob enabled pay: why", "ann disabled pay: why"]
    );
}

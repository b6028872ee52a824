//! Tests of what the console displays in each state of a fleet.

use cairn_gossip::BundleRef;
use cairn_gossip::rollout::CONTROLLER;
use cairn_merkle::Digest;
use cairn_types::channels::{Channel, Step};
use cairn_types::status::MemberState;
use serde_json::{Value, json};

use super::*;
use crate::memory::Memory;
use crate::page::{Frame, page, sections};
use crate::view::{Mood, View};

const HUNT: &str = "hunt/prod";

fn digest(version: &str) -> Digest {
    Digest::of(version.as_bytes())
}

/// A generation that made a version live.
fn generation(number: u64, version: &str, writer: &str, step: Option<&str>) -> Step {
    serde_json::from_value(json!({
        "generation": number, "directive": digest("directive"), "version": version, "digest": digest(version),
        "envelope_bytes": 1, "actor": "alice", "writer": writer, "reason": "because", "time_ms": 1,
        "break_glass": false, "step": step,
    }))
    .unwrap()
}

/// A fleet that serves 1.4.2 at generation 7, all of it.
fn answers(count: usize) -> Answers {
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
    let history =
        vec![generation(7, "1.4.2", "cli rollout", None), generation(6, "1.4.1", "helm", None)];
    let version = |version: &str| BundleRef {
        digest: digest(version),
        version: version.to_owned(),
        envelope_bytes: 1,
    };
    let channel = Channel {
        revoked: false,
        deleted: false,
        line: None,
        withdrawn: None,
        rollbacks: Vec::new(),
        has_old_agents: false,
        generation_floor: 0,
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
    Answers {
        status,
        channels: vec![HUNT.to_owned()],
        channel,
        progress: None,
        history,
        kills,
        rules,
    }
}

fn seen(answers: &Answers) -> View {
    survey(answers, &mut Memory::default(), 1_000)
}

/// 1.4.3 is on its way through the fleet: the first of `steps` is in force on the first two members.
fn releasing(answers: &mut Answers, state: &str, detail: &str) {
    let from = answers.channel.versions[0].clone();
    let target =
        BundleRef { digest: digest("1.4.3"), version: "1.4.3".to_owned(), envelope_bytes: 1 };
    answers.channel.versions.insert(0, target);
    answers.channel.generation = 8;
    answers.channel.version = Some("1.4.3".to_owned());
    answers.channel.rollout = Some(Rollout {
        failing_share: None,
        evaluations_min: None,
        ignores_games: false,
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
    let trial = |included: bool| -> cairn_types::status::NodeRollout {
        let trial = json!({"channel": HUNT, "generation": 8, "included": included, "failed": null});
        serde_json::from_value(trial).unwrap()
    };
    answers.status.channels[0].active_generation = 8;
    answers.status.trials = vec![trial(false)];
    for (index, member) in answers.status.members.iter_mut().enumerate() {
        member.trials = vec![trial(index < 2)];
        member.channels[0].active_generation = 8;
        if index < 2 {
            member.channels[0].active_digest = Some(digest("1.4.3"));
        }
    }
    answers.progress = Some(Progress {
        stalled: false,
        channel: HUNT.to_owned(),
        generation: 8,
        version: Some("1.4.3".to_owned()),
        rollout: None,
        state: state.to_owned(),
        detail: detail.to_owned(),
        nodes: Vec::new(),
    });
}

#[test]
fn the_first_sentence_says_whether_all_is_well_and_what_to_do() {
    let check = |change: &dyn Fn(&mut Answers), mood: Mood, sentence: &str, todo: &str| {
        let mut answers = answers(20);
        change(&mut answers);
        let verdict = seen(&answers).verdict;
        assert_eq!((verdict.mood, verdict.sentence.as_str()), (mood, sentence));
        assert!(verdict.todo.contains(todo), "{sentence}: {}", verdict.todo);
    };
    check(&|_| {}, Mood::Well, "Healthy: all 20 nodes serve 1.4.2.", "No action needed");
    let alone = |answers: &mut Answers| answers.status.members.clear();
    check(&alone, Mood::Well, "Healthy: the only node serves 1.4.2.", "No action needed");
    let none = |answers: &mut Answers| answers.channel.version = None;
    check(&none, Mood::Look, "Nothing is live on hunt/prod yet.", "cairn publish");
    let coming =
        |answers: &mut Answers| answers.status.members[3].channels[0].active_generation = 6;
    let on_its_way = "Rolling out 1.4.2: 19 of 20 nodes serve it.";
    check(&coming, Mood::Moving, on_its_way, "No action needed");
    let down = |answers: &mut Answers| {
        answers.status.members[3].state = MemberState::Down;
        answers.status.members[3].detail = Some("for 3.0 s".to_owned());
        answers.status.problems = vec!["game-4 DOWN for 3.0 s".to_owned()];
    };
    check(&down, Mood::Look, "19 of 20 nodes serve 1.4.2; 1 node is DOWN.", "cairn doctor");
    let most = |answers: &mut Answers| {
        answers.status.members[..5].iter_mut().for_each(|one| one.state = MemberState::Rejecting);
    };
    let sentence = "15 of 20 nodes serve 1.4.2; 5 nodes reject the version.";
    check(&most, Mood::Act, sentence, "Roll back");
    let away = |answers: &mut Answers| {
        answers.status.problems = vec!["no agent reaches the coordinator: refused".to_owned()];
    };
    let sentence = "Every node serves 1.4.2, but no agent reaches the coordinator: refused.";
    check(&away, Mood::Look, sentence, "--break-glass");
    let tried = |answers: &mut Answers| releasing(answers, "holds", "2 of 2 nodes are active");
    check(&tried, Mood::Moving, "Canary: 1.4.3 on 2 of 20 nodes.", "the rollout advances");
    let fails =
        |answers: &mut Answers| releasing(answers, "fails", "1 of 2 nodes failed, game-1: slow");
    let sentence = "Canary 1.4.3 is failing: 1 of 2 nodes failed, game-1: slow.";
    check(&fails, Mood::Look, sentence, "it rolls back to 1.4.2 automatically");
    let alone = |answers: &mut Answers| {
        releasing(answers, "fails", "game-1: slow");
        answers.status.coordinator.moves_releases = false;
    };
    check(&alone, Mood::Act, "Canary 1.4.3 is failing: game-1: slow.", "Roll back to 1.4.2");
}

#[test]
fn a_release_that_went_back_by_itself_is_told_with_its_reason() {
    let mut answers = answers(20);
    answers.history.insert(0, generation(9, "1.4.2", CONTROLLER, None));
    answers.history.insert(1, generation(8, "1.4.3", "cli rollout", Some("step 1 of 2 (10%)")));
    let view = seen(&answers);
    assert_eq!(view.verdict.mood, Mood::Well);
    assert_eq!(view.verdict.also, ["1.4.3 was rolled back to 1.4.2 automatically: because"]);
}

#[test]
fn nodes_are_counted_by_zone_and_version() {
    let mut answers = answers(20);
    releasing(&mut answers, "holds", "");
    let view = seen(&answers);
    assert_eq!(view.fleet.versions, ["1.4.3", "1.4.2"]);
    let zones: Vec<_> =
        view.fleet.zones.iter().map(|zone| (&*zone.name, &zone.serving[..])).collect();
    assert_eq!(zones, [("eu", &[1, 9][..]), ("us", &[1, 9])]);
    assert_eq!((view.fleet.settled, view.release.map(|release| release.tried)), (20, Some(2)));
}

#[test]
fn five_thousand_nodes_are_few_lines() {
    let mut answers = answers(5_000);
    for (index, member) in answers.status.members.iter_mut().enumerate() {
        member.zone = Some(format!("region-{}", index % 12));
        if index % 10 == 0 {
            member.state = MemberState::Lagging;
        }
    }
    let view = seen(&answers);
    assert_eq!((view.fleet.nodes, view.troubles[0].count), (5_000, 500));
    let page = page(&view, &Frame::default());
    assert!(page.len() < 20_000, "{} bytes", page.len());
}

#[test]
fn what_people_wrote_stays_text() {
    let hostile = "</li><script>alert(1)</script>\" onload=\"x\r\u{202e}";
    let mut answers = answers(3);
    answers.status.name = hostile.to_owned();
    answers.status.members[0].name = Some(hostile.to_owned());
    answers.status.members[0].zone = Some(hostile.to_owned());
    answers.status.members[1].state = MemberState::Rejecting;
    answers.status.members[1].detail = Some(hostile.to_owned());
    answers.channel.version = Some(hostile.to_owned());
    for step in &mut answers.history {
        [&mut step.actor, &mut step.writer, &mut step.reason, &mut step.version]
            .into_iter()
            .for_each(|text| *text = hostile.to_owned());
    }
    let (view, frame) = (seen(&answers), Frame::default());
    let page = page(&view, &frame);
    assert_eq!(page.matches("<script").count(), 1, "its own alone: {page}");
    assert!(!page.contains(['\r', '\u{202e}']) && !page.contains("\" onload"), "{page}");
    // An update is one message, whatever is in it.
    assert!(sections(&view, &frame).iter().all(|(_, html)| !html.contains(['\r', '\n'])));
}

#[test]
fn who_looks_again_knows_how_fast_a_generation_got_round_and_what_happened() {
    let (mut answers, mut memory) = (answers(4), Memory::default());
    let first = survey(&answers, &mut memory, 1_000);
    assert!(first.spread.is_none() && first.news.is_empty());
    answers.channel.generation = 8;
    answers.history.insert(0, generation(8, "1.4.2", "cli rollout", None));
    answers.status.channels[0].active_generation = 8;
    answers.status.members[0].channels[0].active_generation = 8;
    let half = survey(&answers, &mut memory, 1_200);
    assert_eq!(half.spread.map(|spread| (spread.half_ms, spread.all_ms)), Some((Some(200), None)));
    answers.status.members.iter_mut().for_each(|member| member.channels[0].active_generation = 8);
    answers.status.members[2].state = MemberState::Down;
    let all = survey(&answers, &mut memory, 1_500);
    assert_eq!(
        all.spread.map(|spread| (spread.half_ms, spread.all_ms)),
        Some((Some(200), Some(500)))
    );
    let news: Vec<&str> = all.news.iter().map(|news| news.text.as_str()).collect();
    assert_eq!(news, ["game-3 went DOWN", "alice made 1.4.2 live: because"]);
    let later = survey(&answers, &mut memory, 9_000);
    assert_eq!(later.troubles[0].since_ms, 1_500);
}

#[test]
fn nodes_are_counted_once_by_zone_and_by_the_time_that_they_took() {
    let (mut answers, mut memory) = (answers(6), Memory::default());
    survey(&answers, &mut memory, 1_000);
    answers.channel.generation = 8;
    answers.status.channels[0].active_generation = 8;
    let mut look = |serving: usize, now_ms: u64| {
        let members = &mut answers.status.members[..serving];
        members.iter_mut().for_each(|member| member.channels[0].active_generation = 8);
        survey(&answers, &mut memory, now_ms)
    };
    let early = look(2, 1_500);
    assert!(!page(&early, &Frame::default()).contains("heat"), "one span is one sentence");
    look(4, 3_000);
    look(5, 60_000);
    let view = look(5, 61_000);
    let arrivals = &view.spread.as_ref().unwrap().arrivals;
    assert_eq!((arrivals["eu"], arrivals["us"]), ([2, 0, 1, 0, 0, 0], [1, 0, 1, 0, 0, 1]));
    let all = r#"all nodes</th><td class="heat2">3</td><td></td><td class="heat1">2</td>"#;
    assert!(page(&view, &Frame::default()).contains(all));
}

//! Two designers with their own checkouts: a plan says whose work it undoes, and `rollout` refuses an outdated one.

use std::fs;
use std::path::{Path, PathBuf};

use cairn_harness::blocking::Cli;
use cairn_harness::files::{copy, folder};
use cairn_harness::http::Request;
use cairn_harness::slot;
use serde_json::{Value, json};

use super::editor::{Browser, contains};
use super::launch::{Server, solo};
use crate::{CAIRN, cairn};

const RULES: &str = r#"ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
timer "night" {
  cron     = "0 20 * * *"
  zone     = "UTC"
  duration = "2h"
}
param "spawns" {
  type     = int(0, 99)
  default  = 3
  external = true
  override {
    during = night
    value  = 4
  }
}
param "greeting" {
  type    = text
  default = "Hello"
}
loot_table "chest" {
  entry "coin" { weight = 5 }
}
"#;
const WEEKEND: &str =
    "value  = 4\n  }\n  override {\n    from  = \"2999-01-09T00:00:00+01:00\"\n    value = 9";

fn edit(home: &Path, checkout: &str, changes: &[(&str, &str)]) {
    let file = home.join(checkout).join("a.rules.hcl");
    let text = fs::read_to_string(&file).unwrap();
    fs::write(&file, changes.iter().fold(text, |text, (old, new)| text.replace(old, new))).unwrap();
}

fn release(cli: &Cli, checkout: &str, version: &str) -> String {
    cli.ok(&format!("publish {checkout} --version {version}"));
    cli.env("CAIRN_ACTOR", checkout)
        .run(&format!("rollout {version} --reason tuning"))
        .exits(0)
        .text()
}

fn reverts(cli: &Cli, checkout: &str) -> Vec<Value> {
    let plan: Value =
        serde_json::from_str(&cli.exits(3, &format!("plan {checkout} -o json"))).unwrap();
    let all = plan["reverts"].as_array().into_iter().flatten();
    all.map(|one| json!([one["name"], one["version"], one["actor"], one["rolled_back"]])).collect()
}

/// Alice has released five changes, which Bob's checkout lacks.
fn fleet(home: &Path) -> (Server, Cli) {
    let server = Server::agent(home, &solo(home, "hunt/prod"));
    let cli = server.cli.dir(home);
    release(&cli, "bob", "1.0.0");
    let gem = "weight = 7 }\n  entry \"gem\" { weight = 1 }";
    let changes =
        [("= 3", "= 6"), ("value  = 4", WEEKEND), ("weight = 5 }", gem), ("0 20", "0 21")];
    edit(home, "alice", &changes);
    let plan = cli.exits(3, "plan alice");
    contains(
        &plan,
        &["override #1 hides override #2 where both apply, first at 2999-01-09T21:00:00Z"],
    );
    assert!(!release(&cli, "alice", "1.0.1").contains("revert"));
    edit(home, "bob", &[("Hello", "Welcome")]);
    (server, cli)
}

/// Both versions of the rule compile to the same code, which reads the first audience's slot.
#[test]
fn a_return_to_another_audience_is_a_revert() {
    let _slot = slot::take();
    let rules = format!(
        "{RULES}audience \"testers\" {{ players = [1] }}\naudience \"vips\" {{ players = [2] }}\n\
        trigger \"kill\" {{ fields = {{}} }}\nrule \"gift\" {{\non = kill\nwhen = audience.testers\nemit \"gift\" {{}}\n}}\n"
    );
    let home = folder(&[("alice/a.rules.hcl", &rules), ("bob/a.rules.hcl", &rules)]);
    let (home, (_server, cli)) = (home.path(), fleet(home.path()));
    edit(home, "alice", &[("audience.testers", "audience.vips")]);
    release(&cli, "alice", "1.0.2");
    cli.run("plan bob").prints(&["rules a/kill: the change reverts 1.0.2"]);
}

#[test]
fn plan_and_rollout_name_reverted_releases_and_rolled_back_values() {
    let _slot = slot::take();
    let home = folder(&[("alice/a.rules.hcl", RULES), ("bob/a.rules.hcl", RULES)]);
    let (home, (_server, cli)) = (home.path(), fleet(home.path()));
    let stale = ["chest", "chest", "spawns", "spawns", "night"]
        .map(|name| json!([name, "1.0.1", "alice", false]));
    assert_eq!(reverts(&cli, "bob"), stale);
    cli.run("plan bob").prints(&["in 2 releases, back to 1.0.0"]);
    let warning = "warning: param spawns: 6 → 3 reverts 1.0.1 by alice: “tuning”";
    cli.ok("publish bob --version 1.0.2");
    cli.run("rollout 1.0.2 --plan").prints(&[warning]);
    let output = cli.env("CAIRN_ACTOR", "bob").run("rollout 1.0.2 --reason tuning").exits(0).text();
    let (_, after_recording) = output.split_once("the desired version is 1.0.2").expect(&output);
    contains(after_recording, &[warning, "in 2 releases, back to 1.0.0"]);
    cli.ok("rollback --reason stale");

    edit(home, "alice", &[("= 6", "= 60")]);
    assert_eq!(reverts(&cli, "alice"), [Value::Null; 0], "a new value undoes nothing");
    release(&cli, "alice", "1.0.3");
    cli.ok("rollback --reason crashes");
    edit(home, "alice", &[("Hello", "Hi")]);
    assert_eq!(reverts(&cli, "alice"), [json!(["spawns", "1.0.3", "alice", true])]);
    cli.run("plan alice")
        .prints(&["6 → 60 brings back 1.0.3 by alice, which was rolled back: “crashes”"]);
    assert!(
        !cli.run("rollout 1.0.0 --from 1.0.1 --reason deliberate")
            .exits(0)
            .text()
            .contains("revert")
    );
    check_reviews_during_a_rollout(&cli);
}

/// The only host becomes a canary of Alice's commit, so nothing changes for it.
fn check_reviews_during_a_rollout(cli: &Cli) {
    let git = cli.program("git").env("GIT_CONFIG_GLOBAL", "/dev/null");
    git.ok("init");
    git.ok("add alice");
    for _ in 0..2 {
        git.ok("-c user.name=a -c user.email=a@example.com commit --allow-empty -m x");
    }
    let commit = git.ok("rev-parse HEAD");
    cli.ok(&format!("publish alice --version 1.1.0 --revision {}", commit.trim()));
    cli.ok("rollout 1.1.0 --steps 50%,100% --manual --override --reason canary");
    let shown =
        ["the rollout of 1.1.0", "hosts, which have 1.0.0", "spawns", "canaries, which have 1.1.0"];
    let plan = cli.run("plan alice").exits(0).text();
    contains(&plan, &shown);
    assert!(!plan.contains("lack commit"), "{plan}");
    let plan = cli.exits(3, "plan alice --max-odds-change 1.1x -o json");
    let plan: Value = serde_json::from_str(&plan).unwrap();
    assert_eq!(plan["changed"], 0);
    assert_eq!(plan["rollout"][0]["odds_over_limit"][0]["item"], "coin");

    git.ok("update-ref HEAD HEAD~");
    cli.run("plan alice").prints(&["lack commit"]);
    assert!(!cli.run("plan bob").text().contains("lack commit"), "Git does not track it");
    let commit = git.ok("rev-parse HEAD");
    cli.ok(&format!("publish alice --version 1.1.1 --revision {}", commit.trim()));
    let console = cli.spawn("console --port 0 --rules alice");
    let browser = Browser::open(&console);
    for page in ["/edit/plan?channel=hunt/prod", "/do/release?channel=hunt/prod&version=1.1.1"] {
        contains(&browser.get(page), &[&shown[..], &["lack commit"]].concat());
    }
    contains(&browser.get("/edit/odds.csv?table=chest"), &["hunt,1.0.0,chest"]);
    contains(&browser.get("/edit/calendar"), &["Version 1.0.0", "canaries have 1.1.0"]);
    contains(&browser.get("/pending?channel=hunt/prod"), &shown);
    browser.fill("/edit/param/spawns", "default=7").returns(303);
    contains(&browser.get("/edit/param/spawns"), &["1.1.0 (canaries only)"]);
    let said = cli.run("rollout 1.1.1 --override --reason all").exits(0).text();
    let (before_recording, after) = said.split_once("this ends the staged rollout").unwrap();
    contains(before_recording, &[shown[0]]);
    contains(after, &["lack commit"]);
    assert!(said.contains("1.1.0 → 1.1.1") || said.contains("summary takes too long"), "{said}");
}

/// A checkout of the rules, in which a job publishes and releases.
struct Job {
    cli: Cli,
    git: Cli,
    rules: PathBuf,
}

impl Job {
    fn new(cli: &Cli, home: &Path, name: &str) -> Job {
        let cli =
            cli.dir(home.join(name)).env("CAIRN_ACTOR", name).env("GIT_CONFIG_GLOBAL", "/dev/null");
        let git =
            cli.program("git").args(&format!("-c user.name={name} -c user.email=a@example.com"));
        Job { cli, git, rules: home.join(name) }
    }

    fn commit(&self, old: &str, new: &str) {
        edit(&self.rules, ".", &[(old, new)]);
        self.git.ok("commit -am edit");
    }

    /// Publishes `HEAD`, and returns the command that releases it.
    fn publish(&self, version: &str) -> Cli {
        let commit = self.git.ok("rev-parse HEAD");
        self.cli.ok(&format!("publish . --version {version} --revision {}", commit.trim()));
        self.cli.args(&format!("rollout {version} --reason job-{version}"))
    }

    /// Runs the command at the end of a refusal in a shell.
    fn insist(&self, refusal: &str) {
        let (_, arguments) = refusal.rsplit_once(": cairn ").expect(refusal);
        self.cli.program("sh").ok(&["-c", &format!("\"$0\" {arguments}"), CAIRN]);
    }
}

#[test]
#[ignore = "needs git"]
fn an_outdated_checkout_or_an_old_job_undoes_no_release() {
    let _slot = slot::take();
    let home = folder(&[("alice/a.rules.hcl", RULES)]);
    let home = home.path();
    let server = Server::agent(home, &solo(home, "hunt/prod"));
    let live = || server.request("GET /v1/channels/hunt/prod").json();
    let [alice, bob, shallow] =
        ["alice", "bob", "shallow"].map(|name| Job::new(&server.cli, home, name));
    alice.git.ok("init -b main");
    alice.git.ok("add .");
    alice.git.ok("commit -m first");
    let first = alice.publish("1.0.0");
    first.ok("");
    alice.git.ok("clone . ../bob");

    // A hotfix in two commits, and a release that changes nothing. Bob has fetched neither.
    alice.commit("= 3", "= 2");
    alice.commit("weight = 5", "weight = 6");
    alice.publish("1.0.1").ok("");
    alice.commit("ruleset", "# The hunt.\nruleset");
    alice.publish("1.0.2").ok("");
    bob.commit("Hello", "Welcome");
    let outdated = bob.publish("1.1.0");
    let refusal = ["1.1.0 lacks commit", "would undo 1.0.1 by alice (“job-1.0.1”)"];
    outdated.fails(7, "", &refusal);
    bob.git.ok("fetch");
    outdated.fails(7, "--from 1.0.2 --plan", &refusal);
    bob.cli.dir(&bob.rules).fails(7, "rollback --to 1.1.0 --reason forward", &refusal);
    // Outside the repository, Git cannot tell.
    outdated.dir(home).run("--plan").exits(0).prints(&["reverts 1.0.1"]);
    let console = bob.cli.spawn("console --port 0");
    let form = Browser::open(&console).get("/do/release?channel=hunt/prod&version=1.1.0");
    contains(&form, &[refusal[1], "name=\"override\""]);
    assert_eq!(live()["version"], "1.0.2");

    // A squash merge lacks the commits, but has their changes.
    bob.git.ok("merge --squash origin/main");
    bob.git.ok("commit -m squashed");
    bob.publish("1.1.1").ok("");
    // A revert has the commit, also where a shallow clone cannot show that.
    bob.git.ok("revert --no-edit HEAD");
    bob.git.ok(&["clone", "--depth=1", &format!("file://{}", bob.rules.display()), "../shallow"]);
    shallow.publish("1.1.2").ok("--plan");
    let latest = bob.publish("1.1.2");
    latest.ok("");

    // A rebased commit counts as merged, so it can be reverted.
    bob.git.ok("switch -c fix");
    bob.commit("0 20", "0 21");
    bob.publish("1.1.3").ok("");
    bob.git.ok("switch main");
    bob.commit("weight = 5", "weight = 4");
    bob.git.ok("cherry-pick fix");
    bob.git.ok("revert --no-edit HEAD");
    bob.publish("1.1.4").ok("");

    // Only the second of two hotfixes is copied, and the version also has a change that was rolled back.
    bob.git.ok("switch -c two-fixes");
    bob.commit("= 3", "= 7");
    bob.publish("1.1.5").ok("");
    bob.commit("0 20", "0 23");
    bob.publish("1.1.6").ok("");
    bob.commit("Welcome", "Wrong");
    bob.publish("1.1.7").ok("");
    bob.cli.ok("rollback --reason typo");
    bob.git.ok("switch -c one-fix main");
    edit(&bob.rules, ".", &[("0 20", "0 23")]);
    bob.commit("Welcome", "Wrong");
    let both = ["brings back every change of 1.1.7", "would undo 1.1.5 by bob"];
    bob.publish("1.1.8").fails(2, "", &both);
    bob.git.ok("switch main");
    bob.cli.ok("rollback --from 1.1.6 --to 1.1.4 --reason done");

    // A canary's change is protected, unless its rollout is paused.
    bob.commit("= 3", "= 9");
    bob.publish("2.0.0").ok("--steps 50%,100% --bake 1h");
    bob.git.ok("switch -c hotfix HEAD~");
    bob.commit("Welcome", "Hi");
    let backport = bob.publish("0.9.0");
    backport.fails(7, "", &["would undo 2.0.0 by bob"]);
    bob.cli.ok("rollout pause --reason doubts");
    backport.ok("");
    backport.ok("");
    let form = Browser::open(&console).get("/do/release?channel=hunt/prod&version=1.1.7");
    contains(&form, &["was rolled back", "would undo the release of 0.9.0 by bob"]);

    // Each refusal prints a command that works, with the same steps.
    let refusal = first.stderr(7, "");
    contains(&refusal, &["would undo the release of 0.9.0 by bob: job-0.9.0", "--from 0.9.0"]);
    latest.exits(7, "");
    assert_eq!(live()["version"], "0.9.0");
    alice.insist(&refusal);
    assert_eq!(live()["version"], "1.0.0");
    alice.commit("0 20", "0 22");
    alice.publish("3.0.0").ok("");
    bob.insist(&bob.publish("3.0.1").stderr(7, "--steps 50%,100% --manual"));
    assert_eq!((&live()["version"], &live()["rollout"]["paused"]), (&json!("3.0.1"), &json!(true)));
}

#[test]
fn console_requires_confirmation_and_adopts_every_live_value() {
    let _slot = slot::take();
    let home = folder(&[("alice/a.rules.hcl", RULES), ("bob/a.rules.hcl", RULES)]);
    let (_server, cli) = fleet(home.path());
    let console = cli.spawn("console --port 0 --rules bob");
    let browser = Browser::open(&console);
    contains(
        &browser.fill("/edit/plan", "version=1.0.2").returns(409).text(),
        &["6 → 3 reverts 1.0.1"],
    );
    let page = browser.get("/edit/plan");
    let confirm =
        page.split_once("name=\"confirm\" value=\"").unwrap().1.split('"').next().unwrap();
    browser.fill("/edit/plan", &format!("version=1.0.2&confirm={confirm}")).returns(200);
    let form = "/do/release?channel=hunt/prod&version=1.0.2";
    contains(&browser.get(form), &["6 → 3 reverts 1.0.1", "name=\"confirm\""]);
    browser.fill(form, "version=1.0.2&reverts=yes&reason=x").returns(400);

    contains(&browser.get("/edit"), &["differs from 1.0.1"]);
    contains(&browser.get("/edit/param/spawns"), &["Live in 1.0.1: 6."]);
    for form in ["/edit/param/spawns", "/edit/loot_table/chest", "/edit/timer/night"] {
        while let Some((before, _)) = browser.get(form).split_once("\">Use the live value") {
            let url = before.rsplit('"').next().unwrap().replace("&amp;", "&");
            browser.fill(&url, url.split_once('?').unwrap().1).returns(303);
        }
    }
    contains(&cli.exits(3, "plan bob"), &["greeting", "Plan: 1 changed, 0 added, 0 removed"]);
    browser.fill("/edit/plan", "version=1.0.3").returns(200);

    let player = "/edit/player?player=7&at=2999-01-09+21:30&time_zone=UTC";
    contains(&browser.get(player), &["variant night", "an earlier override hides it"]);
    cli.ok("kill --param spawns --reason crashes");
    contains(&browser.get(player), &["<strong>6</strong>", "a kill switch disables it"]);
    contains(&browser.get("/edit/calendar"), &["param.spawns = 4 during night", "<svg"]);
    contains(&browser.get("/edit/odds.csv?table=chest"), &["hunt,1.0.1,chest,gem,0.125,"]);

    // Restoring a release's values keeps the later changes.
    browser.fill("/edit/timer/night", "zone=Asia/Tokyo").returns(303);
    contains(&browser.get("/edit/history"), &["weight 5", "weight 7", "Open chest to remove it"]);
    for _ in ["weight", "default", "cron"] {
        let page = browser.get("/edit/history");
        let link = page.split_once("\">Restore ").unwrap().0.rsplit('"').next().unwrap();
        let url = link.replace("&amp;", "&");
        browser.fill(&url, url.split_once('?').unwrap().1).returns(303);
    }
    assert!(!browser.get("/edit/history").contains("\">Restore "));
    let text = fs::read_to_string(home.path().join("bob/a.rules.hcl")).unwrap();
    contains(&text, &["weight = 5", "= 3", "0 20", "Asia/Tokyo", "Welcome", "gem"]);

    edit(home.path(), "bob", &[("= 9", "= 8")]);
    contains(&cli.exits(3, "plan bob"), &["first at Wed 2999-01-09 20:00 +09:00 (Asia/Tokyo)"]);
    contains(&cli.exits(3, "plan bob -o json"), &["first at 2999-01-09T11:00:00Z"]);
}

#[test]
fn order_range_and_code_are_reverted_but_an_extended_event_is_not() {
    let _slot = slot::take();
    let rule = "trigger \"kill\" { fields = {} }\nrule \"drop\" {\n on = kill\n when = param.spawns > 10\n emit \"x\" {}\n}\n";
    let rules = format!("{RULES}{rule}");
    let home = folder(&[("alice/a.rules.hcl", &rules), ("bob/a.rules.hcl", &rules)]);
    let home = home.path();
    let server = Server::agent(home, &solo(home, "hunt/prod"));
    let cli = server.cli.dir(home);
    release(&cli, "bob", "1.0.0");
    let event = "from = \"2999-01-01T00:00:00Z\"\n    until = \"2999-01-03T00:00:00Z\"\n    value = 9\n  }\n  override {\n    during";
    edit(home, "alice", &[("during", event), ("> 10", "> 20"), ("int(0, 99)", "int(0, 50)")]);
    release(&cli, "alice", "1.0.1");
    edit(home, "alice", &[("01-03", "01-04")]);
    assert_eq!(reverts(&cli, "alice"), [Value::Null; 0]);

    // The new parameter moves the slot that the rule reads.
    edit(
        home,
        "bob",
        &[(
            "param \"spawns",
            "param \"first\" {\n type = bool\n default = true\n}\nparam \"spawns",
        )],
    );
    let warnings =
        ["spawns type: int(0, 50) → int(0, 99) reverts", "rules a/kill: the change reverts"];
    cli.run("plan bob").prints(&warnings);
    let console = cli.spawn("console --port 0 --rules bob");
    contains(&Browser::open(&console).get("/edit/param/spawns"), &["first=yes"]);

    edit(
        home,
        "bob",
        &[(
            "value  = 4",
            &format!(
                "value  = 4\n  }}\n  override {{\n    {}",
                &event[..event.find("\n  }").unwrap()]
            ),
        )],
    );
    release(&cli, "bob", "1.0.2");
    edit(home, "alice", &[("01-04", "01-03")]);
    cli.run("plan alice").prints(&["warning: param spawns order of “during night” and “from 2999"]);
}

/// Replaces each parameter's default with the lower or the upper end of its range.
fn move_defaults(dir: &Path, end: usize) -> usize {
    let mut moved = 0;
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            moved += move_defaults(&path, end);
        } else if path.to_string_lossy().ends_with(".rules.hcl") {
            let mut lines: Vec<String> =
                fs::read_to_string(&path).unwrap().lines().map(str::to_owned).collect();
            for at in 1..lines.len() {
                if let Some(range) = lines[at].strip_prefix("  range   = [")
                    && lines[at - 1].starts_with("  default")
                {
                    let value = range.split([',', ']']).nth(end).unwrap();
                    (lines[at - 1], moved) = (format!("  default = {value}"), moved + 1);
                }
            }
            fs::write(&path, lines.join("\n") + "\n").unwrap();
        }
    }
    moved
}

#[test]
fn tests_of_the_starter_and_the_example_accept_any_default() {
    let home = tempfile::tempdir().unwrap();
    let cli = cairn().dir(home.path());
    cli.ok("init starter");
    copy(
        concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/treasure-hunt"),
        home.path().join("example"),
    );
    for (name, count) in [("starter", 1), ("example", 70)] {
        for end in 0..2 {
            assert!(move_defaults(&home.path().join(name), end) >= count, "{name}");
            cli.ok(&["test", name]);
        }
    }
}

#[test]
fn plan_and_review_remark_on_what_cannot_take_effect() {
    let _slot = slot::take();
    let home = folder(&[("bob/a.rules.hcl", RULES)]);
    let server = Server::agent(home.path(), &solo(home.path(), "hunt/prod"));
    let cli = server.cli.dir(home.path());
    release(&cli, "bob", "1.0.0");
    assert!(!cli.run("plan bob").exits(0).text().contains("remark"));
    cli.ok("kill --param spawns --reason crashes");
    cli.run("plan bob").exits(0).prints(&["remark: a kill switch"]);

    edit(
        home.path(),
        "bob",
        &[("during = night", "during = night\nzone = \"eu\""), ("coin", "cion")],
    );
    let remarks = ["unkill --param spawns", "the zone `eu`", "did you mean `coin`"];
    contains(&cli.exits(3, "plan bob -o json"), &remarks);
    let console = cli.spawn("console --port 0 --rules bob");
    let page = Browser::open(&console).get("/edit/plan?channel=hunt/prod");
    contains(&page.replace("<code>", "`").replace("</code>", "`"), &remarks);
    Request::new(&server.api, "GET /v1/params?zone=eu").returns(200);
    assert!(!cli.exits(3, "plan bob -o json").contains("the zone `eu`"), "a game has it");
}

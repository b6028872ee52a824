//! The console's Player page explains a trigger, and its Rules page marks what is disabled.

use std::fs;
use std::path::Path;

use cairn_harness::blocking::{Cli, until};
use cairn_harness::files::folder;
use cairn_harness::slot;
use cairn_ruleset::value::instant_text;
use cairn_sdk::{Context, Evaluator, Outcome, Reader};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::editor::{Browser, contains};
use super::launch::{Server, solo};

const RULES: &str = r#"ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
enum "zone" { values = ["meadow", "crypt"] }
trigger "kill" {
  fields = { level = int(1, 100), zone = zone, took = duration("0s", "2h"), first = bool }
}
trigger "login" { fields = { since = instant, luck = decimal(0.5, 2.0) } }
counter "kills" {
  on     = kill
  per    = player
  window = "1m"
}
audience "testers" { players = [7] }
param "limit" {
  type    = duration("0s", "1h")
  default = "3m"
  override {
    audience = testers
    value    = "10m"
  }
}
condition "veteran" { when = trigger.level >= 10 && rate(kills) < 5 }
rule "drop" {
  on   = kill
  when = condition.veteran && trigger.took <= param.limit
  emit "loot" {
    table = chest
    count = 1
  }
}
rule "jackpot" {
  on   = kill
  when = trigger.zone == "crypt" && chance(0.25)
  emit "buff" { lasts = param.limit }
}
loot_table "chest" {
  entry "coin" { weight = 3 }
  entry "crown" {
    weight = 1
    when   = trigger.level >= 40
  }
  pity "crown" { after = 9 }
}
"#;
const FILE: &str = "rules/a.rules.hcl";

fn release(home: &Path, flags: &str) -> (Server, Cli) {
    let server = Server::agent(home, &solo(home, "hunt/prod"));
    let cli = server.cli.dir(home);
    cli.ok(&format!("publish rules --version 1.0.0{flags}"));
    cli.ok("rollout 1.0.0 --reason launch");
    (server, cli)
}

/// Returns the words of a page, separated by single spaces.
fn words(page: &str) -> String {
    let page = page.replace("<code>", "").replace("</code>", "");
    let texts = page.split('<').filter_map(|piece| Some(piece.split_once('>')?.1));
    let words: Vec<_> = texts.flat_map(str::split_whitespace).collect();
    words.join(" ").replace("&lt;", "<").replace("&gt;", ">")
}

fn kill(browser: &Browser, query: &str) -> String {
    words(&browser.get(&format!("/edit/player?trigger=kill&{query}")))
}

#[test]
fn each_rule_has_the_condition_that_decided_it() {
    let _slot = slot::take();
    let home = folder(&[(FILE, RULES)]);
    let (_server, cli) = release(home.path(), "");
    let console = cli.spawn("console --port 0 --rules rules");
    let browser = Browser::open(&console);
    let young = "trigger.level >= 10 is false: trigger.level is 1 (a.rules.hcl:24)";
    contains(&kill(&browser, ""), &["No loot drops.", "0 of 2 rules", young, "limit 3m"]);
    contains(&kill(&browser, "trigger.level=20&rate.kills=6"), &["rate(kills) is 6"]);
    let slow = "trigger.level=20&trigger.took=4m";
    contains(&kill(&browser, slow), &["trigger.took is 4m, param.limit is 3m"]);
    let tester = format!("{slow}&player=7");
    let crown = "crown trigger.level >= 40 is false: trigger.level is 20";
    contains(&kill(&browser, &tester), &["Loot: coin ×1.", "coin 100 %", crown, "cannot drop"]);
    contains(&kill(&browser, "trigger.level=40"), &["coin 75 % crown 25 %", "after 9 misses"]);

    let mut wins = 0;
    for seed in 0..12 {
        let context = r#"{"level":1,"zone":"crypt","took":"0s","first":false}"#;
        let fired = cli.ok(&["eval", "jackpot", "--context", context, "--seed", &seed.to_string()]);
        let expected = match fired.contains("fired: jackpot") {
            true => ["jackpot fires buff: lasts = 3m", "this seed hits its chance of 25 %"],
            false => ["jackpot unlucky", "this seed misses its chance of 25 %"],
        };
        contains(&kill(&browser, &format!("trigger.zone=crypt&seed={seed}")), &expected);
        wins += usize::from(fired.contains("fired: jackpot"));
    }
    assert!((1..12).contains(&wins), "{wins}");

    for (query, error) in [
        ("kill&trigger.level=101", "level: 101 is outside 1 to 100"),
        ("kill&trigger.took=180", "180 is not a duration"),
        ("kill&trigger.zone=%3Cb%3E", "<b> is not a value of the enum"),
        ("kill&rate.kills=-1", "kills: -1 is not a count"),
        ("kill&seed=x", "Seed x: not an integer"),
        ("login&trigger.since=soon", "soon is not a time"),
        ("kil", "no trigger kil"),
    ] {
        let page = browser.request(&format!("/edit/player?trigger={query}")).returns(400).text();
        contains(&words(&page), &[error]);
    }
    for query in ["", "&trigger.since=2027-01-08+18:00&time_zone=UTC&trigger.luck=1.5"] {
        contains(&browser.get(&format!("/edit/player?trigger=login{query}")), &["0 of 0 rules"]);
    }

    cli.ok("kill --param limit --reason slow");
    contains(&kill(&browser, &tester), &["No loot drops.", "param.limit is 3m"]);
    cli.env("CAIRN_ACTOR", "ada").ok("kill a/kill --reason <dupes>");
    for rules in ["live", "saved"] {
        let page = kill(&browser, &format!("trigger.level=20&rules={rules}"));
        contains(&page, &["No loot drops.", "disabled Kill switch by ada: “<dupes>”"]);
    }
    let list = browser.get("/edit");
    contains(&list, &["/do/unkill?rule=a%2Fkill", "&lt;dupes&gt;"]);
    contains(&words(&list), &["Disabled rules 2 drop on kill disabled", "overrides disabled"]);
}

#[test]
fn the_live_version_is_explained_only_by_its_own_sources() {
    let _slot = slot::take();
    let home = folder(&[(FILE, RULES)]);
    let home = home.path();
    let git = crate::cairn().dir(home).program("git").env("GIT_CONFIG_GLOBAL", "/dev/null");
    let commit = || git.ok("-c user.name=a -c user.email=a@example.com commit -a -m x");
    git.ok("init");
    git.ok("add rules");
    commit();
    let (_server, cli) = release(home, &format!(" --revision {}", git.ok("rev-parse HEAD").trim()));
    fs::write(home.join(FILE), RULES.replace(">= 10", ">= 30")).unwrap();
    commit();
    let console = cli.spawn("console --port 0 --rules rules");
    let browser = Browser::open(&console);
    let live = kill(&browser, "trigger.level=20");
    contains(&live, &["Version 1.0.0", "Loot: coin ×1.", "trigger.level >= 10 is true"]);
    let saved = kill(&browser, "trigger.level=20&rules=saved");
    contains(&saved, &["The saved rules.", "No loot drops.", "trigger.level >= 30 is false"]);

    fs::remove_dir_all(home.join(".git")).unwrap();
    let bare = kill(&browser, "trigger.level=20");
    contains(&bare, &["Only outcomes are shown", "fires loot: coin ×1", "coin 100 %"]);
    assert!(!bare.contains("trigger.level >="), "{bare}");
}

#[test]
fn a_rule_is_unlucky_only_if_another_seed_would_fire_it() {
    let _slot = slot::take();
    let either = "(trigger.first || chance(0.000001)) && trigger.level > 5";
    let rules = RULES.replace("condition.veteran && trigger.took <= param.limit", either);
    let home = folder(&[(FILE, &rules)]);
    let (_server, cli) = release(home.path(), "");
    let console = cli.spawn("console --port 0 --rules rules");
    let browser = Browser::open(&console);
    contains(&kill(&browser, "trigger.level=6"), &["unlucky", "Chances in chest"]);
    assert!(!kill(&browser, "trigger.level=5").contains("unlucky"));
}

#[test]
fn the_past_has_the_version_and_the_kills_that_a_game_had() {
    let _slot = slot::take();
    let home = folder(&[(FILE, RULES)]);
    let home = home.path();
    let (_server, cli) = release(home, "");
    let mut game = Reader::open(&home.join("state"), "hunt/prod").unwrap();
    let now_ms = || std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
    let (mut random, mut moments) = (StdRng::seed_from_u64(135), Vec::new());
    let (mut line, mut is_killed) = (vec!["1.0.0".to_owned()], false);
    for step in 1..=20 {
        match random.random_range(0..3) {
            0 => {
                let rules = RULES.replace(">= 10", &format!(">= {}", random.random_range(1..100)));
                fs::write(home.join(FILE), rules).unwrap();
                cli.ok(&format!("publish rules --version 1.0.{step}"));
                cli.ok(&format!("rollout 1.0.{step} --reason tuning"));
                line.push(format!("1.0.{step}"));
            }
            1 if line.len() > 1 => {
                cli.ok(&format!("rollback --from {} --reason wrong", line.pop().unwrap()));
            }
            _ => {
                is_killed = !is_killed;
                cli.ok(&[if is_killed { "kill" } else { "unkill" }, "drop", "--reason", "dupes"]);
            }
        }
        let mut play = |level: i64| {
            game.tick().unwrap();
            let (version, mut outcome) = (&game.pin(), Outcome::new());
            let mut context = Context::for_trigger(version, "kill").unwrap();
            context.seed(0).player(0).rate_named("kills", 0).unwrap();
            for (name, value) in [("level", level), ("zone", 0), ("took", 0), ("first", 0)] {
                context.set_named(name, value).unwrap();
            }
            Evaluator::interpreted(version).unwrap().eval(&context, &mut outcome).unwrap();
            let fires = outcome.fired(version).any(|rule| rule == "drop");
            (version.version.clone(), outcome.off(version).count() > 0, fires)
        };
        until(
            || matches!(play(100), (version, off, _) if line.last() == Some(&version) && off == is_killed),
        );
        for level in [(); 5].map(|()| random.random_range(1..=100)) {
            moments.push((now_ms(), level, play(level)));
        }
    }
    let kinds = moments.iter().map(|(.., (_, is_off, fires))| (*is_off, *fires));
    assert_eq!(std::collections::BTreeSet::from_iter(kinds).len(), 3);

    let console = cli.spawn("console --port 0 --rules rules");
    let browser = Browser::open(&console);
    for (at_ms, level, (version, is_off, fires)) in moments {
        let page = kill(&browser, &format!("trigger.level={level}&at={}", instant_text(at_ms)));
        let result = if fires { "Loot: " } else { "No loot drops." };
        contains(&page, &[&format!("Version {version}, which was live"), result]);
        assert_eq!(page.contains("“dupes”"), is_off, "{page}");
    }
    let early = "/edit/player?trigger=kill&at=2020-01-01T00:00:00Z";
    contains(
        &browser.request(early).returns(400).text(),
        &["cannot be known", "name=\"trigger.level\""],
    );
    contains(&browser.get(&format!("{early}&rules=live")), &[line.last().unwrap()]);
    let pity = "rules=saved&trigger.level=100&pity.chest.crown=9";
    cli.run("unkill drop --reason fixed");
    contains(&kill(&browser, pity), &["Loot: crown ×1."]);
}

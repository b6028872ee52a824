//! Tests that commands and console forms reject stale state, on a controller that serves no channel.

use cairn_harness::blocking::{Cli, Process, until};
use cairn_harness::http::Request;
use cairn_harness::slot;
use tempfile::TempDir;

use super::launch::{Server, agent};
use crate::cairn;

const RULES: &str = r#"
ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
trigger "boss_kill" { fields = { level = int(1, 100) } }
rule "NAME" {
  on = boss_kill
  emit "shout" {}
}
"#;
const CANARY: &str = "--steps 10%,50%,100% --manual --reason canary";

/// A dedicated controller and one game host. Versions 2.0.0 and 3.0.0 have the same content.
struct Fleet {
    controller: Server,
    _host: Process,
    home: TempDir,
}

impl Fleet {
    fn start(channels: &str) -> Fleet {
        let home = tempfile::tempdir().unwrap();
        let program = cairn().dir(home.path());
        let command =
            agent(home.path(), &program).args("--embedded --gossip 127.0.0.1:0 --state controller");
        let controller = Server::agent(home.path(), &command);
        controller.request("GET /readyz").returns(200);
        controller.cli.fails(2, "history", &["the fleet has no channel yet"]);
        for (version, rule) in [("1.0.0", "cheer"), ("2.0.0", "taunt"), ("3.0.0", "taunt")] {
            std::fs::write(home.path().join("hunt.rules.hcl"), RULES.replace("NAME", rule))
                .unwrap();
            let publish =
                format!("publish hunt.rules.hcl --version {version} --revision r{version}");
            controller.cli.dir(home.path()).ok(&publish);
        }
        let ready = controller.process.ready_file();
        let host = program
            .args("agent --api 127.0.0.1:0 --gossip 127.0.0.1:0 --trust keys --state host --ready-file")
            .arg(home.path().join("host.json"))
            .serve(&["--seed", ready["gossip"].as_str().unwrap(), "--channel", channels]);
        until(|| controller.request("GET /v1/channels/hunt/prod").call().status == 200);
        Fleet { controller, _host: host, home }
    }

    fn generation(&self) -> u64 {
        self.controller.request("GET /v1/channels/hunt/prod").json()["generation"].as_u64().unwrap()
    }
}

/// `cairn console`, and a client with its cookie.
struct Console {
    _process: Process,
    address: String,
    cookie: String,
}

impl Console {
    fn start(cli: &Cli) -> Console {
        let mut process = cli.spawn("console --port 0");
        let url = process.line(|line| line.starts_with("http://127.0.0.1:"));
        let (address, key) = url.split_once("/open?key=").unwrap();
        let cookie = format!("cairn-{}={key}", address.rsplit_once(':').unwrap().1);
        Console { _process: process, address: address.to_owned(), cookie }
    }

    fn request(&self, line: &str) -> Request {
        Request::new(&self.address, line).header("cookie", &self.cookie)
    }

    /// Loads a page until it contains `part`: pages leave out what a busy agent does not supply in time.
    #[track_caller]
    fn page(&self, path: &str, part: &str) -> String {
        let mut page = String::new();
        until(|| {
            page = self.request(&format!("GET {path}")).call().text();
            page.contains(part)
        });
        page
    }

    fn form(&self, action: &str) -> String {
        self.page(&format!("/do/{action}"), "<h1>hunt/prod: ")
    }

    /// Submits a form, and waits for `outcome` in the response or on the page that it redirects to.
    #[track_caller]
    fn submit(&self, form: &str, fields: &str, outcome: &str) {
        let after = |start: &str| form.split_once(start).unwrap().1.split('"').next().unwrap();
        let response = self
            .request(&format!("POST {}", after("action=\"")))
            .header("content-type", "application/x-www-form-urlencoded")
            .body(format!("token={}&reason=test{fields}", after("name=\"token\" value=\"")))
            .call();
        if response.status != 303 {
            return assert!(response.text().contains(outcome), "{}", response.text());
        }
        let mut page = String::new();
        until(|| {
            page = self.page("/", "id=\"deeds\"");
            !page.contains("↻ in progress")
        });
        let newest = page.split_once("id=\"deeds\"").unwrap().1.split("</li>").next().unwrap();
        assert!(newest.contains(outcome), "{newest}");
    }
}

#[test]
fn a_stale_or_repeated_form_changes_nothing() {
    let _slot = slot::take();
    let fleet = Fleet::start("hunt/prod");
    let cli = &fleet.controller.cli;
    cli.ok("rollout 1.0.0 --reason first");
    let console = Console::start(cli);
    let (release, kill) = (console.form("release?version=3.0.0"), console.form("kill"));
    assert!(release.find("id=\"changes\"").unwrap() < release.find("<button").unwrap());
    cli.ok(&format!("rollout 2.0.0 {CANARY}"));
    let stale = ["promote", "resume", "back", "freeze"].map(|action| console.form(action));
    cli.ok("rollout abort --reason crashes");
    cli.ok(&format!("rollout 2.0.0 --override {CANARY}"));
    let generation = fleet.generation();
    for form in &stale {
        console.submit(form, "&version=1.0.0", "was started again");
    }
    console.submit(&release, "&version=3.0.0&how=once", "but 2.0.0 is being rolled out");
    console.submit(&kill, "&rule=cheer", "but 2.0.0 is being rolled out");
    assert_eq!(fleet.generation(), generation);

    let [first, second, rollback] =
        ["promote", "promote", "back"].map(|action| console.form(action));
    console.submit(&first, "", "✓ done");
    let generation = fleet.generation();
    console.submit(&first, "", "already submitted");
    console.submit(&second, "", "has advanced to step 2 of 3");
    assert_eq!(fleet.generation(), generation);
    console.submit(&rollback, "&version=1.0.0", "✓ done");

    cli.ok("kill cheer --reason first");
    let unkill = console.form("unkill?rule=cheer");
    cli.ok("kill cheer --reason second");
    console.submit(&unkill, "&rule=cheer", "was disabled again");
    console.submit(&console.form("unkill?rule=cheer"), "&rule=cheer", "✓ done");

    for form in ["/do/release", "/do/release?version=3.0.0"] {
        console.page(form, "by <strong>publisher</strong>, revision <code>r3.0.0</code>");
    }
    let release = console.page("/do/release?version=3.0.0", "name=\"override\"");
    assert!(release.contains("3.0.0 brings back every change of 2.0.0"), "{release}");
    console.submit(&release, "&version=3.0.0&how=once", "3.0.0 brings back every change of 2.0.0");
    let fields = "&version=3.0.0&how=steps&steps=&bake=&override=yes";
    console.submit(&console.form("release?version=3.0.0"), fields, "✓ done");
    assert_eq!(cli.json("rollout status")["rollout"]["steps"][0], "10%");
}

#[test]
fn the_console_shows_the_warnings_of_its_commands() {
    let _slot = slot::take();
    let fleet = Fleet::start("hunt/prod");
    let cli = &fleet.controller.cli;
    cli.ok("rollout 1.0.0 --reason first");
    cli.ok(&format!("rollout 2.0.0 {CANARY}"));
    let console = Console::start(cli);
    console.submit(&console.form("release?version=3.0.0"), "&version=3.0.0&how=once", "✓ done");
    console.page("/", "Warning: this ends the staged rollout of 2.0.0");
}

#[test]
fn explicit_channel_and_from_guard_pipeline_commands() {
    let _slot = slot::take();
    let fleet = Fleet::start("hunt/prod,hunt/test");
    let cli = fleet.controller.cli.dir(fleet.home.path());
    let (prod, test) = (cli.channel("hunt/prod"), cli.channel("hunt/test"));
    for command in ["rollout 1.0.0 --reason x", "rollback --reason x", "kill cheer --reason x"] {
        cli.fails(2, command, &["the fleet has 2 channels", "--channel"]);
    }
    cli.fails(2, "history --channel hunt/prd", &["did you mean `hunt/prod`?"]);
    prod.ok("rollout 1.0.0 --reason first");
    test.ok("rollout 1.0.0 --reason first");
    test.ok("rollout 2.0.0 --from 1.0.0 --reason next");
    test.fails(7, "rollout 3.0.0 --from 1.0.0 --reason late", &["but 2.0.0 is live"]);

    test.ok("plan hunt.rules.hcl");
    prod.exits(3, "plan hunt.rules.hcl");
    prod.fails(2, "kill taunt --reason x", &["no rule `taunt`"]);
    test.run("kill taunt --reason x").ok().prints(&["on 1/1 nodes"]);

    test.ok("rollback --from 2.0.0 --reason crashes");
    let release = format!("rollout 2.0.0 --from 1.0.0 {CANARY}");
    prod.run(&release).ok().prints(&["warning: 2.0.0 was rolled back on hunt/test: crashes"]);
    let generation = fleet.generation();
    prod.ok(&release);
    for action in ["promote", "pause", "resume", "abort"] {
        prod.fails(7, &format!("rollout {action} --from 3.0.0 --reason x"), &["expected 3.0.0"]);
    }
    assert_eq!(fleet.generation(), generation);
    for action in ["promote --step 1", "resume", "pause", "abort"] {
        let (command, before) =
            (format!("rollout {action} --from 2.0.0 --reason x"), fleet.generation());
        prod.ok(&command);
        until(|| fleet.generation() > before);
        let after = fleet.generation();
        prod.ok(&command);
        assert_eq!(fleet.generation(), after, "{action}");
    }
    let warning = "3.0.0 has the same content as 2.0.0, which was rolled back on hunt/test";
    prod.run("rollout 3.0.0 --override --reason again").ok().prints(&[warning]);
}

#[test]
fn the_history_keeps_the_revision_of_lost_content() {
    let _slot = slot::take();
    let fleet = Fleet::start("hunt/prod");
    let cli = &fleet.controller.cli;
    cli.ok("rollout 1.0.0 --reason first");
    cli.ok("rollout freeze --reason second");
    let latest = || cli.json("history")["generations"][0].clone();
    let digest = latest()["digest"].as_str().unwrap().to_owned();
    std::fs::remove_file(fleet.home.path().join("controller/bundles").join(digest)).unwrap();
    assert_eq!(latest()["revision"], "r1.0.0");
}

#[test]
fn the_console_goes_past_a_rollback_only_after_a_confirmation() {
    let _slot = slot::take();
    let fleet = Fleet::start("hunt/prod");
    let cli = &fleet.controller.cli;
    for major in 1..=3 {
        cli.ok(&format!("rollout {major}.0.0 --reason next"));
    }
    let console = Console::start(cli);
    assert!(!console.form("back").contains("further"));
    cli.env("CAIRN_ACTOR", "ann").ok("rollback --reason crashes");
    let generation = fleet.generation();
    let form = console.page("/do/back", "already rolled back to 2.0.0 by ann: crashes");
    assert!(form.contains("name=\"rolled-back\" value=\"yes\""), "{form}");
    console.submit(&form, "&version=1.0.0&rolled-back=yes", "confirm that you mean to go further");
    let quarantined = "&version=3.0.0&rolled-back=yes&further=yes";
    console.submit(&form, quarantined, "3.0.0 was rolled back by ann");
    assert_eq!(fleet.generation(), generation);
    console.submit(&console.form("back"), "&version=1.0.0&rolled-back=yes&further=yes", "✓ done");
}

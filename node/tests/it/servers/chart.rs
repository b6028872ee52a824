//! The Helm command that `cairn chart package` suggests.

use cairn_harness::slot;

use super::launch::{self, Server};

#[test]
fn suggests_the_existing_release_unless_another_channel_took_it() {
    let _slot = slot::take();
    let rules = "ruleset \"hunt\" {\n  dialect = 1\n  context = \"hunt@1\"\n}\n\
                 param \"coins\" {\n  type = int(0, 9)\n  default = 1\n}\n";
    let home = cairn_harness::files::folder(&[("rules/a.rules.hcl", rules)]);
    let server = Server::agent(home.path(), &launch::solo(home.path(), "hunt/a,hunt/b,hunt/c"));
    let cli = server.cli.dir(&home);
    cli.ok("publish rules --version 1.0.0");
    let release =
        |channel, reason| cli.channel(channel).ok(&["rollout", "1.0.0", "--reason", reason]);
    let package = |channel| cli.channel(channel).run("chart package 1.0.0").ok();

    release("hunt/a", "[games/rules 1 of 01234567]");
    package("hunt/a").prints(&["--install rules ", "--namespace games "]);
    package("hunt/b").prints(&["--install hunt.b ", "already lists hunt/b"]);
    release("hunt/b", "[games/rules 2 of 01234567]");
    package("hunt/a").prints(&["--install hunt.a "]);
    package("hunt/b").prints(&["--install rules "]);
    release("hunt/c", "[games/$(id) 1 of 76543210]");
    package("hunt/c").prints(&["--install hunt.c "]);
}

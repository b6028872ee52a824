//! Renders the form of each action: its effect, its scope and the reason field. Pure.

use cairn_client::escape;
use cairn_control::command::guard::Snapshot;
use cairn_types::channels::{Channel, Quarantined};
use cairn_types::failure::Failure;
use cairn_types::versions::Version;
use maud::{Markup, html};

use crate::actions::Act;
use crate::arguments::{BAKE, Fields, STEPS, shown, words};
use crate::memory::when;
use crate::parts::sentence;
use crate::view::{View, ago, grouped};

/// Everything that a form is made of.
pub struct Form<'a> {
    /// What it does.
    pub act: Act,
    /// The channel's nodes and rules. It is cached, so versions and steps come from `now`.
    pub view: &'a View,
    /// The record that the form describes.
    pub now: &'a Channel,
    /// The snapshot of that record, which the form is bound to.
    pub seen: &'a Snapshot,
    /// Earlier rollbacks of the content that it releases.
    pub warnings: Vec<String>,
    /// What the address or the last try said.
    pub fields: &'a Fields,
    /// Shows that it came from here.
    pub token: String,
    /// What the version that it leads to was gone back from for.
    pub quarantined: Option<&'a Quarantined>,
    /// What it changes.
    pub changes: Option<Markup>,
    /// What it would do to the recent inputs of games.
    pub preview: Option<Markup>,
    /// Why the last try was refused.
    pub refused: Option<Failure>,
}

/// The address of the channel's page, at the button that led away from it.
pub fn back(channel: &str, act: Act) -> String {
    format!("/?channel={}#do-{}", escape(channel), act.slug())
}

/// The way back, where the keyboard is at first: who came by mistake leaves with one key.
fn cancel(view: &View, act: Act) -> Markup {
    html! { p { a class="button" id="cancel" autofocus href=(back(&view.channel, act)) { "Cancel" } } }
}

fn alert(failure: &Failure) -> Markup {
    html! { li class="act" { (failure.message) @if let Some(hint) = &failure.hint { br; (sentence(hint)) } } }
}

/// The response to a stale or repeated form. It has no form, which a second key press would submit unread.
pub fn outdated(channel: &str, failure: &Failure) -> Markup {
    html! {
        h1 { (channel) ": This form is out of date" }
        div id="deeds" role="alert" { ul { (alert(failure)) } }
        p { a class="button" autofocus href=(format!("/?channel={}", escape(channel))) { "Show the channel" } }
    }
}

impl Form<'_> {
    fn field(&self, name: &str) -> &str {
        self.fields.get(name).map_or("", String::as_str)
    }

    /// What the button says, and what happens then.
    pub fn title(&self) -> (String, String) {
        let Channel { version, rollout, .. } = self.now;
        let (nodes, now) =
            (grouped(self.view.fleet.nodes), version.as_deref().unwrap_or("nothing"));
        let next =
            rollout.as_ref().and_then(|rollout| rollout.steps.get(usize::from(rollout.step)));
        match self.act {
            Act::Back => (
                format!("Roll back to {}", self.field("version")),
                format!(
                    "Nodes that serve {now} switch immediately, without a download. {now} is \
                     quarantined, so that it is not rolled out again by accident."
                ),
            ),
            Act::Release => (
                format!("Roll out {}", self.field("version")),
                format!("{nodes} nodes serve this channel; {now} is live."),
            ),
            Act::Promote => (
                "Promote".to_owned(),
                match next {
                    Some(step) => {
                        format!(
                            "{now} advances to {step} now, regardless of the remaining bake time."
                        )
                    }
                    None => {
                        format!(
                            "{now} goes live on all {nodes} nodes, which completes the rollout."
                        )
                    }
                },
            ),
            Act::Pause => (
                "Pause".to_owned(),
                format!(
                    "The rollout of {now} stops advancing. It is still rolled back automatically \
                     if it fails."
                ),
            ),
            Act::Resume => ("Resume".to_owned(), format!("The rollout of {now} continues.")),
            Act::Kill => (
                "Disable a rule".to_owned(),
                format!(
                    "The rule is disabled on all {nodes} nodes, in this version and in later \
                     ones. Other rules are not affected."
                ),
            ),
            Act::Unkill => (
                format!("Enable {}", self.field("rule")),
                format!("The rule is enabled again on all {nodes} nodes."),
            ),
            Act::Freeze => (
                "Freeze".to_owned(),
                "The channel accepts no new version until it is unfrozen. Rollbacks still work."
                    .to_owned(),
            ),
            Act::Unfreeze => {
                ("Unfreeze".to_owned(), "The channel accepts new versions again.".to_owned())
            }
        }
    }

    /// The whole form.
    pub fn markup(&self) -> Markup {
        let (title, what) = self.title();
        let query = format!("/do/{}?channel={}", self.act.slug(), escape(&self.view.channel));
        html! {
            (cancel(self.view, self.act))
            h1 { (self.view.channel) ": " (title) }
            p { (what) }
            @if self.refused.is_some() || !self.warnings.is_empty() {
                div id="deeds" role="alert" { ul {
                    @if let Some(refused) = &self.refused { (alert(refused)) }
                    @for warning in &self.warnings { li class="act" { "Warning: " (warning) } }
                } }
            }
            @if let Some(changes) = &self.changes { section id="changes" { h2 { "Changes" } (changes) } }
            @if let Some(preview) = &self.preview { section id="preview" { h2 { "Preview on recent inputs" } (preview) } }
            form method="post" action=(query) {
                input type="hidden" name="token" value=(self.token);
                (self.own())
                p {
                    label for="reason" { "Reason" }
                    input id="reason" name="reason" required autocomplete="off" value=(self.field("reason"));
                }
                button class="main" { (title) }
            }
            @if let Some(command) = self.command() {
                h2 { "Equivalent command" }
                pre { (command) }
            }
        }
    }

    /// The fields that this act alone has.
    fn own(&self) -> Markup {
        let hidden =
            |name: &str| html! { input type="hidden" name=(name) value=(self.field(name)); };
        match self.act {
            Act::Back => html! {
                (hidden("version"))
                @if !self.view.decides {
                    p {
                        input type="checkbox" id="break-glass" name="break-glass" value="yes" checked;
                        label class="inline" for="break-glass" {
                            " Break-glass rollback: bypass the unreachable coordinator. This \
                             freezes the channel."
                        }
                    }
                }
            },
            Act::Unkill => hidden("rule"),
            Act::Kill => html! {
                p {
                    label for="rule" { "Rule, or fragment (all rules of a file on one trigger)" }
                    select id="rule" name="rule" required {
                        option value="" { "Choose one" }
                        @for rule in &self.view.rules {
                            option value=(rule) selected[*rule == self.field("rule")] { (rule) }
                        }
                    }
                }
                p {
                    label for="for" { "Duration, such as 2h; leave empty to disable it until it is enabled again" }
                    input id="for" name="for" autocomplete="off" value=(self.field("for"));
                }
            },
            Act::Release => self.release(),
            _ => html! {},
        }
    }

    fn release(&self) -> Markup {
        let given = |name: &str, usual: &'static str| match self.field(name) {
            "" => usual.to_owned(),
            given => given.to_owned(),
        };
        // The first version has nothing to go back to.
        let has_steps = self.now.version.is_some();
        let in_steps = has_steps && self.field("how") != "once";
        html! {
            input type="hidden" name="version" value=(self.field("version"));
            @if has_steps {
                fieldset {
                    legend { "How" }
                    p {
                        input type="radio" id="how-steps" name="how" value="steps" checked[in_steps];
                        label class="inline" for="how-steps" { " as a staged rollout, with automatic rollback if a node fails" }
                    }
                    p { label for="steps" { "Steps" } input id="steps" name="steps" value=(given("steps", STEPS)); }
                    p {
                        label for="bake" { "Bake time per step" }
                        input id="bake" name="bake" value=(given("bake", BAKE));
                    }
                    p {
                        input type="radio" id="how-once" name="how" value="once" checked[!in_steps];
                        label class="inline" for="how-once" { " to all nodes at once" }
                    }
                }
            }
            @if has_steps {
                p {
                    input type="checkbox" id="allow-breaking" name="allow-breaking" value="yes";
                    label class="inline" for="allow-breaking" { " Allow changes that break running games." }
                }
            }
            @if let Some(left) = self.quarantined {
                p {
                    input type="checkbox" id="override" name="override" value="yes" required;
                    label class="inline" for="override" {
                        " This version was rolled back: “" (left.reason) "”. Roll it out anyway."
                    }
                }
            }
        }
    }

    /// What the form does as it stands, with a reason to be filled in.
    fn command(&self) -> Option<String> {
        let mut fields = self.fields.clone();
        fields.entry("reason".to_owned()).or_insert_with(|| "TEXT".to_owned());
        if self.act == Act::Kill {
            fields.entry("rule".to_owned()).or_insert_with(|| "RULE".to_owned());
        }
        words(self.act, &self.view.channel, self.seen, &fields).ok().map(|words| shown(&words))
    }
}

/// Which version to release: the newest first.
pub fn versions(view: &View, versions: &[Version], quarantined: &[Quarantined]) -> Markup {
    let left = |version: &Version| quarantined.iter().find(|left| left.digest == version.digest);
    html! {
        (cancel(view, Act::Release))
        h1 { (view.channel) ": Roll out a version" }
        @if versions.is_empty() { p { "No version has been published yet: " code { "cairn publish RULES --version 1.0.0" } } }
        ul class="changes" {
            @for version in versions.iter().rev() {
                li {
                    @if view.version.as_ref() == Some(&version.version) {
                        strong { (version.version) } " is live"
                    } @else {
                        a href=(format!("/do/release?channel={}&version={}", escape(&view.channel),
                            escape(&version.version))) { "Roll out " (version.version) "…" }
                    }
                    span class="soft" {
                        ", published " time datetime=(when(version.published_ms).utc) {
                            (ago(view.now_ms.saturating_sub(version.published_ms)))
                        }
                        @if let Some(left) = left(version) { ", rolled back: “" (left.reason) "”" }
                    }
                }
            }
        }
    }
}

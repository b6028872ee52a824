//! Renders the form of each action: its effect, its scope and the reason field. Pure.

use cairn_client::escape;
use cairn_control::command::already_rolled_back;
use cairn_control::command::guard::Snapshot;
use cairn_types::channels::{Channel, Quarantined};
use cairn_types::failure::Failure;
use cairn_types::kills::KILL_PREFIX;
use cairn_types::signers::Authorship;
use cairn_types::versions::Version;
use maud::{Html, html};

use crate::actions::Action;
use crate::arguments::{BAKE, Fields, STEPS, form_args, shell_command};
use crate::kill_picker::{self, picker};
use crate::listing::search;
use crate::parts::{authorship, confirmation, sentence};
use crate::tracker::timestamp;
use crate::view::{View, ago, grouped};

pub struct Form<'a> {
    pub action: Action,
    /// The channel's nodes and rules. The view is cached, so versions and steps come from `current`.
    pub view: &'a View,
    pub current: &'a Channel,
    /// The snapshot of `current` that the form is bound to.
    pub snapshot: &'a Snapshot,
    /// Warnings about the release, such as a rollback of its version on another channel.
    pub warnings: Vec<String>,
    /// The changes in the target version that undo earlier work.
    pub reverts: Vec<String>,
    /// Field values from the query string or the previous submission.
    pub fields: &'a Fields,
    /// CSRF token.
    pub token: String,
    /// The reasons why the command refuses the target version without `--override`.
    pub refusals: Vec<String>,
    /// The target version's publisher and revision.
    pub authorship: Option<Authorship>,
    /// The diff against the live version.
    pub changes: Option<Html>,
    /// The target version's effect on recent game inputs.
    pub preview: Option<Html>,
    /// The error of the previous submission.
    pub error: Option<Failure>,
}

/// Returns the URL of the channel's page, anchored at the action's button.
pub fn return_url(channel: &str, action: Action) -> String {
    format!("/?channel={}#do-{}", escape(channel), action.slug())
}

/// Renders the Cancel link. It has the initial focus, so one key press leaves a form opened by accident.
fn cancel(view: &View, action: Action) -> Html {
    html! { p { a class="back" id="cancel" autofocus href=(return_url(&view.channel, action)) { "Cancel" } } }
}

fn alert(failure: &Failure) -> Html {
    html! { li class="act" { (failure.message) @if let Some(hint) = &failure.hint { br; (sentence(hint)) } } }
}

/// Renders the error for a stale or duplicate submission. The page has no form, because a second key press
/// would submit it unread.
pub fn outdated(channel: &str, failure: &Failure) -> Html {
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

    /// Returns the submit button's label and a description of the action's effect.
    pub fn title(&self) -> (String, String) {
        let Channel { version, rollout, .. } = self.current;
        let (nodes, live) =
            (grouped(self.view.fleet.nodes), version.as_deref().unwrap_or("nothing"));
        let (everyone, serving) = match self.view.fleet.nodes {
            1 => ("the only node".to_owned(), "1 node serves".to_owned()),
            _ => (format!("all {nodes} nodes"), format!("{nodes} nodes serve")),
        };
        let next =
            rollout.as_ref().and_then(|rollout| rollout.steps.get(usize::from(rollout.step)));
        match self.action {
            Action::Rollback => (
                format!("Roll back to {}", self.field("version")),
                format!(
                    "Nodes that serve {live} switch immediately, without a download. {live} is \
                     quarantined, so that it is not rolled out again by accident."
                ),
            ),
            Action::Release => (
                format!("Roll out {}", self.field("version")),
                format!(
                    "{serving} this channel; {live} is {}.",
                    if rollout.is_some() { "being rolled out" } else { "live" }
                ),
            ),
            Action::Promote => (
                "Promote".to_owned(),
                match next {
                    Some(step) => {
                        format!(
                            "{live} advances to {step} now, regardless of the remaining bake time."
                        )
                    }
                    None => {
                        format!("{live} goes live on {everyone}, which completes the rollout.")
                    }
                },
            ),
            Action::Pause => (
                "Pause".to_owned(),
                format!(
                    "The rollout of {live} stops advancing. It is still rolled back automatically \
                     if it fails."
                ),
            ),
            Action::Resume => ("Resume".to_owned(), format!("The rollout of {live} continues.")),
            Action::Kill if self.field("rule").starts_with(KILL_PREFIX) => (
                "Disable overrides".to_owned(),
                format!(
                    "The parameter's overrides by time or player are disabled on {everyone}, \
                     in this version and in later ones. Its default and its values by zone or shard apply."
                ),
            ),
            Action::Kill => (
                "Disable a rule".to_owned(),
                format!(
                    "The rule is disabled on {everyone}, in this version and in later \
                     ones. Other rules are not affected."
                ),
            ),
            Action::Unkill => (
                format!("Enable {}", self.field("rule")),
                format!("It is enabled again on {everyone}."),
            ),
            Action::Freeze => (
                "Freeze".to_owned(),
                "The channel accepts no new version until it is unfrozen. Rollbacks still work."
                    .to_owned(),
            ),
            Action::Unfreeze => {
                ("Unfreeze".to_owned(), "The channel accepts new versions again.".to_owned())
            }
        }
    }

    pub fn markup(&self) -> Html {
        let (title, description) = self.title();
        let query = format!("/do/{}?channel={}", self.action.slug(), escape(&self.view.channel));
        html! {
            (cancel(self.view, self.action))
            h1 { (self.view.channel) ": " (title) }
            p { (description) }
            @if let Some(known) = &self.authorship { p id="authorship" { (authorship(known)) } }
            @if self.current.needs_approval && self.action == Action::Release {
                p { "This channel requires a second person: a version's publisher cannot release it." }
            }
            @if self.error.is_some() || !self.warnings.is_empty() || !self.reverts.is_empty() {
                div id="deeds" role="alert" { ul {
                    @if let Some(error) = &self.error { (alert(error)) }
                    @for warning in self.warnings.iter().chain(&self.reverts) { li class="act" { "Warning: " (warning) } }
                } }
            }
            @if let Some(changes) = &self.changes { section id="changes" { h2 { "Changes" } (changes) } }
            @if let Some(preview) = &self.preview { section id="preview" { h2 { "Preview on recent inputs" } (preview) } }
            @if self.action == Action::Kill && !kill_picker::has(self.view, self.field("rule")) {
                (search("Search rules, files and parameters", self.field("q"), &[], false))
            }
            form method="post" action=(query) {
                input type="hidden" name="token" value=(self.token);
                (self.action_fields())
                @if !self.reverts.is_empty() { input type="hidden" name="reverts" value="yes"; (confirmation("yes")) }
                p {
                    label for="reason" { "Reason" }
                    input id="reason" name="reason" required autocomplete="off" value=(self.field("reason"));
                }
                button.main.danger[matches!(self.action, Action::Kill | Action::Rollback)] { (title) " on " (self.view.channel) }
            }
            @if let Some(command) = self.command() {
                details { summary { "Equivalent command" } pre { (command) } }
            }
        }
    }

    fn action_fields(&self) -> Html {
        let hidden =
            |name: &str| html! { input type="hidden" name=(name) value=(self.field(name)); };
        match self.action {
            Action::Rollback => html! {
                (hidden("version"))
                @if let Some(rollback) = already_rolled_back(self.current) {
                    p {
                        input type="hidden" name="rolled-back" value="yes";
                        input type="checkbox" id="further" name="further" value="yes" required;
                        label class="inline" for="further" { " " (rollback) ". Roll back further." }
                    }
                }
                @if !self.view.coordinator_up {
                    p {
                        input type="checkbox" id="break-glass" name="break-glass" value="yes" checked;
                        label class="inline" for="break-glass" {
                            " Break-glass rollback: bypass the unreachable coordinator. This \
                             freezes the channel."
                        }
                    }
                }
            },
            Action::Unkill => hidden("rule"),
            Action::Kill => html! {
                (picker(self.view, self.field("rule"), self.field("q")))
                p {
                    label for="for" { "Duration, such as 2h; leave empty to disable it until it is enabled again" }
                    input id="for" name="for" autocomplete="off" value=(self.field("for"));
                }
            },
            Action::Release => self.release(),
            _ => html! {},
        }
    }

    fn release(&self) -> Html {
        let field_or = |name: &str, fallback: &'static str| match self.field(name) {
            "" => fallback.to_owned(),
            text => text.to_owned(),
        };
        // The first version has no baseline to roll back to.
        let has_steps = self.current.version.is_some();
        let is_staged = has_steps && self.field("how") != "once";
        html! {
            input type="hidden" name="version" value=(self.field("version"));
            @if has_steps {
                fieldset {
                    legend { "How" }
                    p {
                        input type="radio" id="how-steps" name="how" value="steps" checked[is_staged];
                        label class="inline" for="how-steps" { " as a staged rollout, with automatic rollback if a node fails" }
                    }
                    p { label for="steps" { "Steps" } input id="steps" name="steps" value=(field_or("steps", STEPS)); }
                    p {
                        label for="bake" { "Bake time per step" }
                        input id="bake" name="bake" value=(field_or("bake", BAKE));
                    }
                    details open[!self.field("min-requests").is_empty() || !self.field("max-slowdown").is_empty()] {
                        summary { "Limits for web services" }
                        p {
                            label for="min-requests" { "Requests that each step must answer (optional)" }
                            input id="min-requests" name="min-requests" inputmode="numeric" placeholder="such as 1000" value=(self.field("min-requests"));
                        }
                        p {
                            label for="max-slowdown" { "Slowdown that fails a step (optional)" }
                            input id="max-slowdown" name="max-slowdown" placeholder="such as 3x" value=(self.field("max-slowdown"));
                        }
                    }
                    p {
                        input type="radio" id="how-once" name="how" value="once" checked[!is_staged];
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
            (self.override_field())
        }
    }

    /// Renders the checkbox for `--override`, if the command needs it.
    fn override_field(&self) -> Html {
        html! {
            @if !self.refusals.is_empty() {
                p {
                    input type="checkbox" id="override" name="override" value="yes" required;
                    label class="inline" for="override" {
                        @for reason in &self.refusals { " " (reason) "." } " Roll it out anyway."
                    }
                }
            }
        }
    }

    /// Returns the equivalent command line, with placeholders for missing fields.
    fn command(&self) -> Option<String> {
        let mut fields = self.fields.clone();
        fields.remove("reverts");
        fields.remove("rolled-back");
        fields.entry("reason".to_owned()).or_insert_with(|| "TEXT".to_owned());
        if self.action == Action::Kill {
            fields.entry("rule".to_owned()).or_insert_with(|| "RULE".to_owned());
        }
        form_args(self.action, &self.view.channel, self.snapshot, &fields)
            .ok()
            .map(|args| shell_command(&args))
    }
}

/// Renders the version picker, newest first.
pub fn versions(view: &View, versions: &[Version], quarantined: &[Quarantined]) -> Html {
    let quarantine = |version: &Version| {
        quarantined.iter().find(|quarantine| quarantine.digest == version.digest)
    };
    html! {
        (cancel(view, Action::Release))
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
                        ", published " time datetime=(timestamp(version.published_ms).utc) {
                            (ago(view.now_ms.saturating_sub(version.published_ms)))
                        }
                        @if let Some(quarantine) = quarantine(version) { ", rolled back: “" (quarantine.reason) "”" }
                        br; (authorship(&version.authorship))
                    }
                }
            }
        }
    }
}

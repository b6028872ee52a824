//! Cancels an event or ends an experiment: removes the declaration, and its overrides in every file.

use std::collections::{BTreeMap, BTreeSet};

use cairn_ruleset::lang::{Diagnostic, Severity, Source, raw};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::text::plural;
use maud::{Html, html};

use super::dependent::Dependent;
use super::experiment::arm_names;
use super::form::{Block, Rules};
use super::pages::{alert, page, schedule, summary};
use super::patch::Patch;
use super::saves::Rewrite;
use super::value::replacement;
use crate::arguments::Fields;
use crate::parts::sentence;

/// Maximum number of declarations that a refusal names. It counts the others.
const USERS_MAX: usize = 10;

/// A timer or an experiment, with the overrides that go with it.
pub struct Removal<'a> {
    block: Block<'a>,
    overrides: Vec<Dependent<'a>>,
}

impl<'a> Rules<'a> {
    /// `kind` is `timer` or `experiment`. Overrides in imported files stay, so the compiler reports them.
    pub fn removal(&'a self, kind: &'a str, name: &str) -> Option<Removal<'a>> {
        let block = self.find(kind, name).filter(|block| block.is_editable())?;
        let mut overrides = self.overrides_of(block);
        overrides.retain(|one| one.param.is_editable());
        Some(Removal { block, overrides })
    }
}

impl Removal<'_> {
    fn is_event(&self) -> bool {
        self.block.raw.kind == "timer"
    }

    /// Returns the arm whose values a submission keeps, if it keeps any.
    ///
    /// # Errors
    /// Exit code 2 if an experiment's submission makes no valid choice.
    pub fn kept<'a>(&self, fields: &'a Fields) -> Result<Option<&'a str>, Failure> {
        let arms = arm_names(self.block);
        match fields.get("keep").map(String::as_str) {
            _ if self.is_event() => Ok(None),
            Some("") => Ok(None),
            Some(arm) if arms.contains(&arm) => Ok(Some(arm)),
            _ => Err(Failure::usage(format!(
                "choose the values to keep: those of {}, or the defaults",
                arms.join(" or ")
            ))),
        }
    }

    /// Summarizes the removal for its commit.
    pub fn message(&self, kept: Option<&str>) -> String {
        let name = &self.block.raw.label;
        match kept {
            _ if self.is_event() => format!("Cancel event {name}"),
            Some(arm) => format!("End experiment {name}, keeping {arm}"),
            None => format!("End experiment {name}"),
        }
    }

    /// Returns the edited files. That of the declaration is last, so that the rules compile after each write.
    ///
    /// The values of the arm `kept` become the defaults. An override with other conditions only loses its arm, or
    /// gives its value to the override that has just those conditions.
    pub fn apply(&self, kept: Option<&str>) -> Vec<Rewrite> {
        let mut files = BTreeMap::from([((true, self.block.file), Vec::new())]);
        for one in &self.overrides {
            let file = one.param.file;
            files.entry((file.name == self.block.file.name, file)).or_default().push(one);
        }
        let rewrite = |((is_own, file), overrides): ((bool, &Source), Vec<&Dependent<'_>>)| {
            let mut patch = Patch::new(&file.text);
            for one in overrides {
                if kept.is_none() || one.arm() != kept {
                    patch.remove_block(one.block.raw);
                } else if one.conditions().is_empty() {
                    let old = one.param.get("default").unwrap_or("");
                    let new = one.block.get("value").map(|new| replacement(old, new));
                    patch.set(one.param.raw, "default", new);
                    patch.remove_block(one.block.raw);
                } else if let Some(plain) = one.plain_twin() {
                    let old = plain.get("value").unwrap_or("");
                    patch.set(
                        plain.raw,
                        "value",
                        one.block.get("value").map(|new| replacement(old, new)),
                    );
                    patch.remove_block(one.block.raw);
                } else {
                    patch.set(one.block.raw, "arm", None);
                    patch.set(one.block.raw, "variant", None);
                }
            }
            if is_own {
                patch.remove_declaration(self.block.raw);
            }
            Rewrite::of(file, patch.finish())
        };
        files.into_iter().map(rewrite).collect()
    }

    /// Checks that nothing else needs the declaration. `diagnostics` are those of `edited`, the sources without it.
    ///
    /// # Errors
    /// Exit code 3, naming its users.
    pub fn check_unused(
        &self,
        edited: &[Source],
        diagnostics: &[Diagnostic],
    ) -> Result<(), Failure> {
        let name = &self.block.raw.label;
        if self.block.get("external") == Some("true") {
            let hint = format!("once no game does, remove `external` in {}", self.block.file.name);
            let message = format!("games read the arms of `{name}` directly");
            return Err(Failure::new(Exit::Findings, message).hint(hint));
        }
        let errors = diagnostics.iter().filter(|one| one.severity == Severity::Error);
        let users = errors.filter_map(|one| {
            let (file, at) = (edited.get(one.span.file as usize)?, one.span.start as usize);
            let user =
                raw::scan_blocks(&file.text).into_iter().find(|it| it.inside.contains(&at))?;
            Some(format!("{} `{}` in {}", user.kind, user.label, file.name))
        });
        let mut users = Vec::from_iter(users.collect::<BTreeSet<_>>());
        if users.is_empty() {
            return Ok(());
        }
        if users.len() > USERS_MAX {
            let rest = users.split_off(USERS_MAX);
            users.push(format!("and {} more", rest.len()));
        }
        let message = format!("`{name}` is named by {}", users.join(", "));
        Err(Failure::new(Exit::Findings, message).hint("remove those uses in a text editor first"))
    }

    fn title(&self) -> String {
        format!("{} {}", if self.is_event() { "Cancel" } else { "End" }, self.block.raw.label)
    }

    /// Renders the reason why it cannot be removed.
    pub fn refusal(&self, failure: &Failure) -> String {
        let headline =
            if self.is_event() { "It cannot be cancelled:" } else { "It cannot be ended:" };
        let body = html! {
            (alert(headline, failure))
            p { a class="button" href=(self.block.url()) { "Back to " (self.block.raw.label) } }
        };
        page(&self.title(), &body)
    }

    /// Renders the confirmation. `doubt` is what could not be checked, and `error` rejects a submission.
    pub fn form(&self, token: &str, doubt: Option<&str>, error: Option<&Failure>) -> String {
        let body = html! {
            @if let Some(error) = error { (alert("Nothing was saved:", error)) }
            @if let Some(doubt) = doubt { p class="notice look" { (sentence(doubt)) } }
            form class="card" method="post" autocomplete="off" {
                input type="hidden" name="token" value=(token);
                @if self.is_event() { (self.losses()) } @else { (self.choices()) }
                p class="buttons" {
                    button class="main danger" { @if self.is_event() { "Cancel the event" } @else { "End the experiment" } }
                    a class="button" href=(self.block.url()) { "Back" }
                }
            }
        };
        page(&self.title(), &body)
    }

    fn losses(&self) -> Html {
        html! {
            p {
                "This removes the event " strong { (self.block.raw.label) }
                @if !self.overrides.is_empty() { " and its " (plural(self.overrides.len(), "override")) }
                @match schedule(self.block) {
                    Some(words) => { ". It starts " (words) "." }
                    None => { ". Its schedule is " (summary(self.block)) "." }
                }
                small { (self.block.file.name) }
            }
            div id="overrides" { @for one in &self.overrides { p { (one.markup()) small { (one.param.file.name) } } } }
            p { "If it has been released, it still takes place until a version without it is rolled out." }
        }
    }

    fn choices(&self) -> Html {
        let choice = |arm: &str, label: Html| {
            html! {
                input type="radio" id=(format!("keep-{arm}")) name="keep" value=(arm) required;
                label class="inline" for=(format!("keep-{arm}")) { " " (label) }
            }
        };
        html! {
            p { "This removes the experiment and the overrides of its arms. Other overrides still apply." }
            fieldset {
                legend { "From now on, players get" }
                @for arm in arm_names(self.block) { p {
                    (choice(arm, html! { "The values of " strong { (arm) } }))
                    @let own: Vec<_> = self.overrides.iter().filter(|one| one.arm() == Some(arm)).collect();
                    @if own.is_empty() { small { "It has no values of its own." } }
                    @for one in own { small {
                        (one.markup())
                        @if !one.conditions().is_empty() { ", still as an override with these conditions" }
                        @else if one.block.get("value") == one.param.get("default") { ", which is the default" }
                        @else { ", as the default instead of " (summary(one.param).trim()) }
                        @for earlier in one.earlier() {
                            ". As in this arm, an earlier override wins where it applies: " (earlier.text("value"))
                        }
                        @for later in one.hidden().filter(|_| one.conditions().is_empty()) {
                            ". " strong { "Unlike in this arm," } " this override then wins over it: " (summary(later).trim())
                        }
                    } }
                } }
                p { (choice("", html! { "The present defaults" })) }
            }
        }
    }
}

//! The form that creates an experiment on one parameter, and the arms on an experiment's page.

use cairn_client::escape;
use cairn_ruleset::lang::raw;
use cairn_ruleset::targeting::WEIGHT_MAX;
use cairn_types::failure::Failure;
use maud::{Html, html};

use super::form::{Block, Form, Input, Rules, checked_name, field};
use super::pages::{self, Filled, link, summary};
use super::patch::Patch;
use super::value::Kind;
use crate::arguments::Fields;

/// Number of arms that the form offers. More need a text editor.
const ARMS_MAX: usize = 8;
const ARMS_MIN: usize = 2;

/// Renders the choice of the parameter, whose type decides the inputs of the form.
pub fn choose_param(rules: &Rules<'_>) -> String {
    let mut params: Vec<_> = rules.all("param").filter(|param| param.is_editable()).collect();
    params.sort_by_key(|param| &param.raw.label);
    let body = html! {
        p { "An experiment splits players between arms, and gives each arm its own value of a parameter." }
        @if params.is_empty() { p { "These rules have no parameter that can be edited here." } }
        @else { form class="card" method="get" {
            p {
                label for="param" { "Parameter" }
                select id="param" name="param" autofocus { @for param in params { option { (param.raw.label) } } }
            }
            p class="buttons" { button class="main" { "Continue" } a class="button" href="/edit" { "Cancel" } }
        } }
    };
    pages::page("New experiment", &body)
}

/// Returns the name and the share, followed by the name, the weight and the value of each arm.
pub(super) fn inputs<'a>(rules: &'a Rules<'a>, param: Block<'a>) -> Vec<Input<'a>> {
    let required = |input| Input { optional: false, ..input };
    let help = "The others keep the usual value. Raising it later moves nobody to another arm.";
    let mut inputs = vec![
        required(Input::new(None, "name", "Name", Kind::Word, "Such as starter_gift.")),
        required(Input::new(None, "share", "Share of players (%)", Kind::Percent, help)),
    ];
    for number in 1..=ARMS_MAX {
        let weight = Input::new(None, "weight", "Weight", Kind::Int, "Equal weights split evenly.");
        let arm = [
            Input::new(None, "arm", "Name", Kind::Word, "Such as generous."),
            Input { range: Some(("1".to_owned(), WEIGHT_MAX.to_string())), ..weight },
            rules.value(param, None, "value", "Value"),
        ];
        inputs.extend(arm.map(|input| Input {
            name: format!("{}-{number}", input.name),
            optional: number > ARMS_MIN,
            ..input
        }));
    }
    inputs
}

fn arm_inputs<'a>(form: &'a Form<'_>) -> impl Iterator<Item = (usize, &'a [Input<'a>])> {
    (1..).zip(form.inputs[2..].chunks(3))
}

/// Renders the inputs. At first they propose a control arm with the parameter's default.
pub(super) fn fields(form: &Form<'_>, filled: Filled<'_>) -> Html {
    let mut typed = filled.typed.clone();
    let value = form.inputs.iter().find(|input| input.attribute == "value");
    let default = value.and_then(|input| input.kind.show(form.block.get("default")?));
    let proposed = [("share", "100"), ("arm-1", "control")].into_iter();
    for (name, text) in proposed.chain(default.as_deref().map(|text| ("value-1", text))) {
        typed.entry(name.to_owned()).or_insert_with(|| text.to_owned());
    }
    for number in 1..=ARMS_MAX {
        typed.entry(format!("weight-{number}")).or_insert_with(|| "1".to_owned());
    }
    let filled = Filled { typed: &typed, ..filled };
    let arm = |(number, inputs): (usize, &[Input<'_>])| {
        html! { fieldset {
            legend { "Arm " (number) }
            div class="pair arm" { @for input in inputs { (pages::field(input, filled)) } }
        } }
    };
    let has_more = arm_inputs(form).skip(ARMS_MIN).any(|(_, inputs)| is_used(inputs, &typed));
    html! {
        div class="pair" { @for input in &form.inputs[..2] { (pages::field(input, filled)) } }
        @for one in arm_inputs(form).take(ARMS_MIN) { (arm(one)) }
        details class="arms" open[has_more] {
            summary { "More arms" }
            @for one in arm_inputs(form).skip(ARMS_MIN) { (arm(one)) }
        }
    }
}

/// Whether an arm has a name or a value. Its weight is always filled in.
fn is_used(arm: &[Input<'_>], fields: &Fields) -> bool {
    arm.iter().any(|input| input.attribute != "weight" && !field(fields, &input.name).is_empty())
}

/// Adds the experiment after the form's parameter, and an override for each arm. The control arm gets one too,
/// so that its variant tells its players from those who are not enrolled.
pub(super) fn add(form: &Form<'_>, patch: &mut Patch<'_>, fields: &Fields) -> Result<(), Failure> {
    let invalid = |subject: &str, reason: String| Failure::usage(format!("{subject}: {reason}"));
    let name = checked_name(field(fields, "name")).map_err(|reason| invalid("Name", reason))?;
    if form.rules.find("experiment", name).is_some() {
        return Err(invalid("Name", format!("`{name}` already exists; choose another name")));
    }
    let share = Kind::Percent.literal(field(fields, "share"), "", "");
    let share = share.map_err(|reason| invalid("Share of players", reason))?;
    let mut arms: Vec<(&str, String)> = Vec::new();
    for (number, inputs) in arm_inputs(form).filter(|(_, inputs)| is_used(inputs, fields)) {
        let invalid = |input: &Input<'_>, reason| {
            invalid(&format!("{} of arm {number}", input.label), reason)
        };
        let arm = checked_name(field(fields, &inputs[0].name))
            .map_err(|reason| invalid(&inputs[0], reason))?;
        if arms.iter().any(|(other, _)| *other == arm) {
            return Err(invalid(&inputs[0], format!("another arm is already called `{arm}`")));
        }
        let [weight, value] = [&inputs[1], &inputs[2]].map(|input| {
            let typed = fields.get(&input.name).map(|text| text.replace("\r\n", "\n"));
            let literal = input.required_literal(&typed.unwrap_or_default(), fields);
            literal.map_err(|reason| invalid(input, reason))
        });
        arms.push((arm, weight?));
        let body = [("arm", format!("{name}.{arm}")), ("value", value?)];
        patch.add_override(form.block.raw, &body, fields.contains_key("first"));
    }
    if arms.len() < ARMS_MIN {
        let reason = format!("{} filled in, but it needs at least {ARMS_MIN}", arms.len());
        return Err(invalid("Arms", reason));
    }
    let arms: Vec<_> = arms.iter().map(|(arm, weight)| format!("{arm} = {weight}")).collect();
    let body = [("share", share), ("arms", format!("{{ {} }}", arms.join(", ")))];
    patch.add_declaration(form.block.raw, ("experiment", name), &body);
    Ok(())
}

/// The names of an experiment's arms.
pub(super) fn arm_names(experiment: Block<'_>) -> Vec<&str> {
    raw::keys(experiment.get("arms").unwrap_or(""))
}

/// Renders the arms of a saved experiment with their values.
pub(super) fn arms(rules: &Rules<'_>, experiment: Block<'_>) -> Html {
    let (overrides, object) =
        (rules.overrides_of(experiment), experiment.get("arms").unwrap_or(""));
    let weights = raw::literals(object);
    html! {
        h2 { "Arms" }
        table id="arms" {
            thead { tr { th { "Arm" } th { "Weight" } th { "Values" } } }
            tbody { @for (index, arm) in arm_names(experiment).into_iter().enumerate() { tr {
                td { (arm) }
                td { @if let Some(span) = weights.get(index) { (&object[span.clone()]) } }
                td {
                    @let own: Vec<_> = overrides.iter().filter(|one| one.arm() == Some(arm)).collect();
                    @if own.is_empty() { span class="soft" { "the usual values" } }
                    @for one in own { div { (one.markup()) } }
                }
            } } }
        }
        p class="soft" {
            "To vary another parameter, add an override with an arm to it. "
            "Other arms or weights would move players, so they need a new experiment."
        }
        p { a class="button" href=(format!("/edit/end/{}", escape(&experiment.raw.label))) { "End this experiment…" } }
    }
}

/// Introduces the form.
pub(super) fn introduction(param: Block<'_>) -> Html {
    html! {
        "Each arm gets its own value of " (link(param)) ", whose default is " strong { (summary(param).trim()) } ". "
        "The game reads the arm as the value's variant."
    }
}

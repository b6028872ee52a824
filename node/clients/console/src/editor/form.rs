//! The inputs of each kind of declaration, and how a submission changes its file.

use cairn_client::escape;
use cairn_ruleset::lang::raw::{RawBlock, WEIGHT_SUM_MAX};
use cairn_ruleset::lang::{Source, raw};
use cairn_ruleset::value::parse_duration;
use cairn_types::failure::Failure;

use super::patch::Patch;
use super::value::Kind;
use super::{experiment, new_timer};
use crate::arguments::Fields;

const CRON_HELP: &str = "Minute, hour, day, month and weekday: 30 20 * * FRI is every Friday at 20:30. \
    FRI#1 is the first Friday of a month, and FRIL the last.";
const UNTIL_HELP: &str = "Its end, such as 2027-01-08 18:00. Empty means that it repeats forever.";

/// The top-level blocks of a rule set.
pub struct Rules<'a>(Vec<(&'a Source, RawBlock<'a>)>);

/// A block in its file.
#[derive(Clone, Copy)]
pub(super) struct Block<'a> {
    pub(super) file: &'a Source,
    pub(super) raw: &'a RawBlock<'a>,
}

impl<'a> Block<'a> {
    /// The source text of an attribute.
    pub(super) fn get(self, name: &str) -> Option<&'a str> {
        self.file.text.get(self.raw.value(name)?)
    }

    /// An attribute for display: without quotes, and empty if it is absent.
    pub(super) fn text(self, name: &str) -> String {
        self.get(name).map(raw::text).unwrap_or_default()
    }

    pub(super) fn children(self, kind: &'a str) -> impl Iterator<Item = Block<'a>> {
        let blocks = self.raw.blocks.iter().filter(move |raw| raw.kind == kind);
        blocks.map(move |raw| Block { raw, ..self })
    }

    /// Files that are imported from another folder also belong to rule sets whose tests would not run.
    pub(super) fn is_editable(self) -> bool {
        !self.file.name.starts_with("../")
    }

    pub(super) fn url(self) -> String {
        format!("/edit/{}/{}", self.raw.kind, escape(&self.raw.label))
    }

    /// The start and the end, if this is a one-off event.
    pub(super) fn period(self) -> Option<[String; 2]> {
        new_timer::period(|name| self.text(name))
    }

    fn literals(self, name: &str) -> Vec<String> {
        let value = self.get(name).unwrap_or("");
        raw::literals(value).into_iter().map(|span| raw::text(&value[span])).collect()
    }
}

/// A form field for one attribute.
pub(super) struct Input<'a> {
    pub(super) name: String,
    pub(super) label: String,
    pub(super) help: String,
    pub(super) kind: Kind,
    /// Whether an empty input removes the attribute.
    pub(super) optional: bool,
    /// `None` in a new block.
    pub(super) block: Option<Block<'a>>,
    pub(super) attribute: &'static str,
    /// The smallest and the largest value, as text. The compiler checks those that are not numbers or durations.
    pub(super) range: Option<(String, String)>,
}

impl<'a> Input<'a> {
    pub(super) fn new(
        block: Option<Block<'a>>,
        attribute: &'static str,
        label: &str,
        kind: Kind,
        help: &str,
    ) -> Input<'a> {
        let (name, label, help) = (attribute.to_owned(), label.to_owned(), help.to_owned());
        Input { name, label, help, kind, optional: true, block, attribute, range: None }
    }

    pub(super) fn source(&self) -> Option<&'a str> {
        self.block?.get(self.attribute)
    }

    /// The current value as input text. `None` makes the input read-only.
    pub(super) fn current(&self) -> Option<String> {
        self.source().map_or(Some(String::new()), |source| self.kind.show(source))
    }

    /// Returns the submitted text, unless it is absent or leaves the source unchanged.
    fn edited(&self, fields: &Fields) -> Option<String> {
        // Browsers submit line breaks as CRLF.
        let typed = fields.get(&self.name)?.replace("\r\n", "\n");
        (typed != self.current()? || self.block.is_none()).then_some(typed)
    }

    /// Returns the literal for a text, or `None` for an optional input that is empty.
    fn literal(&self, typed: &str, fields: &Fields) -> Result<Option<String>, String> {
        if self.optional && typed.trim().is_empty() {
            return Ok(None);
        }
        self.required_literal(typed, fields).map(Some)
    }

    pub(super) fn required_literal(&self, typed: &str, fields: &Fields) -> Result<String, String> {
        let literal =
            self.kind.literal(typed, self.source().unwrap_or(""), field(fields, "time_zone"))?;
        let Some((min, max)) = &self.range else { return Ok(literal) };
        let number =
            |text: &str| text.parse().ok().or(parse_duration(text).ok().map(|ms| ms as f64));
        let is_outside = |text: &&str| match [min, *text, max].map(number) {
            [Some(min), Some(value), Some(max)] => !(min..=max).contains(&value),
            _ => false,
        };
        match typed.lines().map(str::trim).find(is_outside) {
            Some(value) => {
                Err(format!("{value} is outside {min} to {max}; enter a value in that range"))
            }
            None => Ok(literal),
        }
    }

    /// Returns what is wrong with the submitted text, if anything is.
    pub(super) fn fault(&self, fields: &Fields) -> Option<String> {
        self.literal(&self.edited(fields)?, fields).err()
    }

    fn invalid(&self, reason: &str) -> Failure {
        Failure::usage(format!("{}: {reason}", self.label))
    }
}

/// The form of a parameter, an override, an audience, an experiment, a loot table or a timer.
pub struct Form<'a> {
    pub(super) rules: &'a Rules<'a>,
    pub(super) block: Block<'a>,
    pub(super) part: Part<'a>,
    pub(super) inputs: Vec<Input<'a>>,
}

#[derive(Clone, Copy)]
pub(super) enum Part<'a> {
    Declaration,
    Override(Block<'a>),
    NewOverride,
    /// A timer that will follow the form's block.
    NewTimer {
        is_once: bool,
    },
    /// Another start and end for a one-off event.
    Move,
    /// An experiment on the form's parameter.
    NewExperiment,
}

impl<'a> Rules<'a> {
    pub fn scan(sources: &'a [Source]) -> Rules<'a> {
        let blocks =
            |file: &'a Source| raw::scan_blocks(&file.text).into_iter().map(move |raw| (file, raw));
        Rules(sources.iter().flat_map(blocks).collect())
    }

    pub(super) fn all(&'a self, kind: &'a str) -> impl Iterator<Item = Block<'a>> {
        self.0
            .iter()
            .filter(move |(_, raw)| raw.kind == kind)
            .map(|(file, raw)| Block { file, raw })
    }

    pub(super) fn find(&'a self, kind: &'a str, name: &str) -> Option<Block<'a>> {
        self.all(kind).find(|block| block.raw.label == name)
    }

    /// Returns a declaration's form. `part` selects a parameter's override: its index, or `new`.
    /// The kind `new` with the name `timer` creates a recurring timer, and with `once` a one-off event,
    /// which the kind `move` postpones. With `experiment`, it creates one on the parameter `part`.
    pub fn form(&'a self, kind: &'a str, name: &str, part: Option<&str>) -> Option<Form<'a>> {
        if let ("new", "timer" | "once") = (kind, name) {
            let places = self.all("ruleset").chain(self.all("timer"));
            let block = places.filter(|block| block.is_editable()).last()?;
            return Some(Form {
                rules: self,
                block,
                part: Part::NewTimer { is_once: name == "once" },
                inputs: new_timer_inputs(name == "once"),
            });
        }
        if let ("new", "experiment") = (kind, name) {
            let block = self.find("param", part?).filter(|block| block.is_editable())?;
            let inputs = experiment::inputs(self, block);
            return Some(Form { rules: self, block, part: Part::NewExperiment, inputs });
        }
        if kind == "move" {
            let block = self.find("timer", name).filter(|block| block.is_editable())?;
            let inputs = new_timer_inputs(true).into_iter().skip(1).collect();
            return block.period().map(|_| Form { rules: self, block, part: Part::Move, inputs });
        }
        let block = self.find(kind, name).filter(|block| block.is_editable())?;
        let part = match part {
            None => Part::Declaration,
            Some("new") => Part::NewOverride,
            Some(index) => Part::Override(block.children("override").nth(index.parse().ok()?)?),
        };
        let inputs = match (kind, part) {
            ("param", Part::Declaration) => {
                vec![self.value(block, Some(block), "default", "Default value")]
            }
            ("param", Part::Override(inner)) => self.override_inputs(block, Some(inner)),
            ("param", Part::NewOverride) => self.override_inputs(block, None),
            ("audience", Part::Declaration) => {
                let kind = Kind::List(Box::new(Kind::Player));
                let players =
                    Input::new(Some(block), "players", "Players", kind, "One id per line.");
                let inputs = [share(block), Input { optional: false, ..players }];
                inputs.into_iter().filter(|input| input.source().is_some()).collect()
            }
            ("experiment", Part::Declaration) => {
                let help = "Raising it moves nobody to another arm.".to_owned();
                Vec::from_iter(block.get("share").map(|_| Input { help, ..share(block) }))
            }
            ("loot_table", Part::Declaration) => {
                block.children("entry").filter_map(weight).collect()
            }
            ("timer", Part::Declaration) => timer_inputs(block),
            _ => return None,
        };
        Some(Form { rules: self, block, part, inputs })
    }

    /// The input for a value of a parameter's type.
    pub(super) fn value(
        &'a self,
        param: Block<'a>,
        block: Option<Block<'a>>,
        attribute: &'static str,
        label: &str,
    ) -> Input<'a> {
        let words: Vec<&str> =
            param.get("type").unwrap_or("").split(['(', ')']).map(str::trim).collect();
        let is_list = words.len() > 1 && words[0] == "list";
        let ty = words[usize::from(is_list)];
        let (kind, help) = match (self.find("enum", ty), ty) {
            (Some(values), _) => (Kind::Enum(values.literals("values")), "A value of the enum"),
            (_, "bool") => (Kind::Name(vec!["true".into(), "false".into()]), "True or false"),
            (_, "int") => (Kind::Int, "A whole number"),
            (_, "decimal") => (Kind::Decimal, "A number"),
            (_, "instant") => (Kind::Instant, "A time (such as 2027-01-08 18:00)"),
            (_, "duration") => (Kind::Word, "A duration (such as 1m30s)"),
            _ => (Kind::Text, "Text"),
        };
        let range = [param.literals("range"), param.literals("type")].concat();
        let mut help = help.to_owned();
        let range = <[String; 2]>::try_from(range).ok().map(<(String, String)>::from);
        help.extend(range.as_ref().map(|(min, max)| format!(" from {min} to {max}")));
        help.extend(param.get("unit").map(|unit| format!(", in {}", raw::text(unit))));
        help += if is_list { "; one per line." } else { "." };
        let kind = if is_list { Kind::List(Box::new(kind)) } else { kind };
        Input { optional: false, range, ..Input::new(block, attribute, label, kind, &help) }
    }

    fn override_inputs(&'a self, param: Block<'a>, block: Option<Block<'a>>) -> Vec<Input<'a>> {
        let label = |block: Block<'_>| block.raw.label.clone();
        let audiences = Kind::Name(self.all("audience").map(label).collect());
        let timers = self
            .all("timer")
            .filter(|timer| timer.get("duration").or(timer.get("until")).is_some());
        let arms = self.all("experiment").flat_map(|experiment| {
            let arms = experiment::arm_names(experiment).into_iter();
            arms.map(move |arm| format!("{}.{arm}", experiment.raw.label))
        });
        let mut inputs = vec![
            self.value(param, block, "value", "Value"),
            Input::new(block, "audience", "Audience", audiences, ""),
            Input::new(block, "arm", "Experiment arm", Kind::Name(arms.collect()), ""),
            Input::new(block, "from", "From", Kind::Instant, "Such as 2027-01-08 18:00."),
            Input::new(
                block,
                "until",
                "Until",
                Kind::Instant,
                "The override ends at this instant.",
            ),
            Input::new(
                block,
                "during",
                "During timer",
                Kind::Name(timers.map(label).collect()),
                "",
            ),
            Input::new(block, "zone", "Zone", Kind::Word, ""),
            Input::new(block, "shard", "Shard", Kind::Word, ""),
            Input::new(
                block,
                "variant",
                "Variant",
                Kind::Word,
                "An optional name for the game's analytics.",
            ),
        ];
        inputs.retain(|input| input.kind != Kind::Name(Vec::new()));
        // A submission changes one file. An audience in another file has its own form.
        let audience = block.and_then(|block| self.find("audience", block.get("audience")?));
        let audience =
            audience.filter(|one| one.file.name == param.file.name && one.get("share").is_some());
        inputs.extend(audience.map(share));
        inputs
    }
}

fn share(audience: Block<'_>) -> Input<'_> {
    let label = format!("Share of players in {} (%)", audience.raw.label);
    let help = "Applies wherever the audience is used. Raising it keeps its players.";
    Input { optional: false, ..Input::new(Some(audience), "share", &label, Kind::Percent, help) }
}

fn weight(entry: Block<'_>) -> Option<Input<'_>> {
    entry.get("weight").map(|_| Input {
        name: format!("weight-{}", entry.raw.label),
        optional: false,
        range: weight_range(),
        ..Input::new(Some(entry), "weight", &entry.raw.label, Kind::Int, "")
    })
}

fn weight_range() -> Option<(String, String)> {
    Some(("1".to_owned(), WEIGHT_SUM_MAX.to_string()))
}

/// The inputs of a new loot entry. The attribute of its name is empty.
pub(super) fn entry_inputs() -> [Input<'static>; 4] {
    let input = |name: &str, attribute, label, kind, help| Input {
        name: format!("new_{name}"),
        ..Input::new(None, attribute, label, kind, help)
    };
    [
        input("entry", "", "Name of the entry", Kind::Word, "Such as silver_ring."),
        Input {
            range: weight_range(),
            ..input("weight", "weight", "Weight", Kind::Int, "A whole number.")
        },
        input("item", "item", "Item", Kind::Word, "The game's id, if it differs from the name."),
        input("count", "count", "Count", Kind::Count, "Such as 3, or 1 to 3. Empty means 1."),
    ]
}

fn timer_inputs(timer: Block<'_>) -> Vec<Input<'_>> {
    let input =
        |attribute, label, help| Input::new(Some(timer), attribute, label, Kind::Word, help);
    let schedule = [
        input("cron", "Schedule", CRON_HELP),
        input(
            "zone",
            "Time zone",
            "Such as Europe/Paris. The schedule follows its daylight saving time.",
        ),
        input("every", "Period", "A duration, such as 1h30m."),
    ];
    // A one-off event is moved by its dates. Its end can also change here, because an active one cannot be cancelled.
    if timer.period().is_some() {
        return vec![Input { optional: false, ..input("until", "Until", UNTIL_HELP) }];
    }
    let present = schedule.into_iter().filter(|input| input.source().is_some());
    let duration = input("duration", "Duration", "How long it stays active, such as 2h.");
    let until = input("until", "Until", UNTIL_HELP);
    // A period that loses its end must also lose its zone.
    let is_optional = |name| name == "zone" && timer.get("every").is_some();
    present
        .map(|input| Input { optional: is_optional(input.attribute), ..input })
        .chain([duration, until])
        .collect()
}

fn new_timer_inputs(is_once: bool) -> Vec<Input<'static>> {
    let input = |name, label, help| Input::new(None, name, label, Kind::Word, help);
    let required = |kind, input| Input { optional: false, kind, ..input };
    let choice =
        |all: &[(&str, &str)]| Kind::Enum(all.iter().map(|one| one.0.to_owned()).collect());
    let mut inputs = vec![
        required(Kind::Word, input("name", "Name", "Such as double_gold.")),
        input("time_zone", "Time zone", "The schedule follows its daylight saving time."),
    ];
    inputs.extend(match is_once {
        true => vec![
            required(Kind::Instant, input("from", "Start", "Such as 2027-01-08 18:00.")),
            required(Kind::Instant, input("until", "End", "It is over at this instant.")),
        ],
        false => vec![
            required(choice(&new_timer::DAYS), input("days", "Days", "")),
            required(choice(&new_timer::WEEKS), input("week", "Weeks", "For a single weekday.")),
            input("start", "Start time", "Such as 20:30."),
            input(
                "duration",
                "Duration",
                "How long it stays active, such as 2h. Overrides need one.",
            ),
            input("until", "Until", UNTIL_HELP),
            input("cron", "Cron expression", CRON_HELP),
            input("every", "Period", "A duration, such as 1h30m."),
        ],
    });
    inputs
}

impl Form<'_> {
    /// The only file that the form changes.
    pub fn file(&self) -> &Source {
        self.block.file
    }

    /// Summarizes a submission for its commit.
    pub fn message(&self, fields: &Fields) -> String {
        match self.part {
            Part::NewTimer { .. } => format!("Add timer {}", field(fields, "name")),
            Part::NewExperiment => format!("Add experiment {}", field(fields, "name")),
            _ => format!("Change {} {}", self.block.raw.kind, self.block.raw.label),
        }
    }

    fn add_timer(&self, patch: &mut Patch<'_>, fields: &Fields, now_ms: i64) -> Result<(), String> {
        let name = checked_name(field(fields, "name"))?;
        if self.rules.find("timer", name).is_some() {
            return Err(format!("`{name}` already exists; choose another name"));
        }
        let body = match self.part {
            Part::NewTimer { is_once: true } => {
                new_timer::once(|name| field(fields, name), now_ms)?
            }
            _ => new_timer::recurring(|name| field(fields, name))?,
        };
        patch.add_declaration(self.block.raw, ("timer", name), &body);
        Ok(())
    }

    /// Returns the file's text after a submission. Absent and unchanged fields keep their source text.
    ///
    /// # Errors
    /// Exit code 2, naming the first invalid input.
    pub fn apply(&self, fields: &Fields, now_ms: i64) -> Result<String, Failure> {
        let mut patch = Patch::new(&self.file().text);
        if let Part::NewTimer { .. } = self.part {
            self.add_timer(&mut patch, fields, now_ms)
                .map_err(|reason| Failure::usage(format!("New event: {reason}")))?;
            return Ok(patch.finish());
        }
        if let Part::NewExperiment = self.part {
            experiment::add(self, &mut patch, fields)?;
            return Ok(patch.finish());
        }
        if let Part::Move = self.part {
            let body =
                new_timer::once(|name| field(fields, name), now_ms).map_err(Failure::usage)?;
            body.into_iter().for_each(|(name, value)| patch.set(self.block.raw, name, Some(value)));
            return Ok(patch.finish());
        }
        if let (Part::Override(block), true) = (self.part, fields.contains_key("remove")) {
            patch.remove_block(block.raw);
            return Ok(patch.finish());
        }
        let is_removed =
            |block: &Block<'_>| fields.contains_key(&format!("remove-{}", block.raw.label));
        let mut added = Vec::new();
        for input in
            self.inputs.iter().filter(|input| !input.block.as_ref().is_some_and(is_removed))
        {
            let Some(typed) = input.edited(fields) else { continue };
            let value = input.literal(&typed, fields).map_err(|reason| input.invalid(&reason))?;
            match input.block {
                Some(block) => patch.set(block.raw, input.attribute, value),
                None => added.extend(value.map(|value| (input.attribute, value))),
            }
        }
        if let Part::NewOverride = self.part {
            if let Some((name, share)) = new_audience(fields)? {
                patch.add_after(
                    self.block.raw,
                    &format!("audience \"{name}\" {{ share = {share} }}"),
                );
                added.insert(0, ("audience", name.to_owned()));
            }
            added.sort_by_key(|(attribute, _)| *attribute == "value");
            patch.add_override(self.block.raw, &added, fields.contains_key("first"));
        }
        self.block
            .children("entry")
            .filter(is_removed)
            .for_each(|entry| patch.remove_block(entry.raw));
        if let Some(last) = self.block.children("entry").last() {
            add_entry(&mut patch, last, fields)?;
        }
        Ok(patch.finish())
    }
}

/// Adds an entry after `last`, if the submission has one.
fn add_entry(patch: &mut Patch<'_>, last: Block<'_>, fields: &Fields) -> Result<(), Failure> {
    let mut body = Vec::new();
    for input in entry_inputs() {
        let literal = input.literal(field(fields, &input.name), fields);
        body.extend(
            literal.map_err(|reason| input.invalid(&reason))?.map(|value| (input.attribute, value)),
        );
    }
    match &body[..] {
        [] => {}
        [("", label), ("weight", _), ..] => patch.add_entry(last.raw, label, &body[1..]),
        _ => return Err(Failure::usage("New entry: enter both a name and a weight")),
    }
    Ok(())
}

pub(super) fn field<'a>(fields: &'a Fields, name: &str) -> &'a str {
    fields.get(name).map_or("", |text| text.trim())
}

pub(super) fn checked_name(name: &str) -> Result<&str, String> {
    let is_valid = name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '_'));
    match name {
        "" => Err("enter a name".to_owned()),
        _ if is_valid => Ok(name),
        _ => Err(format!(
            "`{name}` is not a name; use a to z, 0 to 9 and _, and begin with a letter"
        )),
    }
}

/// Returns the name and the share's literal, if the submission creates an audience.
fn new_audience(fields: &Fields) -> Result<Option<(&str, String)>, Failure> {
    let invalid = |reason: &str| Failure::usage(format!("New audience: {reason}"));
    match (field(fields, "new_audience"), field(fields, "new_share")) {
        ("", "") => Ok(None),
        _ if !field(fields, "audience").is_empty() => {
            Err(invalid("leave it empty, or choose no existing audience"))
        }
        ("", _) | (_, "") => Err(invalid("enter both a name and a share")),
        (name, share) => Ok(Some((
            checked_name(name).map_err(|reason| invalid(&reason))?,
            Kind::Percent.literal(share, "", "").map_err(|reason| invalid(&reason))?,
        ))),
    }
}

//! The inputs of each kind of declaration, and how a submission changes its file.

use cairn_ruleset::lang::{Source, raw, raw::RawBlock};
use cairn_types::failure::Failure;

use super::patch::Patch;
use super::value::Kind;
use crate::arguments::Fields;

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
    /// `None` in a new override.
    pub(super) block: Option<Block<'a>>,
    attribute: &'static str,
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
        Input { name, label, help, kind, optional: true, block, attribute }
    }

    pub(super) fn source(&self) -> Option<&'a str> {
        self.block?.get(self.attribute)
    }

    /// The current value as input text. `None` makes the input read-only.
    pub(super) fn current(&self) -> Option<String> {
        self.source().map_or(Some(String::new()), |source| self.kind.show(source))
    }
}

/// The form of a parameter, an override, an audience or a loot table.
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
    pub fn form(&'a self, kind: &'a str, name: &str, part: Option<&str>) -> Option<Form<'a>> {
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
            ("loot_table", Part::Declaration) => {
                block.children("entry").filter_map(weight).collect()
            }
            _ => return None,
        };
        Some(Form { rules: self, block, part, inputs })
    }

    /// The input for a value of a parameter's type.
    fn value(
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
        if let [min, max] = &range[..] {
            help += &format!(" from {min} to {max}");
        }
        help.extend(param.get("unit").map(|unit| format!(", in {}", raw::text(unit))));
        help += if is_list { "; one per line." } else { "." };
        let kind = if is_list { Kind::List(Box::new(kind)) } else { kind };
        Input { optional: false, ..Input::new(block, attribute, label, kind, &help) }
    }

    fn override_inputs(&'a self, param: Block<'a>, block: Option<Block<'a>>) -> Vec<Input<'a>> {
        let label = |block: Block<'_>| block.raw.label.clone();
        let audiences = Kind::Name(self.all("audience").map(label).collect());
        let timers = self.all("timer").filter(|timer| timer.get("duration").is_some());
        let arms = self.all("experiment").flat_map(|experiment| {
            let arms = raw::keys(experiment.get("arms").unwrap_or("")).into_iter();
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
        ..Input::new(Some(entry), "weight", &entry.raw.label, Kind::Int, "")
    })
}

impl Form<'_> {
    /// The only file that the form changes.
    pub fn file(&self) -> &Source {
        self.block.file
    }

    /// Returns the file's text after a submission. Absent and unchanged fields keep their source text.
    ///
    /// # Errors
    /// Exit code 2, naming the first invalid input.
    pub fn apply(&self, fields: &Fields) -> Result<String, Failure> {
        let mut patch = Patch::new(&self.file().text);
        if let (Part::Override(block), true) = (self.part, fields.contains_key("remove")) {
            patch.remove_block(block.raw);
            return Ok(patch.finish());
        }
        let mut added = Vec::new();
        for input in &self.inputs {
            let (Some(typed), Some(current)) = (fields.get(&input.name), input.current()) else {
                continue;
            };
            // Browsers submit line breaks as CRLF.
            let typed = typed.replace("\r\n", "\n");
            if input.block.is_some() && typed == current {
                continue;
            }
            let value = (!input.optional || !typed.trim().is_empty())
                .then(|| {
                    input.kind.literal(
                        &typed,
                        input.source().unwrap_or(""),
                        field(fields, "time_zone"),
                    )
                })
                .transpose()
                .map_err(|reason| Failure::usage(format!("{}: {reason}", input.label)))?;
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
        Ok(patch.finish())
    }
}

fn field<'a>(fields: &'a Fields, name: &str) -> &'a str {
    fields.get(name).map_or("", |text| text.trim())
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
        (name, _) if name.contains(|c: char| !matches!(c, 'a'..='z' | '0'..='9' | '_')) => {
            Err(invalid(&format!("`{name}` is not a name; use a to z, 0 to 9 and _")))
        }
        (name, share) => Ok(Some((
            name,
            Kind::Percent.literal(share, "", "").map_err(|reason| invalid(&reason))?,
        ))),
    }
}

//! `audience` and `experiment` blocks, and the synthetic parameters through which expressions read them.

use std::collections::BTreeMap;

use super::blocks::{add_unique, check_name, label, schema};
use super::constant::{self, shorten};
use super::scope::Scope;
use super::shape::{self, Block, Schema};
use crate::content::Datum;
use crate::ir::{ParamDef, Slot, Type};
use crate::lang::check::index::Symbol;
use crate::lang::diagnostics::names::Names;
use crate::lang::diagnostics::uses::{self, Kind};
use crate::lang::limits::{NAME_BYTES_MAX, PARAM_COUNT_MAX};
use crate::lang::session::{At, Session};
use crate::lang::syntax::tree::NodeKind;
use crate::lang::{Code, Diagnostic};
use crate::scope::is_hidden;
use crate::targeting::{
    self, ARMS_MAX, AUDIENCES_MAX, Audience, Condition, EXPERIMENTS_MAX, Experiment, Override,
    SHARE_ALL, Targeting, WEIGHT_MAX,
};

pub(crate) const AUDIENCE: Schema =
    schema("audience", &[], &["players", "share", "id", "deprecated"], &[]);
pub(crate) const EXPERIMENT: Schema =
    schema("experiment", &["arms"], &["share", "id", "external", "deprecated"], &[]);

/// The targeting of a rule set, with its symbol tables.
#[derive(Default)]
pub(crate) struct Declared {
    /// An experiment has no arms after a reported error.
    pub(crate) data: Targeting,
    pub(crate) audience_names: Names,
    pub(crate) experiment_names: Names,
    /// Experiments that games read, whether or not a rule does.
    pub(crate) external: Vec<String>,
    /// The synthetic parameters, sorted by name. Their slots follow those of `Scope::params`.
    pub(crate) params: Vec<ParamDef>,
    /// The first block that uses targeting.
    pub(crate) first_block: Option<At>,
}

pub(crate) fn audience(session: &mut Session<'_>, at: At, scope: &mut Scope) {
    let block = shape::read(session, at, &AUDIENCE);
    let (share, id) = share_and_id(session, scope, &block);
    let players = block.value("players").map(|at| players(session, at));
    let cause = "an audience is either a list of players or a share of all players";
    match (&players, block.value("share"), block.value("id")) {
        (None, None, _) if !block.incomplete => {
            let message = "this `audience` has neither `players` nor `share`";
            let help = "add `players = [17, 42]`, or `share = 0.05` for 5 %";
            session.error(Code::MissingAttribute, at, message, cause, help);
        }
        (Some(_), Some(extra), _) | (Some(_), None, Some(extra)) => {
            let message = "an audience with `players` has no `share` or `id`";
            let help = "remove this, or move it to a second audience";
            session.error(Code::WrongShape, extra, message, cause, help);
        }
        _ => {}
    }
    let Declared { data, audience_names, first_block, .. } = &mut scope.targeting;
    first_block.get_or_insert(at);
    let index = data.audiences.len();
    if let Some(name) = label(session, &block, "audience", audience_names, index, AUDIENCES_MAX) {
        check_length(session, at, &format!("audience.{name}"));
        data.audiences.push(match players {
            Some(players) => Audience::players(&name, players),
            None => Audience::share(&name, id.as_ref().unwrap_or(&name), share),
        });
    }
}

pub(crate) fn experiment(session: &mut Session<'_>, at: At, scope: &mut Scope) {
    let block = shape::read(session, at, &EXPERIMENT);
    let (share, id) = share_and_id(session, scope, &block);
    let Declared { data, experiment_names: names, external, first_block, .. } =
        &mut scope.targeting;
    first_block.get_or_insert(at);
    let index = data.experiments.len();
    let Some(name) = label(session, &block, "experiment", names, index, EXPERIMENTS_MAX) else {
        return;
    };
    if block.value("external").and_then(|at| constant::boolean(session, at, "`external`"))
        == Some(true)
    {
        external.push(name.clone());
    }
    let object = block.value("arms").filter(|_| !session.in_error_region(at));
    let arms = object.and_then(|at| arms(session, at, &name, index)).unwrap_or_default();
    data.experiments.push(Experiment::new(&name, id.as_ref().unwrap_or(&name), share, arms));
}

/// Checks that a reference is short enough to name a synthetic parameter.
fn check_length(session: &mut Session<'_>, at: At, reference: &str) {
    let length = reference.len();
    if length > NAME_BYTES_MAX {
        let message = format!("`{}` is {length} bytes, limit {NAME_BYTES_MAX}", shorten(reference));
        let cause = "the whole reference is included in bundles and responses";
        session.error(Code::NameTooLong, at, message, cause, "shorten the name");
    }
}

fn share_and_id(session: &mut Session<'_>, scope: &Scope, block: &Block) -> (u32, Option<String>) {
    let share = block.value("share").and_then(|at| {
        let raw = constant::value(session, scope, at, Type::Decimal)?;
        let share = u32::try_from(raw).ok().filter(|share| *share <= SHARE_ALL);
        if share.is_none() {
            let message = format!("the share {} is outside 0 to 1", session.text(at));
            let cause = "a share is a fraction of all players, not a percentage";
            session.error(Code::OutOfRange, at, message, cause, "write 0.05 for 5 %");
        }
        share
    });
    let id = block.value("id").and_then(|at| constant::text(session, at, "`id`"));
    (share.unwrap_or(SHARE_ALL), id)
}

fn players(session: &mut Session<'_>, list: At) -> Vec<u64> {
    if session.kind(list) != NodeKind::List {
        let cause = "each player is a number, or a string such as a UUID";
        let help = "write `players = [17, \"ada\"]`";
        session.error(Code::WrongShape, list, "`players` is not a list", cause, help);
        return Vec::new();
    }
    session.children(list).into_iter().filter_map(|at| player(session, at)).collect()
}

fn player(session: &mut Session<'_>, at: At) -> Option<u64> {
    let text = match session.kind(at) {
        NodeKind::Text | NodeKind::Path => constant::text(session, at, "a player")?,
        _ => constant::integer(session, at, "a player")?.to_string(),
    };
    let (id, snippet) = (targeting::player_id(&text), shorten(session.text(at)));
    if id == 0 {
        let message = format!("{snippet} is the id 0, which means no player");
        let cause = "a read without a player matches no audience";
        session.error(Code::OutOfRange, at, message, cause, "write the player's id, or remove it");
    } else if let Some(help) = mistyped_id_help(&text) {
        let message = format!("{snippet} looks like a mistyped id");
        session.reject(
            Diagnostic::error(Code::WrongShape, session.span(at), message)
                .cause("it is neither a number nor a UUID, so it matches only this exact text")
                .help(help),
            "if that is the player's name",
        );
    }
    Some(id)
}

/// Recognizes ids that were damaged by typing or pasting. They would be hashed as names, and match nobody.
fn mistyped_id_help(text: &str) -> Option<&'static str> {
    let is_id = |part: &str| targeting::parse_player(part).is_some();
    let is_hex = text.bytes().all(|byte| byte.is_ascii_hexdigit() || b"-{}".contains(&byte));
    let is_padding = |c: char| c.is_whitespace() || is_hidden(c) || "\"'“”".contains(c);
    if is_id(text) {
        None
    } else if text.trim_matches(is_padding) != text {
        Some("remove the spaces, quotes or invisible characters around it")
    } else if text.contains(['.', '+']) && text.replace(',', ".").parse::<f64>().is_ok() {
        Some("a spreadsheet may have rounded it; format the column as text, and get the ids again")
    } else if text.contains([',', ';', '\t']) || text.split_whitespace().all(is_id) {
        Some("write each id as its own item without separators; in the console, one per line")
    } else {
        (is_hex && text.len() > 30 && text.matches('-').count() >= 3)
            .then_some("a UUID has groups of 8, 4, 4, 4 and 12 digits, and no braces")
    }
}

/// Reads the names and weights of an experiment's arms. Returns `None` after a reported error.
fn arms(
    session: &mut Session<'_>,
    at: At,
    experiment: &str,
    index: usize,
) -> Option<Vec<(String, u32)>> {
    let cause = "the enrolled players are split in proportion to the arms' weights";
    let help = "write for example `arms = { control = 1, generous = 1 }`";
    let pairs = session.children(at);
    if session.kind(at) != NodeKind::Object {
        session.error(
            Code::WrongShape,
            at,
            "`arms` is not a set of names with weights",
            cause,
            help,
        );
        return None;
    }
    if pairs.len() > ARMS_MAX {
        let message = format!("{} arms, limit {ARMS_MAX}", pairs.len());
        session.error(Code::TooMany, at, message, "a read searches all arms", "remove some");
        return None;
    }
    let mut seen = Names::default();
    let read = |(number, pair): (usize, At)| {
        let (key, value) = (session.child(pair, 0)?, session.child(pair, 1)?);
        let (name, span) = (session.text(key), session.span(key));
        let is_valid = check_name(session, span, name, "arm")
            && add_unique(session, span, name, "arm", &mut seen, number);
        check_length(session, key, &format!("experiment.{experiment}.{name}"));
        session.record_def(key, Symbol::Arm(index, number));
        let raw = constant::integer(session, value, "the weight")?;
        let weight = u32::try_from(raw).ok().filter(|weight| *weight <= WEIGHT_MAX);
        if weight.is_none() {
            let message = format!("the weight {raw} is outside 0 to {WEIGHT_MAX}");
            session.error(Code::OutOfRange, value, message, cause, help);
        }
        Some((name.to_owned(), weight.filter(|_| is_valid)?))
    };
    // Collected first, so that every invalid arm is reported.
    let arms: Vec<_> = pairs.into_iter().enumerate().map(read).collect();
    let arms: Vec<_> = arms.into_iter().collect::<Option<_>>()?;
    if arms.iter().all(|(_, weight)| *weight == 0) {
        session.error(Code::ZeroWeight, at, "no arm has a weight above 0", cause, help);
        return None;
    }
    Some(arms)
}

impl Declared {
    /// Finds `EXPERIMENT.ARM`.
    fn find_arm(&self, path: &str) -> Option<(u16, u16)> {
        let (name, arm) = path.split_once('.')?;
        let index = self.experiment_names.find(name)?;
        let arms = &self.data.experiments.get(index)?.arms;
        Some((index as u16, arms.iter().position(|(known, _)| known == arm)? as u16))
    }

    /// Resolves the `EXPERIMENT.ARM` that follows `prefix` at `at`, or reports an error.
    pub(crate) fn arm(
        &self,
        session: &mut Session<'_>,
        at: At,
        prefix: &str,
    ) -> Option<(u16, u16)> {
        let path = session.text(at).strip_prefix(prefix)?;
        if let Some((index, arm)) = self.find_arm(path) {
            let segment = usize::from(!prefix.is_empty());
            session.record_segment_use(at, segment, Symbol::Experiment(index.into()));
            session.record_use(at, Symbol::Arm(index.into(), arm.into()));
            return Some((index, arm));
        }
        let bare = path.trim_matches('"').trim_start_matches("experiment.");
        let name = bare.split('.').next()?;
        let known = self.data.experiments.iter().find(|known| known.name == name);
        let is_invalid = known.is_some_and(|known| known.arms.is_empty());
        if is_invalid || session.may_have_failed("experiment", name) {
            return None;
        }
        let candidates = known.map_or(&self.data.experiments[..], std::slice::from_ref).iter();
        let paths: Vec<String> = candidates
            .flat_map(|of| of.arms.iter().map(move |(arm, _)| format!("{}.{arm}", of.name)))
            .take(4 * ARMS_MAX)
            .collect();
        let exact = self.find_arm(bare).map(|_| bare.to_owned());
        let similar = exact.or_else(|| session.similar(bare, paths.iter().map(String::as_str)));
        let help = match (&similar, paths.first()) {
            (Some(similar), _) => format!("did you mean `{prefix}{similar}`?"),
            (None, Some(first)) => {
                format!("write the experiment and the arm, as in `{prefix}{first}`")
            }
            (None, None) => format!("declare `experiment \"{}\"`", shorten(name)),
        };
        let cause = match known {
            Some(known) => {
                let arms: Vec<&str> = known.arms.iter().map(|(arm, _)| arm.as_str()).collect();
                format!("the arms of {name} are {}", shape::list(&arms))
            }
            None => format!("there is no `experiment` called `{}`", shorten(name)),
        };
        let message = format!("`{}` does not name an arm", shorten(session.text(at)));
        session.error(Code::UnknownName, at, message, cause, help);
        session.fix(at, similar.map(|similar| format!("{prefix}{similar}")));
        None
    }
}

/// Adds a bool parameter for each audience and arm that an expression names. Its override makes it true.
pub(crate) fn synthesize(session: &mut Session<'_>, scope: &mut Scope) {
    let declared = &mut scope.targeting;
    if declared.first_block.is_none() {
        return;
    }
    let mut named = BTreeMap::new();
    for found in uses::all(session) {
        let name = session.text(found.at);
        let Some((root, path)) = name.split_once('.') else { continue };
        let mut when = Condition::default();
        match (found.kind, root) {
            (Kind::Audience, "audience") => {
                when.audience = declared.audience_names.find(path).map(|index| index as u16);
            }
            (Kind::Experiment, "experiment") => when.arm = declared.find_arm(path),
            _ => {}
        }
        if when.has_player() {
            named.insert(name, (found.at, Override::new(when, path, Datum::Raw(1))));
        }
    }
    for (index, (name, (at, member))) in (scope.params.len()..).zip(named) {
        if index + scope.content.params.len() == PARAM_COUNT_MAX {
            let message = format!("one parameter more than the limit of {PARAM_COUNT_MAX}");
            let cause = "each audience and arm that an expression names counts as a parameter";
            session.error(Code::TooMany, at, message, cause, "split the rule set, or remove some");
        }
        declared.data.slots.insert(index as u16, vec![member]);
        declared.params.push(ParamDef {
            name: name.to_owned(),
            slot: Slot { ty: Type::Bool, min: 0, max: 1 },
            value: 0,
            overrides: Vec::new(),
            unit: None,
            doc: String::new(),
        });
    }
}

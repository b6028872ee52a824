//! Number providers: constant, uniform and binomial.

use super::Converter;
use crate::data::number::Exact;
use crate::import::document::{Node, Value};
use crate::import::naming::bare;

/// Maximum absolute value of a supported number.
const NUMBER_MAX: i64 = 1_000_000;
/// Maximum number of decimals kept in a chance. Weights represent these exactly.
const SHARE_SCALE_MAX: u32 = 9;

/// The reduced fraction `part / whole`, strictly between 0 and 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Share {
    pub(super) part: u64,
    pub(super) whole: u64,
}

/// A constant probability.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Odds {
    Never,
    Always,
    Share(Share),
}

impl Odds {
    /// Returns the probability and whether it is exact.
    pub(super) fn of(number: Exact) -> Option<(Odds, bool)> {
        let scale = number.scale().min(SHARE_SCALE_MAX);
        let exact = number.scale() <= SHARE_SCALE_MAX;
        let whole = 10_i128.pow(scale);
        let part = number.rounded(scale)?;
        let odds = match part {
            ..=0 => Odds::Never,
            part if part >= whole => Odds::Always,
            part => {
                let (part, whole) = (u64::try_from(part).ok()?, u64::try_from(whole).ok()?);
                let common = gcd(part, whole);
                Odds::Share(Share { part: part / common, whole: whole / common })
            }
        };
        Some((odds, exact))
    }
}

pub(super) fn gcd(a: u64, b: u64) -> u64 {
    if b == 0 { a } else { gcd(b, a % b) }
}

/// A distribution over integers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Dist {
    /// Uniform over an inclusive range.
    Range(i64, i64),
    /// A binomial count plus the uniform range `offset`, which is positive or `(0, 0)`.
    Binomial { offset: (i64, i64), trials: u32, share: Share },
}

impl Dist {
    /// Returns the distribution of successes in independent trials.
    pub(super) fn successes(trials: u32, odds: Odds) -> Dist {
        match odds {
            Odds::Always => Dist::Range(trials.into(), trials.into()),
            Odds::Share(share) if trials > 0 => Dist::Binomial { offset: (0, 0), trials, share },
            _ => Dist::Range(0, 0),
        }
    }

    /// Returns the sum of two distributions, if it has at most one uniform and one binomial component.
    pub(super) fn plus(self, other: Dist) -> Option<Dist> {
        let parts = |dist| match dist {
            Dist::Range(low, high) => ((low, high), None),
            Dist::Binomial { offset, trials, share } => (offset, Some((trials, share))),
        };
        let (((a, b), drawn), ((c, d), more)) = (parts(self), parts(other));
        let offset = (a + c, b + d);
        match (drawn, more) {
            _ if a != b && c != d => None,
            (None, None) => Some(Dist::Range(offset.0, offset.1)),
            (Some((trials, share)), None) | (None, Some((trials, share)))
                if offset.0 > 0 || offset == (0, 0) =>
            {
                Some(Dist::Binomial { offset, trials, share })
            }
            _ => None,
        }
    }
}

impl<'a> Converter<'a> {
    /// Parses a number node. Returns `None` for other nodes and unsupported numbers.
    pub(super) fn exact_number(node: &Node) -> Option<Exact> {
        Exact::parse(node.number()?).ok()
    }

    /// Converts a number provider and marks its leaves as imported into `to`. An unsupported provider stays
    /// unmarked.
    pub(super) fn dist(&mut self, node: &'a Node, to: &str) -> Option<Dist> {
        if node.number().is_some() {
            let number = self.integer(node, to)?;
            return Some(Dist::Range(number, number));
        }
        let kind = node.get("type");
        let type_name = match kind {
            Some(kind) => bare(kind.text()?),
            None => "uniform",
        };
        let dist = match type_name {
            "constant" => {
                let number = self.integer(node.get("value")?, to)?;
                Dist::Range(number, number)
            }
            "uniform" => {
                let (low, high) = (node.get("min")?, node.get("max")?);
                // Validate both bounds before marking either.
                let _ = (Self::peek_constant(low)?, Self::peek_constant(high)?);
                let (low, high) = (self.constant(low, to)?, self.constant(high, to)?);
                // The game uses the minimum if the range is empty.
                Dist::Range(low, high.max(low))
            }
            "binomial" => {
                let (tries, chance) = (node.get("n")?, node.get("p")?);
                let count = u32::try_from(Self::peek_constant(tries)?).ok()?;
                let (odds, exact) = Odds::of(Self::exact_number(chance)?)?;
                self.constant(tries, to)?;
                match exact {
                    true => self.marks().imported(chance, to),
                    false => self.report_rounded(chance, to),
                }
                Dist::successes(count, odds)
            }
            _ => return None,
        };
        if let Some(kind) = kind {
            self.marks().imported(kind, to);
        }
        Some(dist)
    }

    pub(super) fn report_rounded(&mut self, node: &'a Node, to: &str) {
        let reason = format!("it has more than {SHARE_SCALE_MAX} decimals and is rounded");
        self.marks().adapted(node, to, reason, "check whether the difference matters");
    }

    /// Returns the value of [`Converter::constant`] without marking any node.
    fn peek_constant(node: &Node) -> Option<i64> {
        let number = match &node.value {
            Value::Map(_) if node.get("type")?.text().map(bare)? == "constant" => {
                node.get("value")?
            }
            Value::Map(_) => return None,
            _ => node,
        };
        Self::exact_number(number)?.nearest().filter(|number| number.abs() <= NUMBER_MAX)
    }

    /// Converts a number or a constant provider.
    fn constant(&mut self, node: &'a Node, to: &str) -> Option<i64> {
        let number = Self::peek_constant(node)?;
        match (node.get("type"), node.get("value")) {
            (Some(kind), Some(value)) => {
                self.marks().imported(kind, to);
                self.integer(value, to)?;
            }
            _ => {
                self.integer(node, to)?;
            }
        }
        Some(number)
    }

    /// Converts a number to an integer, with the game's rounding.
    fn integer(&mut self, node: &'a Node, to: &str) -> Option<i64> {
        let exact = Self::exact_number(node)?;
        let number = exact.nearest().filter(|number| number.abs() <= NUMBER_MAX)?;
        match exact.scale() {
            0 => self.marks().imported(node, to),
            _ => {
                let reason = format!("the game rounds it to {number}, and so does the importer");
                self.marks().adapted(node, to, reason, "nothing");
            }
        }
        Some(number)
    }
}

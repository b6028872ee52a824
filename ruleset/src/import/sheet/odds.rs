//! Converts the numbers of a sheet to weights and chances. A column has one unit for all of its tables.

use super::{Column, Entry, Odds, Payout, Question, RawEntry, Reader, Rest, Table};
use crate::data::amount::{Mark, parse};
use crate::data::number::Exact;
use crate::import::naming::id_error;
use crate::import::ratio::{Ratio, common_denominator, split_fraction};
use crate::import::table_names::table_name;

pub(super) const UNIT_HINT: &str = "pass --per with the number that means 100%, such as --per 100 for \
                                     percentages, --per 1 or --per 10000";

/// A number in the column of weights or chances.
#[derive(Clone, Copy, Debug)]
pub(super) enum Number {
    Bare(Exact),
    Percent(Exact),
    Fraction(Ratio),
}

impl Number {
    pub(super) fn parse(text: &str, mark: Mark) -> Option<Number> {
        if let Some((part, whole)) = split_fraction(text) {
            let ratio = |text| Ratio::of(parse(text, mark).filter(|one| !one.is_percent)?.exact);
            return ratio(part)?.divided_by(ratio(whole)?).map(Number::Fraction);
        }
        let amount = parse(text, mark).filter(|amount| !amount.is_negative())?;
        Some(if amount.is_percent {
            Number::Percent(amount.exact)
        } else {
            Number::Bare(amount.exact)
        })
    }

    /// Returns the probability, where the bare number `per` means 100%.
    pub(super) fn probability(self, per: u64) -> Option<Ratio> {
        match self {
            Number::Bare(exact) => Ratio::of(exact)?.divided_by(Ratio::whole(per)),
            Number::Percent(exact) => Ratio::of(exact.percent_to_fraction()),
            Number::Fraction(ratio) => Some(ratio),
        }
    }

    /// As [`Number::probability`], if it is written as a decimal fraction or a percentage.
    fn decimal(self, per: u64) -> Option<Exact> {
        match (self, per) {
            (Number::Bare(exact), 1) => Some(exact),
            (Number::Bare(exact), 100) | (Number::Percent(exact), _) => {
                Some(exact.percent_to_fraction())
            }
            _ => None,
        }
    }

    fn has_unit(self) -> bool {
        !matches!(self, Number::Bare(_))
    }
}

/// The unit of a column's bare numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Unit {
    /// The number that means 100%.
    pub(super) per: u64,
    /// Whether the unit was inferred only from the magnitude of the numbers.
    pub(super) is_inferred: bool,
}

fn numbers(rows: &[RawEntry]) -> impl Iterator<Item = (&str, Number)> + Clone {
    rows.iter().filter_map(|row| Some((row.entry.location.as_str(), row.number?)))
}

/// Returns the first nonzero number without a unit. Fails if other numbers have a unit.
fn first_bare<'r>(
    mut all: impl Iterator<Item = (&'r str, Number)> + Clone,
) -> Result<Option<(&'r str, Exact)>, Question> {
    let bare = all.clone().find_map(|(location, number)| match number {
        Number::Bare(exact) if exact.to_i64() != Some(0) => Some((location, exact)),
        _ => None,
    });
    match (bare, all.find(|(_, number)| number.has_unit())) {
        (Some((location, exact)), Some((_, other))) => {
            let sign = if matches!(other, Number::Percent(_)) { '%' } else { '/' };
            let message = format!("`{exact}` has no {sign}, unlike others in its column");
            Err(Question::new(location, message, format!("use {sign} in all cells or in none")))
        }
        _ => Ok(bare),
    }
}

impl Reader<'_> {
    /// Whether every table of the sheet holds chances.
    fn has_chances(&self) -> bool {
        self.odds_column() == Column::Chance
            || self.chances.is_independent
            || self.chances.per.is_some()
    }

    pub(super) fn unit(&self, groups: &[(String, Vec<RawEntry>)]) -> Result<Unit, Question> {
        let stated = |per| Ok(Unit { per, is_inferred: false });
        let inferred = |per| Ok(Unit { per, is_inferred: true });
        if !self.has_chances() {
            return groups
                .iter()
                .try_for_each(|(_, rows)| first_bare(numbers(rows)).map(drop))
                .and(stated(1));
        }
        // A workbook stores 62.5% as 0.625 regardless of the heading, so `%` there is not conclusive.
        if let Some(per) =
            self.chances.per.map(u64::from).or(self.heading.per.filter(|per| *per != 100))
        {
            return stated(per);
        }
        let all = groups.iter().flat_map(|(_, rows)| numbers(rows));
        let Some((location, first)) = first_bare(all.clone())? else { return stated(1) };
        let above =
            |per| all.clone().find(|(_, one)| one.probability(per).is_none_or(Ratio::exceeds_one));
        let sums_to_one = |(_, rows): &(String, Vec<RawEntry>)| {
            let shares = numbers(rows).filter_map(|(_, number)| number.probability(1));
            let sum: f64 = shares.map(Ratio::approximate).sum();
            sum == 0.0 || (sum - 1.0).abs() < 0.010_001
        };
        let rest = self.reading.rest;
        let may_fall_short = self.chances.is_independent || rest == Some(Rest::Nothing);
        let ambiguous = |location, message| Err(Question::new(location, message, UNIT_HINT));
        match (self.heading.per.is_some(), above(1)) {
            // Normalizing by the sum makes the unit irrelevant.
            (_, large) if rest == Some(Rest::Shared) && !may_fall_short => {
                stated(large.map_or(1, |_| 100))
            }
            (true, Some(_)) => stated(100),
            (true, None) if !may_fall_short && groups.iter().all(sums_to_one) => stated(1),
            (true, None) => ambiguous(
                location,
                format!(
                    "in a % column, `{first}` may be {first} % or {} %",
                    first.fraction_to_percent()
                ),
            ),
            (false, _) if self.chances.is_independent => {
                ambiguous(location, format!("`{first}` has no unit"))
            }
            (false, None) => inferred(1),
            (false, Some(_)) => match above(100) {
                Some((location, _)) => {
                    ambiguous(location, "the chance exceeds 100, and has no unit".to_owned())
                }
                None => inferred(100),
            },
        }
    }

    pub(super) fn table(
        &mut self,
        raw_name: String,
        rows: Vec<RawEntry>,
        unit: Unit,
    ) -> Result<Table, Question> {
        let location = rows.first().map_or_else(String::new, |row| row.entry.location.clone());
        let name = table_name(&raw_name);
        let is_id = name != raw_name
            && (self.reading.is_id
                || raw_name != self.reading.table
                || !super::identity::is_name_variant(&raw_name));
        if let Some(reason) = id_error(&raw_name).filter(|_| is_id) {
            let message = format!("`{raw_name:.40}` is not a valid table id: {reason}");
            return Err(Question::new(&location, message, "rename it"));
        }
        let all: Vec<Number> = numbers(&rows).map(|(_, number)| number).collect();
        let is_drawn = !all.is_empty() && !self.chances.is_independent;
        let is_probability =
            is_drawn && (self.has_chances() || all.iter().any(|one| one.has_unit()));
        let too_fine = || {
            let message =
                "the fractions of this table have no common denominator that fits its weights";
            Question::new(
                &location,
                message,
                "pass --independent if each row drops by itself, or write weights",
            )
        };
        let (parts, denominator) =
            parts(if is_drawn { &all } else { &[] }, unit.per).ok_or_else(too_fine)?;
        let remainder =
            if is_probability { self.remainder(&parts, denominator, &location)? } else { None };
        let (mut entries, mut parts) = (Vec::new(), parts.into_iter());
        for RawEntry { mut entry, number } in rows {
            if let Some(number) = number {
                entry.odds = match parts.next() {
                    Some(part) if part.to_i64() == Some(0) => Odds::Never,
                    Some(part) => Odds::Weighted(part),
                    None => self.independent(number.probability(unit.per), &entry.location)?,
                };
            }
            entries.push(entry);
        }
        entries.extend(remainder.map(|part| Entry {
            location: self.sheet.name.clone(),
            label: None,
            payout: Payout::Item("nothing".to_owned()),
            odds: Odds::Weighted(part),
            count: None,
        }));
        let (id, has_remainder) = (is_id.then(|| raw_name.clone()), remainder.is_some());
        let table =
            Table { name, raw_name, id, entries, is_probability, denominator, unit, has_remainder };
        if let Some(effect) = table.effect_of_rounding() {
            self.omit(format!("{location}: the last decimals of this table's numbers"), effect);
        }
        Ok(table)
    }

    pub(super) fn independent(
        &mut self,
        share: Option<Ratio>,
        location: &str,
    ) -> Result<Odds, Question> {
        let Some(share) = share.filter(|share| !share.exceeds_one()) else {
            return Err(Question::new(
                location,
                "the chance exceeds 100%",
                "correct it, or its unit",
            ));
        };
        let Some((chance, is_rounded)) = share.chance() else { return Ok(Odds::Never) };
        if is_rounded {
            let text = format!("{location}: the chance beyond nine decimal places");
            self.omit(text, share.effect_of_rounding());
        }
        Ok(Odds::Independent(chance))
    }

    /// The part that drops nothing. Without `--rest`, only rounding may explain a difference from 100%.
    fn remainder(
        &mut self,
        parts: &[Exact],
        denominator: u64,
        location: &str,
    ) -> Result<Option<Exact>, Question> {
        let scale = parts.iter().map(|part| part.scale()).max().unwrap_or(0);
        let one = 10_i128.pow(scale) * i128::from(denominator);
        let units = parts.iter().map(|part| part.units(scale).unwrap_or(i128::MAX));
        let sum = units.fold(0, i128::saturating_add);
        let missing = one - sum;
        // Each decimal may be off by half of its last digit.
        let is_rounding = denominator == 1
            && missing.abs() <= one / 100
            && 2 * missing.abs() < parts.len() as i128;
        let percent = (sum as f64 / one as f64 * 1e12).round() / 1e10;
        match self.reading.rest {
            _ if missing == 0 => Ok(None),
            Some(Rest::Shared) => Ok(None),
            Some(Rest::Nothing) if missing > 0 => Ok(Some(Exact::of(missing, scale))),
            _ if is_rounding => {
                self.left_out.push(format!(
                    "{location}: the difference between {percent} % and 100 %, treated as rounding"
                ));
                Ok(None)
            }
            _ => {
                let nothing =
                    if missing > 0 { "--rest nothing if the rest gives nothing, " } else { "" };
                let hint = format!(
                    "pass {nothing}--rest shared to scale them to 100 %, --independent if each row \
                     drops by itself"
                );
                Err(Question::new(
                    location,
                    format!("this table's chances add up to {percent} %"),
                    hint,
                ))
            }
        }
    }
}

/// Returns numerators and their common denominator: decimals over 1 if possible, otherwise integers.
fn parts(numbers: &[Number], per: u64) -> Option<(Vec<Exact>, u64)> {
    if let Some(decimals) = numbers.iter().map(|number| number.decimal(per)).collect() {
        return Some((decimals, 1));
    }
    let shares: Vec<Ratio> =
        numbers.iter().map(|number| number.probability(per)).collect::<Option<_>>()?;
    let (numerators, denominator) = common_denominator(&shares)?;
    let exact = |numerator| Some(Exact::of(u64::try_from(numerator).ok()?.into(), 0));
    Some((numerators.into_iter().map(exact).collect::<Option<_>>()?, denominator.try_into().ok()?))
}

/// Rejects a workbook in which 0.5 would be 0.5% on one sheet and 50% on another.
pub(super) fn check_units(tables: &[Table]) -> Result<(), Question> {
    let is_ambiguous =
        |table: &&Table| table.has_remainder && table.unit == Unit { per: 1, is_inferred: true };
    match (tables.iter().find(is_ambiguous), tables.iter().find(|table| table.unit.per != 1)) {
        (Some(ambiguous), Some(other)) => {
            let message = format!(
                "these chances may be fractions of 1, or use the same unit as {}",
                other.location()
            );
            Err(Question::new(ambiguous.location(), message, UNIT_HINT))
        }
        _ => Ok(()),
    }
}

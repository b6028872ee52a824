//! The cron parser: converts the five fields of an expression to sets of numbers. The library sees only
//! those sets, so a schedule that never fires is detected without searching centuries. The compiler suggests
//! fixes for a [`Mistake`].

/// One of the five cron fields, with its valid values.
#[derive(Debug)]
pub struct Field {
    name: &'static str,
    /// Minimum value.
    pub least: u32,
    /// Maximum value. Sunday is both 7 and 0.
    pub most: u32,
    /// Names of the values, starting at the minimum.
    pub names: &'static [&'static str],
}

/// Names of the days of the week.
pub const DAYS: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];
/// Names of the months.
pub const MONTHS: [&str; 12] =
    ["JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"];

/// The five fields in expression order.
pub const FIELDS: [Field; 5] = [
    Field { name: "minute", least: 0, most: 59, names: &[] },
    Field { name: "hour", least: 0, most: 23, names: &[] },
    Field { name: "day of month", least: 1, most: 31, names: &[] },
    Field { name: "month", least: 1, most: 12, names: &MONTHS },
    Field { name: "day of week", least: 0, most: 7, names: &DAYS },
];

/// A parse error in one list element of a cron field, with the offending text.
#[derive(Debug, PartialEq, Eq)]
pub enum Mistake<'a> {
    /// The step is not a positive integer.
    Step(&'a str),
    /// An invalid value, and its byte offset in the element.
    Value(&'a str, usize),
    /// A range whose first value is above its last.
    Backwards(&'a str, u32, u32),
}

/// A list element that selects one day of each month. Sunday is the weekday 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Monthly {
    /// `L` as the day of month.
    LastDay,
    /// `SUN#1`: a weekday, and its occurrence from 1 to 5.
    Nth(u32, u32),
    /// `FRIL`: a weekday's last occurrence.
    Last(u32),
}

/// Whether an expression has a [`Monthly`] element.
#[must_use]
pub fn is_monthly(expression: &str) -> bool {
    let mut fields = expression.split_whitespace().zip(&FIELDS);
    fields.any(|(text, field)| text.split(',').any(|part| field.monthly(part).is_some()))
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum CronError {
    /// A message with the field, its value and the valid range.
    Malformed(String),
    /// None of the selected days exists in any selected month.
    Never,
}

/// Normalizes each field to `*` or a list of numbers, which all cron implementations interpret alike, followed
/// by its [`Monthly`] elements. Linear in the expression's length, which the caller bounds.
///
/// # Errors
/// A field is invalid, or no date matches.
pub(super) fn normalize(expression: &str) -> Result<String, CronError> {
    let fields: Vec<&str> = expression.split_whitespace().collect();
    let [minute, hour, day, month, weekday] = fields.as_slice() else {
        let order = FIELDS.map(|field| field.name).join(", ");
        return Err(CronError::Malformed(format!(
            "{} fields instead of 5 ({order})",
            fields.len()
        )));
    };
    let mut bits = [0_u64; 5];
    let mut lists = Vec::new();
    for ((text, field), bits) in
        [minute, hour, day, month, weekday].into_iter().zip(&FIELDS).zip(&mut bits)
    {
        *bits = field.read(text).map_err(CronError::Malformed)?;
        let numbers = (0..64).filter(|bit| *bits >> bit & 1 == 1).map(|bit| bit.to_string());
        let monthly = text.split(',').filter_map(|part| field.monthly(part)).map(|day| match day {
            Monthly::LastDay => "L".to_owned(),
            Monthly::Nth(weekday, nth) => format!("{weekday}#{nth}"),
            Monthly::Last(weekday) => format!("{weekday}L"),
        });
        lists.push(match *text {
            "*" => "*".to_owned(),
            _ => numbers.chain(monthly).collect::<Vec<_>>().join(","),
        });
    }
    // A selected weekday occurs in every month, so only date-only schedules can be empty.
    let every_weekday = bits[4] == 0x7f;
    let fits = |month: u32| {
        let longest = match month {
            2 => 29,
            4 | 6 | 9 | 11 => 30,
            _ => 31,
        };
        bits[3] >> month & 1 == 1 && bits[2] & ((2 << longest) - 1) != 0
    };
    if every_weekday && !lists[2].ends_with('L') && !(1..=12).any(fits) {
        return Err(CronError::Never);
    }
    Ok(lists.join(" "))
}

impl Field {
    /// Parses a list into a bit set. Sunday is bit 0. [`Monthly`] elements are left out.
    fn read(&self, text: &str) -> Result<u64, String> {
        let mut bits = 0;
        for part in text.split(',').filter(|part| self.monthly(part).is_none()) {
            let (first, last, step) =
                self.part(part).ok().filter(|_| part != "*" || text == "*").ok_or_else(|| {
                    let Field { name, least, most, .. } = self;
                    format!("the {name} `{text}` is not a list of {least} to {most}")
                })?;
            bits |= (first..=last).step_by(step).fold(0, |bits, value| bits | 1_u64 << value);
        }
        Ok(if self.most == 7 { bits & 0x7f | bits >> 7 } else { bits })
    }

    /// Parses a list element that selects one day of each month, in the two fields that have them.
    #[must_use]
    pub fn monthly(&self, part: &str) -> Option<Monthly> {
        let weekday = |text| Some(self.value(text)? % 7);
        match (self.most, part.split_once('#')) {
            (31, _) => part.eq_ignore_ascii_case("L").then_some(Monthly::LastDay),
            (7, Some((day, nth))) => {
                Some(Monthly::Nth(weekday(day)?, number(nth).filter(|nth| (1..=5).contains(nth))?))
            }
            (7, None) => weekday(part.strip_suffix(['L', 'l'])?).map(Monthly::Last),
            _ => None,
        }
    }

    /// Parses any other list element into its first value, last value and step.
    ///
    /// # Errors
    /// The first error found. The step is checked first.
    pub fn part<'a>(&self, part: &'a str) -> Result<(u32, u32, usize), Mistake<'a>> {
        let (range, step) = match part.split_once('/') {
            Some((range, step)) => {
                (range, Some(number(step).filter(|step| *step > 0).ok_or(Mistake::Step(step))?))
            }
            None => (part, None),
        };
        let value = |text, at| self.value(text).ok_or(Mistake::Value(text, at));
        let (first, last) = match range.split_once('-') {
            _ if range == "*" => (self.least, if self.most == 7 { 6 } else { self.most }),
            Some((first, last)) => (value(first, 0)?, value(last, first.len() + 1)?),
            // `5/15` begins at 5 and goes on to the end.
            None if step.is_some() => (value(range, 0)?, self.most),
            None => (value(range, 0)?, value(range, 0)?),
        };
        match first <= last {
            true => Ok((first, last, step.unwrap_or(1) as usize)),
            false => Err(Mistake::Backwards(range, first, last)),
        }
    }

    fn value(&self, text: &str) -> Option<u32> {
        let named = self.names.iter().position(|name| name.eq_ignore_ascii_case(text));
        let value = named.map(|at| at as u32 + self.least).or_else(|| number(text));
        value.filter(|value| (self.least..=self.most).contains(value))
    }
}

/// Parses a number that consists only of digits, without a sign.
pub fn number(text: &str) -> Option<u32> {
    text.bytes().all(|byte| byte.is_ascii_digit()).then(|| text.parse().ok())?
}

#[cfg(test)]
mod tests {
    use croner::parser::CronParser;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn errors_name_the_invalid_field() {
        for (expression, expected) in [
            ("60 19 * * *", "the minute `60` is not a list of 0 to 59"),
            ("0 1,* * * *", "the hour `1,*` is not a list of 0 to 23"),
            ("0 19 0 * *", "the day of month `0` is not a list of 1 to 31"),
            ("0 19 * DECEMBER *", "the month `DECEMBER` is not a list of 1 to 12"),
            ("0 19 * * FRI-SUN", "the day of week `FRI-SUN` is not a list of 0 to 7"),
            ("*/0 * * * *", "the minute `*/0` is not a list of 0 to 59"),
            (", 20 * * FRI", "the minute `,` is not a list of 0 to 59"),
            ("+5 20 * * FRI", "the minute `+5` is not a list of 0 to 59"),
            ("0 20 * *", "4 fields instead of 5 (minute, hour, day of month, month, day of week)"),
        ] {
            let expected = Err(CronError::Malformed(expected.to_owned()));
            assert_eq!(normalize(expression), expected, "{expression}");
        }
    }

    #[test]
    fn impossible_dates_are_detected() {
        for expression in ["0 0 30-31 FEB *", "0 0 31 4,6 *", "0 0 31 2-2 */1", "0 0 30 2 0-6"] {
            assert_eq!(normalize(expression), Err(CronError::Never), "{expression}");
        }
        for expression in ["0 0 29 2 *", "0 0 30 2 MON", "0 0 31 1-2 *", "0 0 1/7 * *", "* * * * *"]
        {
            assert!(normalize(expression).is_ok(), "{expression}");
        }
    }

    #[test]
    fn common_expressions_are_normalized() {
        for (expression, expected) in [
            ("0 20 * * FRI", "0 20 * * 5"),
            ("0 20 * * 5-7", "0 20 * * 0,5,6"),
            ("0 20 * * sun-tue", "0 20 * * 0,1,2"),
            ("0,30 8-18/2 * jan-MAR 1-5", "0,30 8,10,12,14,16,18 * 1,2,3 1,2,3,4,5"),
            ("*/15 * * * *", "0,15,30,45 * * * *"),
            ("0 0 1 1 *", "0 0 1 1 *"),
            ("0 12 * * SUN", "0 12 * * 0"),
            ("0 12 * * 7", "0 12 * * 0"),
            ("5/15 * * * *", "5,20,35,50 * * * *"),
            ("0 0 * * */2", "0 0 * * 0,2,4,6"),
            ("0 0 * * fril,7#2,MON", "0 0 * * 1,5L,0#2"),
            ("0 0 l,15 FEB *", "0 0 15,L 2 *"),
        ] {
            assert_eq!(normalize(expression), Ok(expected.to_owned()), "{expression}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_input_is_rejected_or_parseable(expression in "[-*/,# 0-9A-Za-z]{0,24}") {
            if let Ok(plain) = normalize(&expression) {
                prop_assert!(CronParser::new().parse(&plain).is_ok(), "{expression}: {plain}");
            }
        }

        #[test]
        fn normalization_is_parseable_and_idempotent(
            minute in part(0, 59), hour in part(0, 23), day in part(1, 31), month in part(1, 12), weekday in part(0, 7),
        ) {
            let expression = [minute, hour, day, month, weekday].join(" ");
            match normalize(&expression) {
                Ok(plain) => {
                    prop_assert!(CronParser::new().parse(&plain).is_ok(), "{expression}: {plain}");
                    prop_assert_eq!(super::normalize(&plain), Ok(plain.clone()));
                }
                Err(CronError::Never) => {}
                Err(CronError::Malformed(message)) => {
                    // Either a reversed range, or `*` in a list.
                    prop_assert!(message.contains('-') || message.contains('*'), "{message}");
                }
            }
        }
    }

    fn part(min: u32, max: u32) -> impl Strategy<Value = String> {
        let one = prop_oneof![
            Just("*".to_owned()),
            (1..=max).prop_map(|step| format!("*/{step}")),
            (min..=max).prop_map(|value| value.to_string()),
            (min..=max, min..=max).prop_map(|(first, last)| format!("{first}-{last}")),
            (min..=max, min..=max, 1..=max)
                .prop_map(|(first, last, step)| format!("{first}-{last}/{step}")),
        ];
        proptest::collection::vec(one, 1..3).prop_map(|parts| parts.join(","))
    }
}

//! Adds the windows of scheduled overrides to a calendar.

use std::collections::BTreeSet;

use super::{Calendar, OVERLAPS_MAX, PeriodError, WINDOWS_MAX, Window, calendar, overlaps};
use crate::contents::Contents;

/// Maximum number of characters of a value in a window's name.
const VALUE_CHARS_MAX: usize = 40;

/// As [`calendar`], with the overrides that have `from`, `until` or `during`, and the overlaps among those of one
/// parameter. A window without a start or an end gets that of the period.
///
/// # Errors
/// As [`calendar`].
pub fn with_overrides(
    contents: &Contents,
    from_ms: i64,
    to_ms: i64,
) -> Result<Calendar, PeriodError> {
    let mut all = calendar(contents, from_ms, to_ms)?;
    add_overrides(contents, (from_ms, to_ms), &mut all, &mut BTreeSet::new());
    Ok(all)
}

/// An override during one of the `bands` becomes a band itself.
pub(super) fn add_overrides(
    contents: &Contents,
    (from_ms, to_ms): (i64, i64),
    all: &mut Calendar,
    bands: &mut BTreeSet<String>,
) {
    let (timers, targeting) = (all.windows.clone(), contents.targeting());
    for overrides in contents.targeted_overrides().chunk_by(|a, b| a.param == b.param) {
        let mut own = Calendar::default();
        for one in overrides.iter().filter(|one| one.when.has_time()) {
            // The dates are left out of the name, because the window shows them in the reader's time zone.
            let mut when = one.when.clone();
            let (from, until) = (when.from_ms.take(), when.until_ms.take());
            let value = match one.value.char_indices().nth(VALUE_CHARS_MAX) {
                Some((end, _)) => format!("{}…", &one.value[..end]),
                None => one.value.clone(),
            };
            let name =
                format!("param.{} = {value} {}", one.param, contents.phrase(&targeting, &when));
            let timer = when.during.and_then(|at| contents.timers.get(usize::from(at)));
            let open = if timer.is_none() && until.is_none() { " (no end)" } else { "" };
            let name = format!("{}{open}", name.trim_end());
            let is_band = timer.is_some_and(|timer| bands.contains(&timer.name));
            bands.extend(is_band.then(|| name.clone()));
            let spans = match timer {
                None => vec![(from.unwrap_or(from_ms), until.unwrap_or(to_ms + 1))],
                Some(timer) => (timers.iter().filter(|window| window.timer == timer.name))
                    .map(|window| (window.start_ms, window.end_ms))
                    .collect(),
            };
            for (start, end) in spans {
                let (start_ms, end_ms) =
                    (start.max(from.unwrap_or(start)), end.min(until.unwrap_or(end)));
                if start_ms.max(from_ms) >= end_ms.min(to_ms + 1) {
                    continue;
                }
                if all.windows.len() + own.windows.len() >= WINDOWS_MAX {
                    all.cut.insert(name, start_ms);
                    break;
                }
                let windows = if is_band { &mut all.windows } else { &mut own.windows };
                windows.push(Window { start_ms, end_ms, timer: name.clone() });
            }
        }
        own.windows.sort();
        overlaps(&mut own);
        all.windows.extend(own.windows);
        all.overlaps.extend(own.overlaps);
        all.overlaps_cut |= own.overlaps_cut || all.overlaps.len() > OVERLAPS_MAX;
        all.overlaps.truncate(OVERLAPS_MAX);
    }
    all.windows.sort();
    all.overlaps.sort();
}

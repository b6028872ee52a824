//! The input of one evaluation, checked slot by slot.

mod moved;
mod omissions;
mod timers;

use std::sync::Arc;

use cairn_bundle::context::ContextView;
use cairn_bundle::guard::Guard;
use cairn_bundle::inputs::{Input, InputSet};
use cairn_bundle::ir::{INSTANT_MAX, On, Slot, Type};
use cairn_bundle::layout::{
    ABI, ABI_AT, CTX_SLOTS_MAX, NOW_AT, PLAYER_AT, SEED_AT, TRIGGER_AT, context_bytes, slot_at,
};
use cairn_bundle::schedule::Windows;
use cairn_bundle::schema_hash::shape;
use cairn_bundle::slot_names::{Moves, SlotNames};
use cairn_bundle::value;

use self::timers::Timers;
use crate::{Error, Result, Version};

/// An evaluation's input: the trigger and its fields, the player and the time. Create it once and
/// reuse it; setters by index do not allocate. Every value is checked against its slot's range when
/// it is set. Counters saturate at their limit, and timers that are not set follow their schedule.
///
/// Without a seed, each evaluation draws a fresh one, and without a time it reads the clock. It fails with
/// [`Error::Omitted`] if a rule reads a player or a counter that is not set.
#[derive(Clone, Debug)]
pub struct Context {
    version: Arc<Version>,
    on: On,
    bytes: Vec<u8>,
    /// Ranges of the trigger's fields.
    fields: Vec<Slot>,
    /// Whether each field was set, and how many were not.
    set: Vec<bool>,
    unset: usize,
    /// Bit mask of the fields whose values were rejected. Their errors have already been counted.
    rejected_fields: u64,
    /// The limit of each counter.
    counters: Vec<i64>,
    /// Whether the game overrode each timer's schedule.
    overridden: Vec<bool>,
    has_overrides: bool,
    omitted: InputSet,
    /// The inputs of the trigger's rules, and the seed.
    needs: InputSet,
    all_counters: InputSet,
    /// See [`Context::tolerate_omissions`].
    pub(crate) is_tolerant: bool,
    /// See [`Context::restrict`].
    pub(crate) only_rule: Option<(u16, u16)>,
    /// Whether the loaded bytes supply a counter that the version lacks.
    pub(crate) is_ahead: bool,
    /// `None` until the game sets the time.
    now_ms: Option<i64>,
    /// The cached timer states from the last schedule lookup.
    windows: Option<Windows>,
    /// Cache for [`Context::shape`]; 0 until first use.
    shape: u32,
    /// The id of the last layout guard that the version accepted, or 0.
    accepted_guard: u64,
    /// The id of the last names of counters and timers that were looked up, or 0, and the result.
    names_id: u64,
    moves: Option<Arc<Moves>>,
}

impl Context {
    /// A context for a trigger by name.
    ///
    /// # Errors
    /// `Unknown` trigger.
    pub fn for_trigger(version: &Arc<Version>, name: &str) -> Result<Context> {
        Context::new(version, version.trigger(name)?)
    }

    /// A context for a trigger or a timer.
    ///
    /// # Errors
    /// `Unknown` when the index is not one of this version.
    pub fn new(version: &Arc<Version>, on: On) -> Result<Context> {
        let image = version.image();
        let unknown = |kind, index: u16| {
            version.record_error(None, version.unknown(kind, &index.to_string()))
        };
        let (index, fields) = match on {
            On::Trigger(index) => {
                image.trigger(index).ok_or_else(|| unknown("trigger", index))?;
                (index, image.fields(index).map(|field| field.slot).collect())
            }
            On::Timer(index) => {
                image.timer_name(index).ok_or_else(|| unknown("timer", index))?;
                (index, Vec::new())
            }
        };
        let (counters, timers) = (image.counter_count(), image.timer_count());
        let slots = fields.len() + counters + timers;
        if slots > CTX_SLOTS_MAX {
            return Err(version.unknown("context with the slot count", &slots.to_string()));
        }
        let unset = fields.len();
        let all_counters = InputSet::from_iter((0..counters as u16).map(Input::Counter));
        let mut context = Context {
            version: Arc::clone(version),
            on,
            bytes: vec![0; context_bytes(slots)],
            set: vec![false; fields.len()],
            fields,
            unset,
            rejected_fields: 0,
            counters: (0..counters as u16).filter_map(|at| image.counter_max(at)).collect(),
            overridden: vec![false; timers],
            has_overrides: false,
            omitted: omissions::HEAD | all_counters,
            needs: version.needs().of_trigger(on).with(Input::Seed),
            all_counters,
            is_tolerant: false,
            only_rule: None,
            is_ahead: false,
            now_ms: None,
            windows: None,
            shape: 0,
            accepted_guard: 0,
            names_id: 0,
            moves: None,
        };
        context.put(ABI_AT as usize, ABI.to_le_bytes());
        context.put(TRIGGER_AT as usize, u32::from(index).to_le_bytes());
        Ok(context)
    }

    /// Unsets the fields, counters and timers for the next evaluation. Keeps the seed, the player and the time.
    pub fn clear(&mut self) {
        self.set.fill(false);
        self.unset = self.fields.len();
        self.rejected_fields = 0;
        self.omitted |= self.all_counters;
        if let Some(slots) = self.bytes.get_mut(slot_at(0)..) {
            slots.fill(0);
        }
        self.overridden.fill(false);
        self.has_overrides = false;
        self.follow_schedules();
    }

    #[inline]
    fn put<const N: usize>(&mut self, at: usize, bytes: [u8; N]) {
        if let Some(target) = self.bytes.get_mut(at..at + N) {
            target.copy_from_slice(&bytes);
        }
    }

    /// Sets the seed of all draws, until it is changed. Pass an [`Outcome::seed`](crate::Outcome::seed) to replay it.
    #[inline]
    pub fn seed(&mut self, seed: u64) -> &mut Context {
        self.put(SEED_AT as usize, seed.to_le_bytes());
        self.omitted.set(Input::Seed, false);
        self
    }

    /// Sets the player.
    #[inline]
    pub fn player(&mut self, player: u64) -> &mut Context {
        self.put(PLAYER_AT as usize, player.to_le_bytes());
        self.omitted.set(Input::Player, false);
        self
    }

    /// Sets the time, in milliseconds since the Unix epoch. Timers not overridden with [`Context::active`]
    /// follow their schedules, which costs two comparisons until one of them starts or ends. If the time
    /// jumps between calls, set the timers first to avoid evaluating their schedules. At the time 0,
    /// overrides of parameters follow the system time, and so do the timers that a `during` names.
    ///
    /// # Errors
    /// `OutOfRange` outside 1970 to 9999, which the compiler relies on.
    pub fn now_ms(&mut self, now_ms: i64) -> Result<&mut Context> {
        if !(0..=INSTANT_MAX).contains(&now_ms) {
            let (name, value) = ("now_ms".to_owned(), now_ms);
            return Err(self.record_error(Error::OutOfRange {
                name,
                value,
                min: 0,
                max: INSTANT_MAX,
            }));
        }
        self.put(NOW_AT as usize, now_ms.to_le_bytes());
        // Without a time, the timers' slots are empty, whatever is cached.
        let had_time = self.now_ms.replace(now_ms).is_some();
        self.omitted.set(Input::Time, false);
        if !self.overridden.is_empty()
            && !(had_time && self.windows.as_ref().is_some_and(|cached| cached.hold(now_ms)))
        {
            self.follow_schedules();
        }
        Ok(self)
    }

    /// Sets the timers that the game has not overridden from their schedules.
    fn follow_schedules(&mut self) {
        let Some(now_ms) = self.now_ms else { return };
        let timers = Timers { start: self.timers().start, overridden: &self.overridden };
        timers.write(&self.version, now_ms, &mut self.windows, &mut self.bytes);
    }

    pub(crate) fn timers(&self) -> Timers<'_> {
        let start = slot_at(self.fields.len() + self.counters.len());
        Timers { start, overridden: &self.overridden }
    }

    /// Sets a field by index to a raw value. Does not allocate.
    ///
    /// # Errors
    /// `OutOfRange` or, past the last field, `Unknown`.
    #[inline]
    pub fn set(&mut self, field: u16, value: i64) -> Result<&mut Context> {
        let at = usize::from(field);
        let Some(slot) = self.fields.get(at) else {
            return Err(self.unknown("field", &field.to_string()));
        };
        let (min, max) = (slot.min, slot.max);
        if value < min || value > max {
            let name = self.field_name(field);
            return Err(self.reject_field(field, Error::OutOfRange { name, value, min, max }));
        }
        if let Some(set) = self.set.get_mut(at).filter(|set| !**set) {
            *set = true;
            self.unset -= 1;
        }
        self.put(slot_at(at), value.to_le_bytes());
        Ok(self)
    }

    /// Index, type and range of a field by name.
    ///
    /// # Errors
    /// `Unknown`.
    pub fn field(&self, name: &str) -> Result<(u16, Slot)> {
        let On::Trigger(trigger) = self.on else {
            return Err(self.version.unknown("field", name));
        };
        let mut fields = self.version.image().fields(trigger).zip(0u16..);
        fields
            .find(|(field, _)| field.name == name)
            .map(|(field, index)| (index, field.slot))
            .ok_or_else(|| self.version.unknown("field", name))
    }

    /// Sets a field by name to a raw value.
    ///
    /// # Errors
    /// `Unknown` or `OutOfRange`.
    pub fn set_named(&mut self, name: &str, value: i64) -> Result<&mut Context> {
        let (index, _) = self.field(name).map_err(|error| self.record_error(error))?;
        self.set(index, value)
    }

    /// Like [`Context::set_named`], but refuses a decimal field, for C# and Java.
    #[doc(hidden)]
    pub fn set_whole(&mut self, name: &str, value: i64) -> Result<&mut Context> {
        let (index, slot) = self.field(name).map_err(|error| self.record_error(error))?;
        if slot.ty == Type::Decimal {
            return Err(self.reject_field(index, Error::Decimal { name: name.to_owned(), value }));
        }
        self.set(index, value)
    }

    /// Sets a field by name from a string: `true`, `12`, `1.25`, `1h30m` or an enum value.
    ///
    /// # Errors
    /// `Unknown`, `Value` or `OutOfRange`.
    pub fn set_text(&mut self, name: &str, text: &str) -> Result<&mut Context> {
        let (index, slot) = self.field(name).map_err(|error| self.record_error(error))?;
        let value = value::parse(slot.ty, text, self.version.image()).map_err(|reason| {
            self.reject_field(
                index,
                Error::Value { name: name.to_owned(), reason: Box::new(reason) },
            )
        })?;
        self.set(index, value)
    }

    /// Sets a counter by index; counts above its limit saturate. Does not allocate.
    ///
    /// # Errors
    /// `Unknown` past the last counter, `OutOfRange` for a negative count.
    #[inline]
    pub fn rate(&mut self, counter: u16, count: i64) -> Result<&mut Context> {
        let Some(&max) = self.counters.get(usize::from(counter)) else {
            return Err(self.unknown("counter", &counter.to_string()));
        };
        if count < 0 {
            let name = self.version.image().counter_limit(counter).map_or("?", |(name, _)| name);
            return Err(self.record_error(Error::OutOfRange {
                name: name.to_owned(),
                value: count,
                min: 0,
                max,
            }));
        }
        let at = slot_at(self.fields.len() + usize::from(counter));
        self.put(at, count.min(max).to_le_bytes());
        self.omitted.set(Input::Counter(counter), false);
        Ok(self)
    }

    /// Sets a counter by name.
    ///
    /// # Errors
    /// As [`Context::rate`].
    pub fn rate_named(&mut self, counter: &str, count: i64) -> Result<&mut Context> {
        let image = self.version.image();
        let index = (0..self.counters.len() as u16)
            .find(|index| image.counter_limit(*index).is_some_and(|(name, _)| name == counter))
            .ok_or_else(|| self.unknown("counter", counter))?;
        self.rate(index, count)
    }

    /// Sets whether a timer is active, by index, overriding its schedule. Does not allocate.
    ///
    /// # Errors
    /// `Unknown` past the last timer.
    pub fn active(&mut self, timer: u16, active: bool) -> Result<&mut Context> {
        let Some(overridden) = self.overridden.get_mut(usize::from(timer)) else {
            return Err(self.unknown("timer", &timer.to_string()));
        };
        *overridden = true;
        self.has_overrides = true;
        let at = slot_at(self.fields.len() + self.counters.len() + usize::from(timer));
        self.put(at, i64::from(active).to_le_bytes());
        Ok(self)
    }

    /// Sets whether a timer is active, by name.
    ///
    /// # Errors
    /// `Unknown`.
    pub fn active_named(&mut self, timer: &str, active: bool) -> Result<&mut Context> {
        match self.version.timer(timer)? {
            On::Timer(index) => self.active(index, active),
            On::Trigger(_) => Err(self.version.unknown("timer", timer)),
        }
    }

    /// Loads the bytes of a generated context type, including one generated for a version with other
    /// counters and timers. The bytes may be untrusted: every value is checked against its slot's
    /// range, on which the compiler's proofs depend. Only the first call allocates.
    ///
    /// # Errors
    /// `RawContext` for a wrong length or layout, `Unknown` for a different trigger, `Shape` if the
    /// trigger's fields differ, `Layout` if an outcome value or an enum does, or `OutOfRange`.
    /// After an error, fill the context again.
    pub fn load(&mut self, bytes: &[u8]) -> Result<&mut Context> {
        if let Err(error) = self.try_load(bytes) {
            self.clear();
            return Err(error);
        }
        Ok(self)
    }

    fn try_load(&mut self, bytes: &[u8]) -> Result<()> {
        let view =
            ContextView::new(bytes, 0).ok_or_else(|| self.length_error(bytes, self.bytes.len()))?;
        let (index, kind) = match self.on {
            On::Trigger(index) => (index, "trigger"),
            On::Timer(index) => (index, "timer"),
        };
        if view.trigger() != u32::from(index) {
            return Err(self.unknown(kind, &view.trigger().to_string()));
        }
        let made_for = view.made_for();
        let (counters, timers) = match made_for {
            Some(layout) => (usize::from(layout.counters), usize::from(layout.timers)),
            None => (self.counters.len(), self.overridden.len()),
        };
        if let Some(layout) = made_for
            && layout.shape != self.shape()
        {
            let (on, version) = (self.on_name().to_owned(), self.version.version.clone());
            return Err(self.record_error(Error::Shape {
                on,
                ruleset: self.version.ruleset.clone(),
                version,
            }));
        }
        let fields = self.fields.len();
        let needed_bytes = context_bytes(fields + counters + timers);
        if bytes.len() != needed_bytes {
            return Err(self.length_error(bytes, needed_bytes));
        }
        let timer_slots = bytes.get(slot_at(fields + counters)..).unwrap_or_default();
        let guard = Guard::find(timer_slots);
        if let Some(guard) = guard
            && guard.id() != self.accepted_guard
        {
            self.version.check_guard(guard).map_err(|error| self.record_error(error))?;
            self.accepted_guard = guard.id();
        }
        let stated = guard.and_then(|guard| InputSet::stated(guard, counters));
        self.seed(view.seed()).player(view.player());
        if let Some(names) = SlotNames::find(timer_slots, counters) {
            if std::mem::replace(&mut self.names_id, names.id()) != names.id() {
                self.moves = names.moves(self.version.image()).map(Arc::new);
            }
            if let Some(moves) = self.moves.clone() {
                self.load_moved(view, counters, &moves)?;
                self.adopt(stated, counters, Some(&moves));
                return Ok(());
            }
        }
        self.load_slots(view, counters)?;
        self.load_timers(view, fields + counters, timers)?;
        self.adopt(stated, counters, None);
        Ok(())
    }

    /// Copies the time, and those of `timers` slots from `first` on that the game has set.
    #[inline(always)]
    fn load_timers(&mut self, view: ContextView<'_>, first: usize, timers: usize) -> Result<()> {
        // Code generated by an earlier release cannot distinguish an inactive timer from an unset one.
        let marks_overrides = view.made_for().is_some();
        if marks_overrides && !view.sets_timers() && !self.has_overrides {
            // The timer slots still hold the scheduled states from the previous load.
            return self.now_ms(view.now_ms()).map(drop);
        }
        self.overridden.fill(false);
        self.has_overrides = false;
        for timer in 0..timers.min(self.overridden.len()) {
            let active = view.slot(first + timer) != 0;
            if view.sets_timer(timer) || (!marks_overrides && active) {
                self.active(timer as u16, active)?;
            }
        }
        self.now_ms(view.now_ms())?;
        // If the cached states were still valid, `now_ms` left the previous overrides in the slots.
        self.follow_schedules();
        Ok(())
    }

    /// Copies the fields and the first `counters` counters, and zeroes the remaining counters.
    fn load_slots(&mut self, view: ContextView<'_>, counters: usize) -> Result<()> {
        let fields = self.fields.len();
        let (src, _) = view.slots().as_chunks();
        let (src_fields, src) = src.split_at_checked(fields).unwrap_or_default();
        let (dst, _) = self.bytes.get_mut(slot_at(0)..).unwrap_or_default().as_chunks_mut();
        let (dst_fields, dst) = dst.split_at_mut_checked(fields).unwrap_or_default();
        let mut in_range = true;
        for ((dst, src), slot) in dst_fields.iter_mut().zip(src_fields).zip(&self.fields) {
            in_range &= (slot.min..=slot.max).contains(&i64::from_le_bytes(*src));
            *dst = *src;
        }
        let src = src.get(..counters).unwrap_or_default();
        for (at, (dst, max)) in dst.iter_mut().zip(&self.counters).enumerate() {
            let count = src.get(at).map_or(0, |count| i64::from_le_bytes(*count));
            in_range &= count >= 0;
            *dst = count.min(*max).to_le_bytes();
        }
        if !in_range {
            // The setters report the first out-of-range value by name.
            for field in 0..fields {
                self.set(field as u16, view.slot(field))?;
            }
            for counter in 0..counters.min(self.counters.len()) {
                self.rate(counter as u16, view.slot(fields + counter))?;
            }
        }
        if self.unset > 0 {
            self.set.fill(true);
            self.unset = 0;
        }
        Ok(())
    }

    #[cold]
    fn length_error(&self, bytes: &[u8], needed_bytes: usize) -> Error {
        let (fragment, actual_bytes) = (self.on_name().to_owned(), bytes.len());
        self.record_error(Error::RawContext { fragment, actual_bytes, needed_bytes, abi: ABI })
    }

    /// Counts an error for the game's reports, and returns it.
    #[cold]
    pub(crate) fn record_error(&self, error: Error) -> Error {
        self.version.record_error(Some(self.on), error)
    }

    #[cold]
    fn reject_field(&mut self, field: u16, error: Error) -> Error {
        self.rejected_fields |= 1 << (field % 64);
        self.record_error(error)
    }

    #[cold]
    fn unknown(&self, kind: &'static str, name: &str) -> Error {
        self.record_error(self.version.unknown(kind, name))
    }

    /// As [`Context::bytes`], for an evaluation. Its error is counted, unless the setters have counted it.
    #[inline]
    pub(crate) fn bytes_for_eval(&self) -> Result<&[u8]> {
        self.bytes().map_err(|error| {
            let is_counted = |(field, set): (usize, &bool)| {
                *set || self.rejected_fields >> (field % 64) & 1 == 1
            };
            if self.set.iter().enumerate().all(is_counted) {
                error
            } else {
                self.record_error(error)
            }
        })
    }

    /// For each timer, whether the game has set it.
    pub(crate) fn timer_overrides(&self) -> &[bool] {
        &self.overridden
    }

    /// Returns the hash of the trigger's signature, which generated code must match. Computed on first use.
    fn shape(&mut self) -> u32 {
        if self.shape == 0 {
            let image = self.version.image();
            self.shape = match self.on {
                On::Trigger(index) => {
                    let fields = image.fields(index).map(|field| {
                        let enum_name = match field.slot.ty {
                            Type::Enum(enum_name) => image.enum_name(enum_name).unwrap_or_default(),
                            _ => "",
                        };
                        (field.name, field.slot.ty, enum_name)
                    });
                    shape(self.on_name(), fields)
                }
                On::Timer(_) => shape(self.on_name(), []),
            };
        }
        self.shape
    }

    /// The trigger or timer that the context is for.
    #[must_use]
    pub fn on(&self) -> On {
        self.on
    }

    /// The version that the context was created for.
    #[must_use]
    pub fn version(&self) -> &Arc<Version> {
        &self.version
    }

    /// The bytes that a fragment reads; with the bundle's digest they replay the decision. Omitted inputs are 0
    /// in them, so set the seed and the time first.
    ///
    /// # Errors
    /// `Unset` names the first field that was not set.
    #[inline]
    pub fn bytes(&self) -> Result<&[u8]> {
        if self.unset == 0 { Ok(&self.bytes) } else { Err(self.unset_error()) }
    }

    #[cold]
    fn unset_error(&self) -> Error {
        let first = self.set.iter().position(|set| !set).unwrap_or(0);
        Error::Unset {
            name: self.field_name(first as u16),
            on: self.on_name().to_owned(),
            missing: self.unset,
        }
    }

    #[cold]
    fn on_name(&self) -> &str {
        let image = self.version.image();
        let name = match self.on {
            On::Trigger(index) => image.trigger(index).map(|trigger| trigger.name),
            On::Timer(index) => image.timer_name(index),
        };
        name.unwrap_or("?")
    }

    #[cold]
    fn field_name(&self, field: u16) -> String {
        let On::Trigger(trigger) = self.on else { return field.to_string() };
        let found = self.version.image().fields(trigger).nth(usize::from(field));
        found.map_or_else(|| field.to_string(), |field| field.name.to_owned())
    }
}

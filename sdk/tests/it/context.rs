//! A context repeatedly loads bytes from generated code.

use std::sync::Arc;

use cairn_ruleset::context;
use cairn_ruleset::layout::{MADE_FOR_AT, SET_AT};
use cairn_ruleset::schema_hash::shape;
use cairn_sdk::{Context, On, Result, Slot, Type, Version};

use crate::support::{Stream, build, generate, image_of};

const ON: On = On::Trigger(0);
const HOUR_MS: i64 = 3_600_000;

/// What a game says, with as many counters and timers as its code knows.
struct Said {
    fields: Vec<i64>,
    counters: Vec<i64>,
    timers: Vec<Option<bool>>,
    now_ms: i64,
    seed: u64,
    /// Code of the first release says nothing of itself, and only which timers are active.
    is_first: bool,
}

impl Said {
    /// One in some is out of range.
    fn random(fields: &[Slot], now_ms: i64, stream: &mut Stream) -> Said {
        let field = |slot: &Slot| match stream.below(100) {
            0 => slot.max.saturating_add(1),
            _ => stream.within(slot.min, slot.max),
        };
        let fields = fields.iter().map(field).collect();
        let is_first = stream.below(5) == 0;
        let [counters, timers] = [(); 2].map(|()| if is_first { 2 } else { stream.below(4) });
        let counters = (0..counters).map(|_| stream.below(2_000) as i64 - 50).collect();
        let timer = |_| (stream.below(6) == 0).then(|| is_first || stream.flip());
        let timers = (0..timers).map(timer).collect();
        let now_ms = if stream.below(40) == 0 { -1 } else { now_ms };
        Said { fields, counters, timers, now_ms, seed: stream.next(), is_first }
    }

    fn bytes(&self, shape: u32) -> Vec<u8> {
        let timers = self.timers.iter().map(|active| i64::from(*active == Some(true)));
        let slots: Vec<_> =
            self.fields.iter().chain(&self.counters).copied().chain(timers).collect();
        let mut bytes = Vec::new();
        context::write(&mut bytes, 0, self.now_ms, self.seed, 7, &slots);
        if self.is_first {
            return bytes;
        }
        let (counters, timers) = (self.counters.len() as u16, self.timers.len() as u16);
        let made_for = context::MadeFor { counters, timers, shape }.word();
        bytes[MADE_FOR_AT as usize..][..8].copy_from_slice(&made_for.to_le_bytes());
        for (timer, active) in self.timers.iter().enumerate() {
            bytes[SET_AT as usize] |= u8::from(active.is_some()) << timer;
        }
        bytes
    }

    /// The same through the setters of a new context.
    fn set(&self, version: &Arc<Version>) -> Result<Vec<u8>> {
        let (mut context, image) = (Context::new(version, ON)?, version.image());
        for (field, value) in (0..).zip(&self.fields) {
            context.set(field, *value)?;
        }
        for (counter, count) in (0..).zip(&self.counters).take(image.counter_count()) {
            context.rate(counter, *count)?;
        }
        for (timer, active) in (0..).zip(&self.timers).take(image.timer_count()) {
            active.map(|active| context.active(timer, active)).transpose()?;
        }
        Ok(context.seed(self.seed).player(7).now_ms(self.now_ms)?.bytes()?.to_vec())
    }
}

#[test]
fn whatever_a_context_held_before_it_takes_over_what_the_setters_would_make() {
    let program = generate::program(1, 2, 1);
    let version = Arc::new(Version::open(1, image_of(&build(&program))).unwrap());
    let image = version.image();
    let fields: Vec<Slot> = image.fields(0).map(|field| field.slot).collect();
    let named = image.fields(0).map(|field| match field.slot.ty {
        Type::Enum(of) => (field.name, field.slot.ty, image.enum_name(of).unwrap()),
        ty => (field.name, ty, ""),
    });
    let shape = shape(image.trigger(0).unwrap().name, named);
    let (mut stream, mut now_ms) = (Stream(3), 1_800_000_000_000);
    let mut context = Context::new(&version, ON).unwrap();
    let (mut refused, mut scheduled) = (0, 0);
    for _ in 0..12_000 {
        now_ms += stream.within(0, HOUR_MS / 4);
        let said = Said::random(&fields, now_ms, &mut stream);
        let loaded = context.load(&said.bytes(shape)).and_then(|context| context.bytes());
        let loaded = loaded.map(<[u8]>::to_vec).map_err(|error| error.to_string());
        assert_eq!(loaded, said.set(&version).map_err(|error| error.to_string()));
        let Ok(bytes) = loaded else {
            assert!(context.bytes().is_err(), "what was refused cannot be evaluated");
            refused += 1;
            continue;
        };
        let night = fields.len() + image.counter_count();
        let is_night = context::ContextView::new(&bytes, 0).unwrap().slot(night) == 1;
        scheduled += usize::from(is_night && said.timers.iter().all(Option::is_none));
    }
    assert!(refused > 100 && scheduled > 50, "{refused} refused, {scheduled} by their schedule");
}

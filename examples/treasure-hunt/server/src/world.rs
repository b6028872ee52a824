//! The game loop, which evaluates the rules on player actions and applies the outcomes.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use cairn_sdk::{
    Agent, Audience, Context, Emitted, On, Outcome, Pity, Reader, Value, Version, Window,
};
use serde_json::{Map, json};
use tokio::sync::mpsc::{Receiver, Sender};

use crate::fleet::Event;
use crate::protocol::{INPUTS_MAX, Input};

/// 60 frames per second.
const FRAME: Duration = Duration::from_micros(16_667);
/// A frame that takes longer than this counts as a hang.
const FRAME_MAX: Duration = Duration::from_secs(10);
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct Player {
    lines: Sender<String>,
    level: i64,
    coins: i64,
    /// Sliding windows of recent actions, by counter name.
    windows: BTreeMap<String, Window>,
    /// Pity counters by table and entry, including any that the live version does not know.
    misses: Vec<(String, String, u64)>,
    /// Number of actions so far. Together with the player id, it identifies an action.
    actions: u64,
}

#[derive(Debug)]
pub struct World {
    rules: Reader,
    version: Arc<Version>,
    /// The version at startup. Like a compiled game, the server knows only this version's fields.
    built_for: Arc<Version>,
    outcome: Outcome,
    players: BTreeMap<u64, Player>,
    events: Option<Sender<Event>>,
    /// Prefix of idempotency keys. It includes the start time, because player ids and action counts restart
    /// with the process, and the PID in a container is always the same.
    boot_id: String,
    dropped_events: u64,
    decisions: u64,
    longest_frame: Duration,
}

impl World {
    /// Creates an empty world for the named server. Fleet-wide broadcasts are sent to `events`.
    #[must_use]
    pub fn new(rules: Reader, server: &str, events: Option<Sender<Event>>) -> World {
        let version = rules.pin();
        let (outcome, players) = (Outcome::new(), BTreeMap::new());
        World {
            rules,
            built_for: Arc::clone(&version),
            version,
            outcome,
            players,
            events,
            boot_id: format!("{server}-{}", now_ms()),
            dropped_events: 0,
            decisions: 0,
            longest_frame: Duration::ZERO,
        }
    }

    /// Runs the game loop until `is_stopping`. Rule errors never stop it.
    pub fn run(mut self, mut inbox: Receiver<Input>, is_stopping: impl Fn() -> bool) {
        let mut reported = Instant::now();
        while !is_stopping() {
            let start = Instant::now();
            if self.rules.update() {
                self.version = self.rules.pin();
            }
            let now_ms = now_ms();
            // Bounds the work per frame; remaining inputs wait for the next frame.
            for _ in 0..INPUTS_MAX {
                let Ok(input) = inbox.try_recv() else { break };
                self.handle(input, now_ms);
            }
            self.longest_frame = self.longest_frame.max(start.elapsed());
            // A canary that cannot keep up is rolled back.
            self.rules.signal(start.elapsed() < FRAME_MAX, "a frame took longer than 10 s");
            if reported.elapsed() >= REPORT_INTERVAL {
                self.report();
                reported = Instant::now();
            }
            std::thread::sleep(FRAME.saturating_sub(start.elapsed()));
        }
        // Without this orderly exit, a deploy or a scale-in would look like a crash, and hold rollouts.
        self.rules.close();
    }

    fn handle(&mut self, input: Input, now_ms: i64) {
        match input {
            Input::Joined(id, lines) => {
                let player = Player {
                    lines,
                    level: 1 + i64::try_from(id % 100).unwrap_or_default(),
                    coins: 0,
                    windows: BTreeMap::new(),
                    misses: Vec::new(),
                    actions: 0,
                };
                self.players.insert(id, player);
            }
            Input::Action(id, action) => self.reply(id, &action, now_ms),
            Input::Left(id) => drop(self.players.remove(&id)),
            Input::Announcement(text) => {
                // A slow reader may miss announcements, but never a reply.
                for player in self.players.values() {
                    let _ = player.lines.try_send(format!("* {text}"));
                }
            }
        }
    }

    fn reply(&mut self, id: u64, action: &str, now_ms: i64) {
        // Removed from the map so that `act` can borrow both `self` and the player.
        let Some(mut player) = self.players.remove(&id) else { return };
        self.decisions += 1;
        let line = match self.act(id, &mut player, action, now_ms) {
            Ok(line) => format!("= {line}"),
            Err(error) => format!("= nothing: {error}"),
        };
        // A full queue means that the client has stopped reading, so the player is dropped.
        if player.lines.try_send(line).is_ok() {
            self.players.insert(id, player);
        }
    }

    /// Evaluates the rules on an action, and applies the outcomes to the player.
    fn act(
        &mut self,
        id: u64,
        player: &mut Player,
        action: &str,
        now_ms: i64,
    ) -> cairn_sdk::Result<String> {
        let version = Arc::clone(&self.version);
        if action == "help" {
            return Ok(String::from_utf8_lossy(version.file("config/help.txt")?)
                .trim()
                .replace('\n', " "));
        }
        let on = version.trigger(action)?;
        let action_id = id << 32 | player.actions;
        player.actions += 1;
        let mut context = Context::new(&version, on)?;
        context.player(id);
        fill_fields(&mut context, &self.built_for, action, player, action_id)?;
        for counter in version.image().counters() {
            let window = player.windows.get_mut(&counter.name);
            context.rate_named(&counter.name, window.map_or(0, |window| window.count(now_ms)))?;
        }
        self.rules.evaluator()?.eval(&context, &mut self.outcome)?;
        update_counters(player, &version, on, now_ms);

        let mut pity = Pity::new(&version);
        let stored = player.misses.iter().map(|(table, entry, count)| (&**table, &**entry, *count));
        let unknown: Vec<_> =
            pity.restore(&version, stored)?.into_iter().map(to_owned_counter).collect();
        let mut line = String::new();
        for emitted in self.outcome.emitted(&version) {
            let mut drops = Vec::new();
            if let Some(loot) = &emitted.loot {
                version.roll_request(loot, &mut pity, &mut drops)?;
            }
            for drop in drops {
                let name = item_name(&version, drop.item).unwrap_or(drop.item);
                let _ = write!(line, "{name} *{} ", drop.count);
            }
            for (name, value) in emitted.payload() {
                if let ("credit", "coins", Value::Int(coins)) = (emitted.name, name, value) {
                    player.coins += coins;
                    let _ = write!(line, "+{coins} coins ");
                }
            }
            // A rule only marks an outcome as a broadcast; the game must publish it.
            if let (Audience::Cluster, Some(events)) = (emitted.audience, &self.events) {
                self.dropped_events +=
                    u64::from(events.try_send(event(&emitted, &self.boot_id, action_id)).is_err());
            }
        }
        let missed = pity.iter(&version).filter(|(_, _, misses)| *misses > 0);
        let missed =
            missed.map(|(table, entry, misses)| to_owned_counter((table, entry, misses.into())));
        player.misses = missed.chain(unknown).collect();
        Ok(line.trim_end().to_owned())
    }

    fn report(&mut self) {
        let (version, generation) = (&self.version.version, self.version.generation);
        let agent = match self.rules.agent() {
            Agent::Running { .. } => "agent running",
            Agent::Gone { .. } => "agent DOWN",
            Agent::Unknown => "agent unknown",
        };
        println!(
            "{version} (generation {generation}), {agent}: {} players, {} decisions, {} events dropped, longest frame {:.1} ms",
            self.players.len(),
            self.decisions,
            self.dropped_events,
            self.longest_frame.as_secs_f64() * 1_000.0
        );
        (self.decisions, self.dropped_events, self.longest_frame) = (0, 0, Duration::ZERO);
    }
}

/// The name that players see, from the data table `items`.
fn item_name<'a>(version: &'a Version, item: &str) -> Option<&'a str> {
    version.data_table("items").ok()?.row(item)?.get("name")?.text()
}

fn now_ms() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(now.as_millis()).unwrap_or_default()
}

fn to_owned_counter((table, entry, misses): (&str, &str, u64)) -> (String, String, u64) {
    (table.to_owned(), entry.to_owned(), misses)
}

/// Sets the fields that the game was built for: the player's real level, and pseudorandom values in place of
/// the game state that this example does not simulate.
fn fill_fields(
    context: &mut Context,
    built_for: &Version,
    trigger: &str,
    player: &Player,
    seed: u64,
) -> cairn_sdk::Result<()> {
    let Some(trigger) = built_for.image().trigger_named(trigger) else { return Ok(()) };
    let mut state = seed;
    for field in built_for.image().fields(trigger.index) {
        let (min, max) = (field.slot.min, field.slot.max);
        // SplitMix, so that equal seeds give equal fields.
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (state ^ state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let span = max.abs_diff(min).saturating_add(1);
        let value = match field.name {
            "level" => player.level.clamp(min, max),
            _ => min.saturating_add_unsigned((mixed ^ mixed >> 27) % span),
        };
        context.set_named(field.name, value)?;
    }
    Ok(())
}

/// Adds an action to the player's counters. Runs after evaluation, so rules see only earlier actions.
fn update_counters(player: &mut Player, version: &Version, on: On, now_ms: i64) {
    for counter in version.image().counters() {
        if on == On::Trigger(counter.trigger) {
            let window = || Window::new(counter.window_ms);
            player.windows.entry(counter.name).or_insert_with(window).add(now_ms);
        }
    }
}

fn event(emitted: &Emitted<'_>, boot_id: &str, action_id: u64) -> Event {
    let payload = emitted.payload().map(|(name, value)| {
        let value = match value {
            Value::Bool(value) => json!(value),
            Value::Int(number) | Value::Duration(number) | Value::Instant(number) => json!(number),
            Value::Decimal(_) | Value::Enum(_) | Value::Symbol(_) => json!(value.to_string()),
        };
        (name.to_owned(), value)
    });
    Event {
        topic: emitted.name.to_owned(),
        payload: payload.collect::<Map<_, _>>().into(),
        // One rule may broadcast several outcomes.
        key: format!("{boot_id}-{action_id}-{}-{}", emitted.rule, emitted.place.2),
    }
}

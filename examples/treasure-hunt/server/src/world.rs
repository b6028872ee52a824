//! The world: players, what they do, and what the rules make of it.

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
use crate::talk::{HAPPENS_MAX, Happens};

/// Sixty a second.
const FRAME: Duration = Duration::from_micros(16_667);
/// A longer frame is a hang.
const FRAME_MAX: Duration = Duration::from_secs(10);
/// Between two lines about how it goes.
const REPORT: Duration = Duration::from_secs(10);

/// Everything that a game keeps of a player.
#[derive(Debug)]
struct Player {
    lines: Sender<String>,
    level: i64,
    coins: i64,
    /// How often he did something lately, by counter.
    windows: BTreeMap<String, Window>,
    /// What he has waited for, by table and entry; whatever version is live, this is kept whole.
    misses: Vec<(String, String, u64)>,
    /// What he did so far: with his id it seeds all chance.
    acts: u64,
}

/// The game.
#[derive(Debug)]
pub struct World {
    rules: Reader,
    version: Arc<Version>,
    /// The version at the start. Like a compiled game, this one knows only the fields that it had.
    built_for: Arc<Version>,
    outcome: Outcome,
    players: BTreeMap<u64, Player>,
    news: Option<Sender<Event>>,
    /// Begins the keys of its events. Players and their acts are counted anew at each start, and a process in a
    /// container has the same number every time.
    run: String,
    untold: u64,
    decisions: u64,
    longest: Duration,
}

impl World {
    /// An empty one, of the server with this name. `news` takes what the whole fleet shall hear.
    #[must_use]
    pub fn new(rules: Reader, server: &str, news: Option<Sender<Event>>) -> World {
        let version = rules.pin();
        let (outcome, players) = (Outcome::new(), BTreeMap::new());
        World {
            rules,
            built_for: Arc::clone(&version),
            version,
            outcome,
            players,
            news,
            run: format!("{server}-{}", now_ms()),
            untold: 0,
            decisions: 0,
            longest: Duration::ZERO,
        }
    }

    /// Frame after frame, for ever: whatever rules do, the game goes on.
    pub fn run(&mut self, mut heard: Receiver<Happens>) -> ! {
        let mut reported = Instant::now();
        loop {
            let began = Instant::now();
            match self.rules.tick() {
                Ok(true) => self.version = self.rules.pin(),
                Ok(false) => {}
                Err(error) => eprintln!("the rules stay as they are: {error}"),
            }
            let now_ms = now_ms();
            // What comes meanwhile is for the next frame.
            for _ in 0..HAPPENS_MAX {
                let Ok(happens) = heard.try_recv() else { break };
                self.take(happens, now_ms);
            }
            self.longest = self.longest.max(began.elapsed());
            // A canary that cannot keep up is rolled back.
            self.rules.signal(began.elapsed() < FRAME_MAX, "a frame took longer than 10 s");
            if reported.elapsed() >= REPORT {
                self.report();
                reported = Instant::now();
            }
            std::thread::sleep(FRAME.saturating_sub(began.elapsed()));
        }
    }

    fn take(&mut self, happens: Happens, now_ms: i64) {
        match happens {
            Happens::Joined(id, lines) => {
                let player = Player {
                    lines,
                    level: 1 + i64::try_from(id % 100).unwrap_or_default(),
                    coins: 0,
                    windows: BTreeMap::new(),
                    misses: Vec::new(),
                    acts: 0,
                };
                self.players.insert(id, player);
            }
            Happens::Does(id, what) => self.answer(id, &what, now_ms),
            Happens::Left(id) => drop(self.players.remove(&id)),
            Happens::News(news) => {
                // Who reads slowly misses news, never an answer.
                for player in self.players.values() {
                    let _ = player.lines.try_send(format!("* {news}"));
                }
            }
        }
    }

    fn answer(&mut self, id: u64, what: &str, now_ms: i64) {
        // Out of the map while the rules look at him.
        let Some(mut player) = self.players.remove(&id) else { return };
        self.decisions += 1;
        let line = match self.act(id, &mut player, what, now_ms) {
            Ok(line) => format!("= {line}"),
            Err(error) => format!("= nothing: {error}"),
        };
        // A full queue belongs to somebody who does not read: he is let go.
        if player.lines.try_send(line).is_ok() {
            self.players.insert(id, player);
        }
    }

    /// Evaluates the rules on what a player does, and changes him by what they answer.
    fn act(
        &mut self,
        id: u64,
        player: &mut Player,
        what: &str,
        now_ms: i64,
    ) -> cairn_sdk::Result<String> {
        let version = Arc::clone(&self.version);
        if what == "help" {
            return Ok(String::from_utf8_lossy(version.file("config/help.txt")?)
                .trim()
                .replace('\n', " "));
        }
        let on = version.trigger(what)?;
        let seed = id << 32 | player.acts;
        player.acts += 1;
        let mut context = Context::new(&version, on)?;
        context.seed(seed).player(id).now_ms(now_ms)?;
        surroundings(&mut context, &self.built_for, what, player, seed)?;
        for counter in version.image().counters() {
            if let Some(window) = player.windows.get_mut(&counter.name) {
                context.rate_named(&counter.name, window.count(now_ms))?;
            }
        }
        self.rules.evaluator()?.eval(&context, &mut self.outcome)?;
        count(player, &version, on, now_ms);

        let mut pity = Pity::new(&version);
        let kept = player.misses.iter().map(|(table, entry, count)| (&**table, &**entry, *count));
        let unknown: Vec<_> = pity.restore(&version, kept)?.into_iter().map(owned).collect();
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
            // The rule says that everybody should hear it; telling them is the game's part.
            if let (Audience::Cluster, Some(news)) = (emitted.audience, &self.news) {
                self.untold += u64::from(news.try_send(event(&emitted, &self.run, seed)).is_err());
            }
        }
        let missed = pity.iter(&version).filter(|(_, _, misses)| *misses > 0);
        let missed = missed.map(|(table, entry, misses)| owned((table, entry, misses.into())));
        player.misses = missed.chain(unknown).collect();
        Ok(line.trim_end().to_owned())
    }

    fn report(&mut self) {
        let (version, generation) = (&self.version.version, self.version.generation);
        let agent = match self.rules.agent() {
            Agent::Running { .. } => "its agent runs",
            Agent::Gone { .. } => "its agent is GONE",
            Agent::Unknown => "no agent is known",
        };
        println!(
            "{version} (generation {generation}), {agent}: {} players, {} decisions, {} events not told, longest frame {:.1} ms",
            self.players.len(),
            self.decisions,
            self.untold,
            self.longest.as_secs_f64() * 1_000.0
        );
        (self.decisions, self.untold, self.longest) = (0, 0, Duration::ZERO);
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

fn owned((table, entry, misses): (&str, &str, u64)) -> (String, String, u64) {
    (table.to_owned(), entry.to_owned(), misses)
}

/// Sets the fields that the game knows: the player's level as it is, the rest as a world would have it that is not written yet.
fn surroundings(
    context: &mut Context,
    built_for: &Version,
    trigger: &str,
    player: &Player,
    seed: u64,
) -> cairn_sdk::Result<()> {
    let Some(trigger) = built_for.image().trigger_named(trigger) else { return Ok(()) };
    let mut chance = seed;
    for field in built_for.image().fields(trigger.index) {
        let (min, max) = (field.slot.min, field.slot.max);
        // Splitmix: the same deed has the same surroundings.
        chance = chance.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (chance ^ chance >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let span = max.abs_diff(min).saturating_add(1);
        let value = match field.name {
            "level" => player.level.clamp(min, max),
            _ => min.saturating_add_unsigned((mixed ^ mixed >> 27) % span),
        };
        context.set_named(field.name, value)?;
    }
    Ok(())
}

/// Counts what happened, after the rules have seen what came before.
fn count(player: &mut Player, version: &Version, on: On, now_ms: i64) {
    for counter in version.image().counters() {
        if on == On::Trigger(counter.trigger) {
            let window = || Window::new(counter.window_ms);
            player.windows.entry(counter.name).or_insert_with(window).add(now_ms);
        }
    }
}

fn event(emitted: &Emitted<'_>, run: &str, seed: u64) -> Event {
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
        // One rule may tell several things.
        key: format!("{run}-{seed}-{}-{}", emitted.rule, emitted.place.2),
    }
}

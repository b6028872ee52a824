//! How many monsters come with the next wave?

use std::hash::{BuildHasher, RandomState};
use std::time::UNIX_EPOCH;

use cairn_sdk::{Context, Outcome, Reader, host_scope};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let games = std::env::var("CAIRN_GAMES")?;
    let mut rules = Reader::open_at(games.as_ref(), "my_game/dev", host_scope())?;
    let mut outcome = Outcome::new();

    // Once a frame:
    rules.update();
    let version = rules.pin();

    // When a wave starts:
    let mut wave = Context::for_trigger(&version, "wave_start")?;
    let now_ms = UNIX_EPOCH.elapsed()?.as_millis().try_into()?;
    // Any random number will do.
    let seed = RandomState::new().hash_one(now_ms);
    wave.set_named("players", 4)?.seed(seed).player(1).now_ms(now_ms)?;
    rules.evaluator()?.eval(&wave, &mut outcome)?;
    for answer in outcome.emitted(&version) {
        for (name, value) in answer.payload() {
            println!("{}: {name} = {value}", answer.name);
        }
    }
    rules.close();
    Ok(())
}

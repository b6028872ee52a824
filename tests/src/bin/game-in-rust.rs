//! How many monsters come with the next wave?

use cairn_sdk::{Context, Outcome, Reader};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let games = std::env::var("CAIRN_GAMES")?;
    let mut rules = Reader::open(games.as_ref(), "my_game/dev")?;
    let mut outcome = Outcome::new();

    // Once a frame:
    rules.update();
    let version = rules.pin();

    // When a wave starts:
    let mut wave = Context::for_trigger(&version, "wave_start")?;
    wave.set_named("players", 4)?.player(1);
    rules.evaluator()?.eval(&wave, &mut outcome)?;
    for answer in outcome.emitted(&version) {
        for (name, value) in answer.payload() {
            println!("{}: {name} = {value}", answer.name);
        }
    }
    rules.close();
    Ok(())
}

//! The Rust driver of `tests/it/languages/events.rs`.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use cairn_sdk::events::{Consumer, Event, Kind, Outcome, Publisher, Subscription};

const TIMEOUT: Duration = Duration::from_secs(60);

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().collect();
    match &arguments[..] {
        [_, _, name, count, options @ ..] => consume(name, count.parse()?, options),
        [_, mode] => publish(mode == "exit"),
        _ => bail!("unknown arguments {arguments:?}"),
    }
}

fn publish(exits: bool) -> Result<()> {
    let publisher = Publisher::open("")?;
    for line in std::io::stdin().lines() {
        publisher.publish(Event::new("drop", &line?))?;
    }
    if exits {
        // This runs no destructor.
        std::process::exit(0);
    }
    publisher.flush(TIMEOUT)?;
    while let Some(receipt) = publisher.poll() {
        let Outcome::Stored(id) = &receipt.outcome else { bail!("{receipt:?}") };
        println!("stored {id}");
    }
    Ok(())
}

fn consume(name: &str, mut count: usize, options: &[String]) -> Result<()> {
    let cursor = options.first().map_or("", String::as_str);
    let mut subscription = Subscription::new(name).topics(&["drop"]).cursor(cursor);
    if let Some(ms) = options.get(1) {
        subscription = subscription.max_age(Duration::from_millis(ms.parse()?));
    }
    let consumer = Consumer::open("", subscription)?;
    while count > 0 {
        let message =
            consumer.wait(TIMEOUT)?.with_context(|| format!("{:?}", consumer.health()))?;
        match message.kind {
            Kind::Subscribed { new_consumer } => println!("subscribed {new_consumer}"),
            Kind::Gap { missed } => println!("gap {}", missed.map_or(-1, i128::from)),
            Kind::Event(event) => {
                println!("event {} {} {}", event.id, message.cursor, event.payload);
                count -= 1;
            }
        }
        consumer.ack(message.sequence)?;
    }
    Ok(consumer.close(TIMEOUT)?)
}

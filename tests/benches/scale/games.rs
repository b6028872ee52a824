//! A game for every node: a thread that follows its agent through the SDK, and reads a parameter once a second.
//! As a service, it also answers requests.

use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use cairn_sdk::Reader;
use cairn_tests::fleet::{CHANNEL, Fleet};

const PERIOD: Duration = Duration::from_secs(1);
/// The requests that a service answers in a period. They take from 0 to 120 ms, which fills 15 buckets.
const REQUESTS: u32 = 20;
/// A parameter of the starter rule set.
const PARAM: &str = "monsters_per_player";

/// The running games. Each ends when its sender is dropped.
#[derive(Default)]
pub(crate) struct Games(Vec<(mpsc::Sender<()>, JoinHandle<Result<()>>)>);

impl Games {
    /// Starts a game on every running node, spread evenly over one period.
    pub(crate) fn start(fleet: &Fleet, are_services: bool) -> Games {
        let count = fleet.agents.len() as u32;
        let start = |node: usize| {
            let (state, offset) = (fleet.state(node).to_owned(), PERIOD * node as u32 / count);
            let (stop, stopped) = mpsc::channel();
            (stop, thread::spawn(move || run(&state, offset, are_services, &stopped)))
        };
        Games(fleet.running().map(start).collect())
    }

    /// Stops the games of the last `count` nodes.
    pub(crate) fn stop_last(&mut self, count: usize) {
        self.0.truncate(self.0.len().saturating_sub(count));
    }

    /// Returns the error of a game that has ended.
    pub(crate) fn check(&mut self) -> Result<()> {
        for (_, game) in self.0.extract_if(.., |(_, game)| game.is_finished()) {
            game.join().map_err(|_| anyhow!("a game panicked"))?.context("a game ended")?;
        }
        Ok(())
    }
}

fn run(
    state: &Path,
    offset: Duration,
    is_service: bool,
    stopped: &mpsc::Receiver<()>,
) -> Result<()> {
    thread::sleep(offset);
    let mut rules = Reader::open(state, CHANNEL)?;
    while stopped.recv_timeout(PERIOD) == Err(RecvTimeoutError::Timeout) {
        rules.tick()?;
        if is_service {
            let open = Vec::from_iter((0..REQUESTS).map(|_| rules.request()));
            for (mut request, number) in open.into_iter().zip(0..) {
                thread::sleep(Duration::from_micros(number * number * 50));
                request.set_client_left(false);
            }
        }
        rules.pin().param(PARAM).with_context(|| format!("no parameter {PARAM}"))?;
    }
    rules.close();
    Ok(())
}

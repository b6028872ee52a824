//! Draws a scenario from a seed: a [`World`], and one or two episodes. An episode is a command
//! and up to two disturbances, at random times before and during it.

use std::fmt::Write as _;
use std::ops::RangeInclusive;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::choice::Choose as _;
use super::world::World;
use crate::deployment::Deployment;

/// The seconds in which a fleet plays enough matches to be compared with.
const BASELINE_S: u32 = 45;
/// A second episode is added only to a scenario that is shorter than this, in seconds.
const SHORT_S: u32 = 70;

type Seconds = RangeInclusive<u32>;
const BRIEF: Seconds = 0..=4;
/// Longer than failure detection, and shorter than the start-up grace.
const MEDIUM: Seconds = 15..=25;
/// Long enough to become a finding.
const LONG: Seconds = 70..=80;
const OUTAGE: Seconds = 5..=60;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Target {
    AnyHost,
    /// One agent, or all of them.
    Agents,
    Controllers,
    Etcd,
    Site,
    /// One host that no controller can dial.
    Private,
}

/// Each disturbance: its weight, its action, its targets and its possible durations.
const DISTURBANCES: [(u32, &str, Target, &[Seconds]); 26] = [
    (4, "stop", Target::Agents, &[BRIEF, MEDIUM, LONG]),
    (4, "forget", Target::Agents, &[BRIEF]),
    (3, "reroute", Target::Agents, &[LONG]),
    (4, "kill", Target::Private, &[MEDIUM, LONG]),
    (6, "deploy", Target::Agents, &[BRIEF, BRIEF, MEDIUM, MEDIUM, LONG]),
    (4, "reboot", Target::AnyHost, &[BRIEF, MEDIUM]),
    (3, "scale_in", Target::Agents, &[BRIEF, MEDIUM]),
    (2, "busy", Target::Agents, &[MEDIUM, LONG]),
    (2, "edit", Target::Agents, &[MEDIUM, LONG]),
    (3, "hang_disk", Target::AnyHost, &[BRIEF, MEDIUM, LONG]),
    (2, "fill", Target::AnyHost, &[MEDIUM, LONG]),
    (3, "restore", Target::AnyHost, &[MEDIUM]),
    (2, "replace", Target::AnyHost, &[BRIEF]),
    (1, "move", Target::Controllers, &[MEDIUM, LONG]),
    (2, "upgrade", Target::AnyHost, &[BRIEF]),
    (3, "kill", Target::AnyHost, &[BRIEF, MEDIUM, LONG]),
    (3, "kill", Target::Controllers, &[MEDIUM, LONG, LONG]),
    (1, "pause", Target::AnyHost, &[BRIEF, MEDIUM]),
    (5, "isolate", Target::AnyHost, &[BRIEF, MEDIUM, MEDIUM, LONG]),
    (2, "isolate", Target::Agents, &[MEDIUM, LONG]),
    (1, "isolate", Target::Etcd, &[MEDIUM]),
    (10, "isolate", Target::Site, &[OUTAGE]),
    (3, "partition", Target::Site, &[OUTAGE]),
    (4, "mute", Target::AnyHost, &[MEDIUM, OUTAGE]),
    (5, "drain", Target::Agents, &[MEDIUM]),
    (1, "cut", Target::AnyHost, &[MEDIUM]),
];

/// Any [`ROUND`] successive seeds have these rare disturbances, each at its place. A short search could miss them.
const REQUIRED: [(u64, &str); 2] = [(7, "reroute"), (17, "forget")];
const ROUND: u64 = 20;

struct Draw {
    rng: StdRng,
    /// Chooses the commands that mistakes follow, without changing the rest of a seed's scenario.
    mistakes: StdRng,
    world: World,
    has_previous: bool,
    has_revoked: bool,
    /// The time in seconds, the end and the text of each step.
    steps: Vec<(u32, u32, String)>,
}

/// A disturbance that is not yet a step.
struct Disturbance {
    action: &'static str,
    hosts: Vec<u8>,
    /// Seconds after the command, or before it.
    offset: i32,
    duration: u32,
}

/// Returns the text of a scenario file. It can have upgrades if `has_previous` is set.
#[must_use]
pub(super) fn draw(seed: u64, has_previous: bool) -> String {
    let mut rng = StdRng::seed_from_u64(seed);
    let required = REQUIRED.iter().find(|(place, _)| seed % ROUND == *place);
    let Some((_, action)) = required else { return scenario(seed, has_previous, rng) };
    loop {
        let text = scenario(seed, has_previous, StdRng::seed_from_u64(rng.random()));
        if text.contains(&format!("do = \"{action}\"")) {
            return text;
        }
    }
}

fn scenario(seed: u64, has_previous: bool, mut rng: StdRng) -> String {
    let world = World::draw(seed, &mut rng);
    let start =
        if world.has_many_matches { rng.pick(&[2, BASELINE_S, BASELINE_S, BASELINE_S]) } else { 2 };
    let mistakes = StdRng::seed_from_u64(!seed);
    let mut draw =
        Draw { rng, mistakes, world, has_previous, has_revoked: false, steps: Vec::new() };
    if draw.world.has_nat_sites && draw.rng.chance(50) {
        draw.lose_seed(start);
    } else {
        draw.episode(start);
    }
    if draw.end() < SHORT_S {
        draw.episode(draw.end() + 5);
    }
    let mut text = format!(
        "about = \"Drawn from seed {seed}{}.\"\n{}\n[load]\nevents = 4\npublishers = 2\nfor = \"{}s\"\n",
        if draw.world.is_undisturbed { ", undisturbed" } else { "" },
        draw.world.text,
        draw.end()
    );
    draw.steps.sort_by_key(|(at, ..)| *at);
    for (at, _, step) in &draw.steps {
        let _ = write!(text, "\n[[step]]\nat = \"{at}s\"\n{step}");
    }
    text
}

impl Draw {
    /// Adds a command with its disturbances, none of which begins before `start`.
    fn episode(&mut self, start: u32) {
        let bake =
            self.rng.pick(if self.world.has_many_matches { &[20, 35] } else { &[8, 12, 12, 35] });
        let mut disturbances = Vec::new();
        for _ in 0..if self.world.is_undisturbed { 0 } else { self.rng.pick(&[0, 1, 1, 1, 2, 2]) } {
            let drawn = (0..20).find_map(|_| self.disturbance(bake, &disturbances));
            disturbances.extend(drawn);
        }
        let is_alone = disturbances.len() == 1;
        self.world.has_slow_site |= disturbances.iter().any(|one| one.action == "reroute");
        let lead = disturbances.iter().map(|one| -one.offset).max().unwrap_or(0).max(0);
        // Controllers that are down when the command is due leave only break-glass and kills.
        let is_headless = disturbances.iter().any(|one| {
            one.action == "kill"
                && one.offset < 0
                && one.hosts.len() == usize::from(self.world.layout.controllers())
                && one.hosts[0] == 0
        });
        let choice = if is_headless {
            self.rng.pick(&[0, 0, 0, 1])
        } else if self.world.has_many_matches {
            // Matches matter to releases.
            self.rng.random_range(8..18)
        } else {
            self.rng.random_range(0..22)
        };
        let rolls_back = matches!(choice, 0 | 2 | 3);
        if rolls_back {
            self.command(start, 4, "release", "");
        }
        let at = start + lead.unsigned_abs() + if rolls_back { 5 } else { 0 };
        let agent = self.rng.random_range(self.world.layout.controllers()..self.world.layout.hosts);
        match choice {
            0 => self.step(at, 5, format!("do = \"back\"\nhost = {agent}\nbreak_glass = true\n")),
            1 => {
                self.step(at, 5, format!("do = \"disable\"\nhost = {agent}\n"));
                self.command(at + 20, 5, "enable", "");
            }
            2 | 3 => self.command(at, 5, "back", ""),
            4 => self.command(at, 5, "release", ""),
            5 | 6 if !self.world.is_undisturbed && !self.has_revoked => self.key_change(at),
            7..=9 if !self.world.is_undisturbed => self.bad_release(at),
            10..=13 if !self.world.is_undisturbed => {
                let harm = self.harm(bake);
                self.staged_rollout(at, bake, &harm);
            }
            _ => self.staged_rollout(at, bake, ""),
        }
        for Disturbance { action, hosts, offset, duration } in disturbances {
            let mut text = format!("do = \"{action}\"\n");
            let selectors = self.world.selectors(&hosts);
            if action == "partition" {
                // One host of the site may keep its links to both sides.
                let bridge = self.rng.chance(50).then_some(hosts[0]);
                let mut others = self.world.sites.concat();
                others.retain(|host| !hosts.contains(host) || bridge == Some(*host));
                let _ = writeln!(text, "groups = [{selectors}, {}]", self.world.selectors(&others));
            } else if action != "move" {
                let _ = writeln!(text, "hosts = {selectors}");
            }
            text += if action == "mute" && self.rng.chance(50) { "loss = 20\n" } else { "" };
            text += if action == "reroute" { "delay = \"180ms\"\n" } else { "" };
            let is_private =
                |host: &u8| self.world.private.contains(host) && !self.world.layout.is_pod(*host);
            // A newcomer needs its seed, and a controller that hears of its stop.
            let has_newcomer = action == "kill" && is_alone && hosts.iter().all(is_private);
            text += if has_newcomer { "newcomer = true\n" } else { "" };
            text += if action == "cut" { "every = \"500ms\"\n" } else { "" };
            let text = format!("for = \"{duration}s\"\n{text}");
            self.step(at.saturating_add_signed(offset), duration, text);
        }
    }

    /// Adds an episode in which sites behind NAT lose their seed. With other controllers, a site restarts meanwhile.
    /// Otherwise the seed returns, one site finds it late, and a command runs at once.
    fn lose_seed(&mut self, start: u32) {
        let site = self.rng.pick(&self.world.sites[1..]);
        let site = self.world.selectors(&site);
        let down_s = self.rng.random_range(MEDIUM);
        let late_s = self.rng.random_range(5..=10);
        self.command(start, 4, "disable", "");
        let mut fault = |at, duration, action, hosts: &str| {
            let text = format!("for = \"{duration}s\"\ndo = \"{action}\"\nhosts = {hosts}\n");
            self.steps.push((at, at + duration, text));
        };
        let back = start + 5 + down_s;
        if self.world.layout.has_etcd() {
            fault(start + 5, down_s + 50, "reboot", "\"0\"");
            fault(back, 1, "stop", &site);
            self.step(back + 40, 5, "do = \"enable\"\nhost = 1\n".to_owned());
        } else {
            fault(start + 5, down_s, "reboot", "\"0\"");
            fault(back - 1, late_s, "isolate", &site);
            self.command(back + 1, 20, "enable", "");
        }
    }

    /// Returns `None` if the drawn disturbance does not fit the deployment or the `others`.
    fn disturbance(&mut self, bake: u32, others: &[Disturbance]) -> Option<Disturbance> {
        let layout = self.world.layout;
        let weighted = DISTURBANCES.iter().flat_map(|one| (0..one.0).map(move |_| one));
        let (_, action, target, durations) = *self.rng.pick(&Vec::from_iter(weighted));
        let agents = layout.controllers()..layout.hosts;
        let mut hosts = match target {
            _ if action == "upgrade" => Vec::from_iter(0..layout.hosts),
            // The first controller is usually the leader.
            Target::AnyHost if self.rng.chance(20) => vec![0],
            Target::AnyHost => vec![self.rng.random_range(0..layout.hosts)],
            Target::Agents if action == "drain" => vec![agents.start],
            Target::Agents if action == "isolate" || self.rng.chance(35) => Vec::from_iter(agents),
            Target::Agents if self.rng.chance(40) => vec![agents.start],
            Target::Agents => vec![self.rng.random_range(agents)],
            Target::Controllers => Vec::from_iter(0..layout.controllers()),
            Target::Site => self.rng.pick(&self.world.sites),
            Target::Private => Vec::from_iter(self.world.private.first().copied()),
            Target::Etcd => vec![layout.hosts],
        };
        let loses_disk =
            |action| matches!(action, "restore" | "replace" | "move" | "scale_in" | "drain");
        if loses_disk(action) {
            hosts.retain(|host| match layout.is_pod(*host) {
                true => action != "restore",
                false => !layout.publishers(2).contains(host),
            });
        }
        if matches!(action, "deploy" | "busy" | "edit") {
            hosts.retain(|host| layout.runs_games(*host));
        }
        let is_supported = match action {
            "busy" | "edit" => self.world.has_files,
            "stop" => layout.deployment != Deployment::Sidecars,
            "move" => layout.deployment == Deployment::Embedded,
            "upgrade" => self.has_previous && self.steps.is_empty() && others.is_empty(),
            _ => target != Target::Etcd || layout.has_etcd(),
        };
        // A host that is cut off may have the only copy of a decision or an event.
        let cuts_off = |action| {
            matches!(
                action,
                "isolate" | "partition" | "mute" | "kill" | "stop" | "forget" | "pause" | "move"
            )
        };
        let conflicts = |other: &Disturbance| {
            other.hosts.iter().any(|host| hosts.contains(host))
                || [(action, other.action), (other.action, action)].into_iter().any(|(one, two)| {
                    loses_disk(one) && one != "scale_in" && (cuts_off(two) || loses_disk(two))
                        || one == "move"
                })
        };
        if !is_supported || hosts.is_empty() || others.iter().any(conflicts) {
            return None;
        }
        let duration = self.rng.pick(durations);
        let duration = self.rng.random_range(duration).max(1);
        let mut offset = match self.rng.chance(55) {
            true => self.rng.random_range(0..=bake * 3 / 2).cast_signed(),
            false => -self.rng.random_range(1..=(duration + 30).min(55)).cast_signed(),
        };
        // The previous release has known faults, so it sees only the start of a command.
        if action == "upgrade" {
            offset = offset.min(2);
        }
        let upgrade = others.iter().find(|other| other.action == "upgrade");
        offset = upgrade.map_or(offset, |upgrade| offset.max(upgrade.offset + 1));
        Some(Disturbance { action, hosts, offset, duration })
    }

    fn staged_rollout(&mut self, at: u32, bake: u32, harm: &str) {
        let steps =
            self.rng.pick(&["label=canary,100%", "label=canary,100%", "1%,100%", "50%,100%"]);
        let mut options = format!("steps = \"{steps}\"\nbake = \"{bake}s\"\n{harm}");
        // It outlasts an outage. A harmful version that is only held need not wait so long.
        options += if harm.is_empty() { "deadline = \"90s\"\n" } else { "" };
        // Every new pod would download the version again.
        let has_pods = self.world.layout.deployment == Deployment::Sidecars;
        if !has_pods && self.rng.chance(if self.world.has_slow_site { 50 } else { 5 }) {
            let _ = writeln!(options, "size = \"{}MiB\"", self.rng.random_range(2..=4));
        }
        self.command(at, 2 * bake + 8, "release", &options);
    }

    /// A harmful version goes to every host, and stays for over a minute. A fix may be released meanwhile.
    fn bad_release(&mut self, at: u32) {
        let harm = self.harm(12);
        self.command(at, 5, "release", &harm);
        if self.rng.chance(30) {
            self.command(at + 20, 5, "release", "");
        }
        self.command(
            at + if self.world.has_files || self.world.has_many_matches { 110 } else { 80 },
            5,
            "back",
            "",
        );
    }

    fn key_change(&mut self, at: u32) {
        self.has_revoked = true;
        self.command(at, 5, "revoke", "");
        if self.rng.chance(50) {
            self.command(at + 5, 5, "add_keys", "");
        }
        let by = self.rng.pick(&["leftover", "revoked"]);
        self.command(at + 10, 5, "release", &format!("by = \"{by}\"\n"));
    }

    fn harm(&mut self, bake: u32) -> String {
        let harm = self.rng.pick(&["crash", "crash", "fail", "hang"]);
        let after = self.rng.pick(&[0, 0, bake * 2 / 5]);
        if self.world.has_many_matches && harm != "hang" && self.rng.chance(60) {
            return format!(
                "harm = \"{harm}\"\nafter = \"2s\"\nshare = {}\n",
                self.rng.pick(&[30, 50])
            );
        }
        format!("harm = \"{harm}\"\nafter = \"{after}s\"\n")
    }

    /// Adds a command at any controller. It is expected to take `duration`.
    fn command(&mut self, at: u32, duration: u32, action: &str, options: &str) {
        let host = self.rng.random_range(0..self.world.layout.controllers());
        let mut text = format!("do = \"{action}\"\nhost = {host}\n{options}");
        if matches!(action, "release" | "back") {
            text += if self.rng.chance(20) { "retry = true\n" } else { "" };
            text += if self.mistakes.chance(70) { "mistakes = true\n" } else { "" };
        }
        self.step(at, duration, text);
    }

    fn step(&mut self, at: u32, duration: u32, text: String) {
        self.steps.push((at, at + duration, text));
    }

    fn end(&self) -> u32 {
        self.steps.iter().map(|(_, end, _)| *end).max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::scenario::Scenario;

    #[test]
    fn twenty_runs_from_any_seed_reroute_and_forget() {
        for first in (0..120).chain([416_011_447]) {
            let all = String::from_iter((first..first + 20).map(|seed| draw(seed, false)));
            assert!(all.contains("\"reroute\"") && all.contains("\"forget\""), "{first}");
        }
    }

    #[test]
    fn every_seed_gives_one_valid_scenario_and_all_steps_occur() {
        let mut labels = BTreeSet::new();
        for seed in 0..2_000 {
            let text = draw(seed, seed % 2 == 0);
            assert_eq!(text, draw(seed, seed % 2 == 0));
            let scenario = Scenario::parse(String::new(), &text);
            let scenario = scenario.unwrap_or_else(|error| panic!("{error:#}\n{text}"));
            assert!(seed % 2 == 0 || !scenario.has_upgrade(), "{text}");
            labels.extend(scenario.steps.iter().map(|step| step.action.label()));
        }
        // All but lose and roam.
        assert_eq!(labels.len(), 30, "{labels:?}");
        let all = String::from_iter((0..500).map(|seed| draw(seed, false)));
        for key in [
            "[[site]]",
            "[past]",
            "dial_out",
            "clones",
            "nat = true",
            "newcomer",
            "hosts = 25",
            "size",
            "warm",
            "share",
            "mistakes",
            "\"fail\"",
        ] {
            assert!(all.contains(key), "{key}");
        }
    }
}

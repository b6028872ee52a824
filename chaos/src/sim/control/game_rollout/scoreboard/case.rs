//! The cases of the scoreboard: a program, an incident and a harm.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Program {
    /// A long-lived server that is restarted in place.
    Supervised,
    /// A long-lived server that stays down on a host, and takes its pod with it.
    Unsupervised,
    /// Each process starts when there are players, and plays one match.
    Match,
    /// As `Match`, but it keeps the version on which it started.
    PinnedMatch,
    /// Each process is declared as a match, and waits for its players.
    WarmMatch,
    /// A short process beside a server. Only the job is harmed.
    Job,
    /// A supervised server with a health probe instead of an SDK.
    Probed,
    /// A supervised web service with a request scope.
    Service,
    /// As `Service`, but each worker ends after some requests and is replaced, as with gunicorn's `--max-requests`.
    /// It lasts less than a bake time.
    Recycled,
}

/// The fleet and the first step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Place {
    /// Half of the hosts, by a label.
    Hosts,
    /// Two of ten hosts, by a label.
    TenHosts,
    /// Half of the pods, by a label.
    Sidecars,
    /// A percentage of `count` pods. The second step has five times as many.
    Share { percent: u16, count: usize },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Exit {
    Orderly,
    /// Status 0, without an orderly exit.
    Zero,
    Error,
    Signal,
}

/// An event that has nothing to do with the version. It happens once, in the first attempt, and unless it says
/// otherwise in the first step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Incident {
    None,
    /// Every process is stopped and started again.
    Deploy,
    /// As `Deploy`, before the rollout.
    EarlierDeploy,
    /// One server of every host is stopped for good, or one pod on each version.
    ScaleIn,
    /// One canary has no power for 25 s.
    PowerLoss,
    LostHost,
    /// As `LostHost`, with `--max-failing 1`.
    ToleratedLoss,
    /// The players leave before the rollout, and do not return.
    NoPlayers,
    /// One in a hundred requests fails, on any version.
    RareFailures,
    /// The only requests are declared long polls.
    LongPolls,
    /// All requests fail on one canary for 4 s.
    Burst,
    /// All requests fail on all hosts for 20 s, which is more than half a bake time.
    ShortOutage,
    /// Every canary pod is scaled in, after three fifths of the bake time.
    CanaryScaleIn,
    /// `--min-evaluations` holds the step for ten bake times.
    FewPlayers,
    /// As `Deploy`, `CanaryScaleIn` and `LostHost`, in the second step.
    LaterDeploy,
    LaterScaleIn,
    LaterLoss,
    /// The canaries are cut off from all other nodes for 20 s.
    ShortPartition,
    /// As `ShortPartition`, for 90 s. It can outlast the first attempt.
    LongPartition,
    /// The disk of one host of the last step fills up before the rollout, and stays full.
    FullDisk,
    /// As `FullDisk`, with `--max-failing 1`.
    ToleratedDisk,
    /// As `ToleratedDisk`, on one of the canaries.
    FullCanary,
    /// Every server is replaced once, one after another, within 12 s.
    RollingUpdate,
    /// The hosts without the label always get few requests, so their workers last many bake times.
    QuietBaseline,
    /// On any version, 3% of the requests fail, and 5% of the clients leave.
    UsualErrors,
    /// On any version, 3% fail. The hosts with the label get twelve times the others' traffic, or a twentieth.
    BusyCanary,
    QuietCanary,
    /// Only the hosts with the label also run a shop, which always fails 15%.
    FailingShop,
    /// Only the other hosts also run a shop, which always fails.
    BrokenShop,
    /// Every host also runs a shop, with a hundredth of its traffic.
    SmallShop,
    /// A fifth of the requests take 4 s, and one in a hundred 12 s.
    SlowEndpoints,
    /// As `ShortOutage`, for good.
    LongOutage,
    /// As `ShortOutage` and `LongOutage`, but requests hang until their clients leave.
    ShortHang,
    LongHang,
    /// As `ShortOutage`, until 15 s before the rollout: on all hosts, or only on those with the label.
    EarlierOutage,
    EarlierBurst,
    /// A host gets one request in three seconds.
    RareRequests,
    /// One canary has failed 30% of its requests since before the rollout.
    FailingHost,
    /// For 8 s after a host gets the version, requests take twenty times as long, and 5% fail.
    ColdCache,
    /// One canary always takes ten times as long.
    SlowRegion,
    /// As the harm `Waves`, on any version.
    UsualWaves,
    /// Nothing happens, and the pipeline has `--min-requests`.
    MinRequests,
}

/// The effect of the new version on a server soon after loading it, on a match in its second half, or on a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Harm {
    None,
    Signal,
    Error,
    ExitZero,
    /// Half of the servers, matches or jobs end by a signal.
    HalfSignal,
    /// A third of them exit with an error status.
    ThirdError,
    Hang,
    /// The process hangs and recovers, again and again.
    RepeatedHang,
    /// A match that starts on the version ends at once, by a signal.
    AtStart,
    /// A server ends by a signal after five sixths of the bake time.
    LateSignal,
    /// All of a service's requests fail.
    AllFail,
    ThirdFail,
    /// They hang for good, while health checks finish.
    HangSome,
    /// They hang until their clients leave.
    HangTimeout,
    /// They hang for good, and fill a pool of workers, so that no more begin.
    FullPool,
    /// One endpoint of five fails.
    FifthFail,
    /// All of the shop's requests fail.
    ShopFails,
    /// Every request takes fifty times as long.
    Slower,
    /// Every request takes 4 s, and its client leaves after 3 s.
    OutlastClient,
    /// All requests fail for one second in eight.
    Waves,
    /// All requests fail, but only in the last step.
    FailsLast,
    /// The service fails its readiness check, and gets no more traffic.
    Unready,
    /// Every host or pod that runs the version vanishes, and is replaced a minute later.
    KillsHost,
    /// As `KillsHost`, on every tenth. None of these has the label.
    KillsTenth,
}

/// One row of the scoreboard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Case {
    pub(super) program: Program,
    pub(super) place: Place,
    /// The ending of a finished match or job, and of a server that is stopped.
    pub(super) exit: Exit,
    pub(super) harm: Harm,
    pub(super) incident: Incident,
    /// Selects the requests of a service.
    pub(super) seed: u64,
}

/// Each case of a `Service` has a row for so many seeds, because its result depends on chance.
const SERVICE_SEEDS: u64 = 5;
const PROGRAMS: [Program; 6] = {
    use Program::*;
    [Supervised, Unsupervised, Match, WarmMatch, Job, Probed]
};
const INCIDENTS: [Incident; 7] = {
    use Incident::*;
    [Deploy, EarlierDeploy, ScaleIn, PowerLoss, LostHost, ToleratedLoss, NoPlayers]
};
const HARMS: [Harm; 7] = {
    use Harm::*;
    [Signal, Error, ExitZero, HalfSignal, ThirdError, Hang, RepeatedHang]
};

impl Program {
    pub(super) fn plays_matches(self) -> bool {
        matches!(self, Program::Match | Program::PinnedMatch | Program::WarmMatch)
    }

    pub(super) fn serves_requests(self) -> bool {
        matches!(self, Program::Service | Program::Recycled)
    }
}

impl Place {
    pub(super) fn has_pods(self) -> bool {
        matches!(self, Place::Sidecars | Place::Share { .. })
    }
}

impl Incident {
    /// Returns whether the pipeline has `--max-failing 1`.
    pub(super) fn is_tolerated(self) -> bool {
        matches!(self, Incident::ToleratedLoss | Incident::ToleratedDisk | Incident::FullCanary)
    }

    pub(super) fn precedes_rollout(self) -> bool {
        use Incident::*;
        matches!(
            self,
            EarlierDeploy
                | NoPlayers
                | FullDisk
                | ToleratedDisk
                | FullCanary
                | EarlierOutage
                | EarlierBurst
                | FailingHost
        )
    }

    /// Returns whether a host with or without the label also runs a shop.
    pub(super) fn has_shop(self, has_label: bool) -> bool {
        match self {
            Incident::FailingShop => has_label,
            Incident::BrokenShop => !has_label,
            _ => self == Incident::SmallShop,
        }
    }

    pub(super) fn is_in_second_step(self) -> bool {
        matches!(self, Incident::LaterDeploy | Incident::LaterScaleIn | Incident::LaterLoss)
    }
}

impl Case {
    /// Returns every row. Each of `PROGRAMS` meets each of `INCIDENTS` and of `HARMS`, and every other pair of these
    /// values occurs at least once. The remaining values have selected rows, because each row costs CI time.
    #[must_use]
    pub fn all() -> Vec<Case> {
        let places = [Place::Hosts, Place::Sidecars];
        let plain =
            places.map(|place| PROGRAMS.map(|program| Case::plain(program, place))).concat();
        let mut all = Vec::from_iter(plain.iter().flat_map(|case| case.with_each_fault()));
        let mut by_turns = plain.iter().cycle();
        for incident in INCIDENTS {
            let pairs = HARMS.into_iter().zip(&mut by_turns);
            all.extend(pairs.map(|(harm, case)| Case { incident, harm, ..*case }));
            // An incident can most easily hide a partial harm.
            for (program, harm) in
                [(Program::Unsupervised, Harm::HalfSignal), (Program::Match, Harm::ThirdError)]
            {
                all.push(Case { incident, harm, ..Case::plain(program, Place::Hosts) });
            }
        }
        for exit in [Exit::Orderly, Exit::Zero, Exit::Signal] {
            // A probe does not see how a server ends.
            let others = plain.iter().filter(|case| case.exit != exit);
            let others = others.filter(|case| case.program != Program::Probed).cycle();
            let faults = plain[0].with_each_fault().zip(others);
            all.extend(faults.map(|(Case { incident, harm, .. }, case)| Case {
                exit,
                incident,
                harm,
                ..*case
            }));
        }
        all.extend(Case::with_services());
        all.extend(Case::with_percentages());
        all.extend(Case::with_silent_canaries());
        all.extend(Case::with_full_disks());
        all.extend(Case::with_replaced_servers());
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Returns the cases of web services.
    fn with_services() -> Vec<Case> {
        use {Harm::*, Incident::*};
        let with_common_faults = |case: Case| {
            let incidents = [RareFailures, NoPlayers, LongPolls, Burst, ShortOutage];
            let harms = [AllFail, ThirdFail, HangSome, HangTimeout, FullPool];
            [
                incidents.map(|incident| Case { incident, ..case }),
                harms.map(|harm| Case { harm, ..case }),
            ]
            .concat()
        };
        let service = Case::plain(Program::Service, Place::Hosts);
        let mut cases = with_common_faults(service);
        cases.extend(with_common_faults(Case { place: Place::Sidecars, ..service }));
        let incidents = [
            UsualErrors,
            BusyCanary,
            QuietCanary,
            FailingShop,
            SlowEndpoints,
            LongOutage,
            ShortHang,
            LongHang,
            RareRequests,
            FailingHost,
            ColdCache,
            SlowRegion,
            UsualWaves,
            MinRequests,
        ];
        cases.extend(incidents.map(|incident| Case { incident, ..service }));
        cases.push(Case { incident: RollingUpdate, exit: Exit::Orderly, ..service });
        cases.extend(
            [FifthFail, Slower, OutlastClient, Waves, FailsLast]
                .map(|harm| Case { harm, ..service }),
        );
        let pairs = [
            (ShopFails, SmallShop),
            (FifthFail, BrokenShop),
            (FifthFail, EarlierOutage),
            (FifthFail, EarlierBurst),
            (FifthFail, FailingHost),
            (Slower, SlowRegion),
            (Unready, MinRequests),
        ];
        cases.extend(pairs.map(|(harm, incident)| Case { harm, incident, ..service }));
        let seeded = |case| (0..SERVICE_SEEDS).map(move |seed| Case { seed, ..case });
        cases.into_iter().flat_map(seeded).collect()
    }

    /// Returns whether the pipeline has `--max-slowdown 3x`. Only the first seed of a healthy service goes without, so
    /// that the others show the limit's false alarms.
    pub(super) fn limits_slowdown(self) -> bool {
        self.harm == Harm::Slower || self.harm == Harm::None && self.seed > 0
    }

    /// Returns the step in which neither health nor harm can show, if there is one.
    pub(super) fn undecidable_step(self) -> Option<u8> {
        match (self.harm, self.incident) {
            (Harm::Unready, _) | (_, Incident::LongOutage | Incident::LongHang) => Some(1),
            (Harm::FailsLast, _) => Some(2),
            _ => None,
        }
    }

    /// Returns the cases in which the leader replaces canaries.
    fn with_percentages() -> Vec<Case> {
        use {Harm::*, Incident::*, Program::*};
        let mut all = Vec::new();
        for program in [Supervised, Unsupervised, Match, PinnedMatch, WarmMatch] {
            let own_harm = if program.plays_matches() { AtStart } else { LateSignal };
            for percent in [1, 10] {
                let case = Case::plain(program, Place::Share { percent, count: 8 });
                let harms = [Harm::None, Signal, ThirdError, Hang, own_harm];
                all.extend(harms.map(|harm| Case { harm, ..case }));
                let incidents = [CanaryScaleIn, LaterDeploy, LaterScaleIn, LaterLoss];
                all.extend(incidents.map(|incident| Case { incident, ..case }));
                all.push(Case { incident: CanaryScaleIn, harm: own_harm, ..case });
            }
            if program.plays_matches() {
                let case = Case::plain(program, Place::Share { percent: 10, count: 40 });
                all.extend([Case { incident: FewPlayers, ..case }, Case { harm: Signal, ..case }]);
            }
        }
        all
    }

    /// Returns both sides of the rules for lost hosts: silence that the network causes, and that the version does.
    fn with_silent_canaries() -> Vec<Case> {
        use {Harm::*, Incident::*, Program::*};
        let mut all = Vec::new();
        for place in [Place::Hosts, Place::Sidecars] {
            let [server, matches] = [Supervised, Match].map(|program| Case::plain(program, place));
            for incident in [ShortPartition, LongPartition] {
                all.extend([server, matches].map(|case| Case { incident, ..case }));
                // The crashes begin while the canaries are cut off.
                all.push(Case { incident, harm: LateSignal, ..server });
            }
            all.extend([server, matches].map(|case| Case { harm: KillsHost, ..case }));
            // These incidents can excuse a loss.
            let excuses = [ToleratedLoss, ShortPartition];
            all.extend(excuses.map(|incident| Case { incident, harm: KillsHost, ..server }));
        }
        for place in [Place::TenHosts, Place::Share { percent: 10, count: 10 }] {
            let server = Case::plain(Supervised, place);
            all.extend([KillsHost, KillsTenth].map(|harm| Case { harm, ..server }));
        }
        all
    }

    /// Returns the cases in which a host cannot store the version. A tolerance for it must not let harm through.
    fn with_full_disks() -> Vec<Case> {
        use {Harm::*, Incident::*};
        let server = Case::plain(Program::Supervised, Place::Hosts);
        let mut all = Vec::from(
            [FullDisk, ToleratedDisk, FullCanary].map(|incident| Case { incident, ..server }),
        );
        all.extend([Signal, KillsHost].map(|harm| Case { incident: FullCanary, harm, ..server }));
        all.push(Case { incident: FullCanary, ..Case::plain(Program::Match, Place::Hosts) });
        all
    }

    /// Returns the cases in which servers end cleanly. Bake time must add up across recycled workers, and must not
    /// across a rolling update.
    fn with_replaced_servers() -> Vec<Case> {
        use {Harm::*, Incident::*};
        let mut all = Vec::new();
        for place in [Place::Hosts, Place::Sidecars] {
            let server = Case::plain(Program::Supervised, place);
            all.push(Case { harm: LateSignal, ..server });
            for exit in [Exit::Orderly, Exit::Zero, Exit::Signal] {
                let updated = Case { exit, incident: RollingUpdate, ..server };
                all.extend([updated, Case { harm: LateSignal, ..updated }]);
            }
            for exit in [Exit::Orderly, Exit::Zero] {
                let workers = Case { exit, ..Case::plain(Program::Recycled, place) };
                all.extend([workers, Case { incident: QuietBaseline, ..workers }]);
            }
        }
        let workers = Case::plain(Program::Recycled, Place::Hosts);
        for incident in [Incident::None, QuietBaseline] {
            all.extend([Signal, ExitZero, ThirdFail].map(|harm| Case {
                incident,
                harm,
                ..workers
            }));
        }
        all
    }

    /// Returns a program with its most common ending, and without a fault.
    fn plain(program: Program, place: Place) -> Case {
        let exit = match program {
            Program::Match | Program::PinnedMatch | Program::WarmMatch => Exit::Orderly,
            Program::Job | Program::Recycled => Exit::Zero,
            Program::Supervised | Program::Unsupervised | Program::Probed | Program::Service => {
                Exit::Signal
            }
        };
        Case { program, place, exit, incident: Incident::None, harm: Harm::None, seed: 0 }
    }

    fn with_each_fault(self) -> impl Iterator<Item = Case> {
        let incidents = INCIDENTS.map(|incident| Case { incident, ..self });
        [self].into_iter().chain(incidents).chain(HARMS.map(|harm| Case { harm, ..self }))
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Case { program, place, exit, harm, incident, seed } = self;
        let place = match place {
            Place::Share { percent, count } => format!("{percent}% of {count}"),
            _ => format!("{place:?}"),
        };
        let [program, exit, harm, incident] = [program as &dyn fmt::Debug, exit, harm, incident]
            .map(|value| format!("{value:?}").replace("None", "-"));
        let program = if *seed == 0 { program } else { format!("{program}/{seed}") };
        write!(f, "{program:14}{place:10}{exit:9}{harm:14}{incident:15}")
    }
}

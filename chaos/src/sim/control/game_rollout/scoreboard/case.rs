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
}

/// The fleet and the first step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Place {
    /// Half of the hosts, by a label.
    Hosts,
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
}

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
}

impl Incident {
    pub(super) fn is_in_second_step(self) -> bool {
        matches!(self, Incident::LaterDeploy | Incident::LaterScaleIn | Incident::LaterLoss)
    }
}

impl Case {
    /// Returns every program with each incident and with each harm, and every other pair of values at least once.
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
        for case in places.map(|place| Case::plain(Program::Service, place)) {
            use {Harm::*, Incident::*};
            let incidents = [RareFailures, NoPlayers, LongPolls, Burst, ShortOutage];
            all.extend(incidents.map(|incident| Case { incident, ..case }));
            all.extend(
                [AllFail, ThirdFail, HangSome, HangTimeout, FullPool]
                    .map(|harm| Case { harm, ..case }),
            );
        }
        all.extend(Case::with_percentages());
        all.sort_unstable();
        all.dedup();
        all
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

    /// Returns a program with its most common ending, and without a fault.
    fn plain(program: Program, place: Place) -> Case {
        let exit = match program {
            Program::Match | Program::PinnedMatch | Program::WarmMatch => Exit::Orderly,
            Program::Job => Exit::Zero,
            Program::Supervised | Program::Unsupervised | Program::Probed | Program::Service => {
                Exit::Signal
            }
        };
        Case { program, place, exit, incident: Incident::None, harm: Harm::None }
    }

    fn with_each_fault(self) -> impl Iterator<Item = Case> {
        let incidents = INCIDENTS.map(|incident| Case { incident, ..self });
        [self].into_iter().chain(incidents).chain(HARMS.map(|harm| Case { harm, ..self }))
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Case { program, place, exit, harm, incident } = self;
        let place = match place {
            Place::Share { percent, count } => format!("{percent}% of {count}"),
            _ => format!("{place:?}"),
        };
        let [program, exit, harm, incident] = [program as &dyn fmt::Debug, exit, harm, incident]
            .map(|value| format!("{value:?}").replace("None", "-"));
        write!(f, "{program:14}{place:10}{exit:9}{harm:14}{incident:15}")
    }
}

//! The fleet's findings: the one list that `status`, `doctor`, the console, metrics and webhooks show.

use serde::{Deserialize, Serialize};

/// The effect of a finding on `cairn status --check`, most severe first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Fails the check.
    Problem,
    /// Fails the check only with `--strict`, because a scale-in looks the same.
    GameWarning,
    /// Never fails the check. Also stands for a value from a newer agent.
    #[serde(other)]
    Warning,
}

impl Severity {
    pub const ALL: [Severity; 3] = [Severity::Problem, Severity::GameWarning, Severity::Warning];

    /// Returns the name used in JSON, metrics and settings.
    pub fn name(self) -> &'static str {
        match self {
            Severity::Problem => "problem",
            Severity::GameWarning => "game_warning",
            Severity::Warning => "warning",
        }
    }
}

macro_rules! codes {
    ($($severity:ident { $($variant:ident = $name:literal,)* })*) => {
        /// The kind of a finding. `docs/troubleshooting.md` has an entry for each.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Code { $($($variant,)*)* }

        impl Code {
            pub const ALL: &[Code] = &[$($(Code::$variant,)*)*];

            /// Returns the stable name used in JSON, metrics and notifications.
            pub fn name(self) -> &'static str {
                match self { $($(Code::$variant => $name,)*)* }
            }

            /// Returns the severity of its findings, unless they are [confirmed](Finding::confirmed_if).
            pub fn severity(self) -> Severity {
                match self { $($(Code::$variant)|* => Severity::$severity,)* }
            }
        }
    };
}

codes! {
    Problem {
        CoordinatorUnreachable = "coordinator_unreachable",
        CoordinatorReadOnly = "coordinator_read_only",
        RolloutStalled = "rollout_stalled",
        NoControllerKey = "no_controller_key",
        RevokedRecord = "revoked_record",
        RevocationLost = "revocation_lost",
        GenerationAhead = "generation_ahead",
        CertificateExpiring = "certificate_expiring",
        ContentMissing = "content_missing",
        ForeignFleet = "foreign_fleet",
        TwoCoordinators = "two_coordinators",
        NotDurable = "not_durable",
        RecordSkipped = "record_skipped",
        ForeignPeer = "foreign_peer",
        OtherRoot = "other_root",
        SeedUnreachable = "seed_unreachable",
        NoHosts = "no_hosts",
        MemberDown = "member_down",
        MemberLagging = "member_lagging",
        MemberTooOld = "member_too_old",
        VersionRejected = "version_rejected",
        DiskFull = "disk_full",
        EventLog = "event_log",
        DeadLetters = "dead_letters",
        CursorsHeld = "cursors_held",
        CrashLoop = "crash_loop",
        ProbeFailing = "probe_failing",
        Drift = "drift",
        CrashRate = "crash_rate",
        GameHung = "game_hung",
        GameSignal = "game_signal",
        GameStuck = "game_stuck",
        GameCannotLoad = "game_cannot_load",
        ClockOffset = "clock_offset",
    }
    GameWarning {
        GameGone = "game_gone",
        AgentStopped = "agent_stopped",
    }
    Warning {
        CanaryFailing = "canary_failing",
        Diverged = "diverged",
        Overloaded = "overloaded",
        CertificateRenewal = "certificate_renewal",
        NoLeader = "no_leader",
        AwaitsMembers = "awaits_members",
        ReloadPending = "reload_pending",
        GamesPinned = "games_pinned",
        SdkTooOld = "sdk_too_old",
        GameInterprets = "game_interprets",
        ChannelNotServed = "channel_not_served",
        InputOmitted = "input_omitted",
        OverrideMissed = "override_missed",
        ReportUnreadable = "report_unreadable",
        NeverReleased = "never_released",
        ObjectRefused = "object_refused",
        HelmRollback = "helm_rollback",
        VersionHidden = "version_hidden",
        BridgeBroken = "bridge_broken",
        ApprovalRule = "approval_rule",
        KeyRetention = "key_retention",
        KillLimit = "kill_limit",
        ConsumerWaiting = "consumer_waiting",
        WebhookFailing = "webhook_failing",
        WebhookMissing = "webhook_missing",
        SecretsDiffer = "secrets_differ",
        SettingsDiffer = "settings_differ",
        ControllerLockedOut = "controller_locked_out",
    }
}

impl Code {
    /// Returns every severity that its findings can have.
    pub fn severities(self) -> impl Iterator<Item = Severity> {
        let confirmed = (self.severity() == Severity::GameWarning).then_some(Severity::Problem);
        confirmed.into_iter().chain([self.severity()])
    }
}

/// Something that needs attention.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// The name of a [`Code`], or one that only a newer agent knows.
    pub code: String,
    pub severity: Severity,
    /// The affected node's name; absent if the finding concerns the whole fleet.
    pub node: Option<String>,
    pub channel: Option<String>,
    /// The time at which the reporting agent first saw it, in Unix milliseconds; 0 if it is unknown.
    pub since_ms: u64,
    /// One sentence, which may end with `next_step`.
    pub message: String,
    pub next_step: String,
    /// The webhook whose deliveries fail. Only the reporting agent knows it.
    #[serde(skip)]
    pub webhook: Option<String>,
}

impl Finding {
    pub fn new(code: Code, message: impl Into<String>, next_step: impl Into<String>) -> Finding {
        Finding {
            code: code.name().to_owned(),
            severity: code.severity(),
            node: None,
            channel: None,
            since_ms: 0,
            message: message.into(),
            next_step: next_step.into(),
            webhook: None,
        }
    }

    /// Returns a finding whose message ends with its next step.
    pub fn with_fix(code: Code, cause: &str, fix: &str) -> Finding {
        Finding::new(code, format!("{cause}; {fix}"), fix)
    }

    #[must_use]
    pub fn on_node(self, name: &str) -> Finding {
        Finding { node: Some(name.to_owned()), ..self }
    }

    #[must_use]
    pub fn on_channel(self, channel: &str) -> Finding {
        Finding { channel: Some(channel.to_owned()), ..self }
    }

    /// Makes a game warning a problem if the facts show that players are affected.
    #[must_use]
    pub fn confirmed_if(self, is_confirmed: bool) -> Finding {
        debug_assert_eq!(self.severity, Severity::GameWarning, "{}", self.code);
        if is_confirmed { Finding { severity: Severity::Problem, ..self } } else { self }
    }

    /// Returns the code, unless it is unknown to this release.
    pub fn known_code(&self) -> Option<Code> {
        Code::ALL.iter().copied().find(|code| code.name() == self.code)
    }

    /// Returns the message without the next step.
    pub fn cause(&self) -> &str {
        let cause = self.message.strip_suffix(&self.next_step);
        cause.and_then(|cause| cause.strip_suffix("; ")).unwrap_or(&self.message)
    }
}

/// The body of `POST /v1/refusals`: an object of a bridge whose version does not go live.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    pub channel: String,
    /// `<namespace>/<name>`. The name `*` stands for the bridge itself, whose faults affect every object.
    pub object: String,
    /// `None` ends the refusal.
    pub reason: Option<String>,
}

impl Refusal {
    /// Returns a bridge's report about itself. `fault` has the form `cause; fix`.
    pub fn of_bridge(namespace: &str, fault: Option<String>) -> Refusal {
        Refusal { channel: "*".to_owned(), object: format!("{namespace}/*"), reason: fault }
    }

    /// Returns the namespace, if this is a bridge's report about itself.
    pub fn bridge_namespace(&self) -> Option<&str> {
        self.object.strip_suffix("/*")
    }
}

/// Groups findings that have the same code and channel, and so probably the same cause. The order is kept.
pub fn by_cause(findings: &[Finding]) -> Vec<Vec<&Finding>> {
    let mut groups: Vec<Vec<&Finding>> = Vec::new();
    for finding in findings {
        let is_alike =
            |other: &Finding| (&other.code, &other.channel) == (&finding.code, &finding.channel);
        match groups.iter_mut().find(|group| is_alike(group[0])) {
            Some(group) => group.push(finding),
            None => groups.push(vec![finding]),
        }
    }
    groups
}

/// Returns a finding of each code, for the tests of views.
#[doc(hidden)]
pub fn examples() -> Vec<Finding> {
    let example = |code: &Code| {
        let (cause, fix) = (format!("cause of {}", code.name()), format!("fix {}", code.name()));
        Finding::new(*code, cause, fix).on_node("game-1")
    };
    Code::ALL.iter().map(example).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::blocker::BlockerKind;

    #[test]
    fn troubleshooting_has_one_entry_for_each_code() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/troubleshooting.md");
        let page = std::fs::read_to_string(path).unwrap();
        for severity in Severity::ALL {
            let (_, section) = page.split_once(&format!("Severity `{}`", severity.name())).unwrap();
            let rows = section.lines().skip_while(|line| !line.starts_with("|---")).skip(1);
            let rows = rows.take_while(|line| line.starts_with('|'));
            let listed: Vec<&str> = rows.filter_map(|row| row.split('`').nth(1)).collect();
            let codes = Code::ALL.iter().filter(|code| code.severity() == severity);
            assert_eq!(listed, codes.map(|code| code.name()).collect::<Vec<_>>());
        }
    }

    #[test]
    fn a_blocker_has_the_code_of_its_kind() {
        for (kind, name) in BlockerKind::ALL {
            assert_eq!(kind.code().map(Code::name), Some(name));
        }
    }

    #[test]
    fn a_finding_of_a_newer_agent_is_kept() {
        let json =
            r#"{"code":"new","severity":"note","since_ms":1,"message":"a; b","next_step":"b"}"#;
        let finding: Finding = serde_json::from_str(json).unwrap();
        assert_eq!((finding.known_code(), finding.severity), (None, Severity::Warning));
        assert_eq!(finding.cause(), "a");
    }
}

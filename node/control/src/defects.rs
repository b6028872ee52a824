//! Seeded defects: fixed bugs that the simulation reintroduces to prove that its checkers detect them.

/// Never set outside tests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Defects {
    /// A node reports only its first channels, without marking the report as truncated.
    pub truncate_reports: bool,
    /// A step bakes from its start, whether or not a canary serves.
    pub bake_without_canary: bool,
    /// A step passes without the traffic that its plan requires.
    pub pass_without_traffic: bool,
    /// A canary's failure is dropped when the canary stops reporting it.
    pub forget_failures: bool,
    /// Canaries are not replaced, and steps have no deadline.
    pub wait_forever: bool,
    /// A step passes without its canaries' confirmation, and silent games do not hold it.
    pub silence_passes: bool,
    /// Games that end without an orderly exit are not counted.
    pub crashes_ignored: bool,
    /// Canaries are compared with a baseline that has no incidents.
    pub baseline_ignored: bool,
    /// A new leader does not load the stored evidence.
    pub evidence_forgotten: bool,
    /// An incident does not restart the bake time.
    pub bake_not_restarted: bool,
    /// A revoked record is treated as valid, so changes try to extend its chain.
    pub extend_revoked_chain: bool,
    /// A controller that starts does not wait for the members that its fleet had.
    pub members_forgotten: bool,
    /// Decisions after a restore reuse the generations of the lost history.
    pub reuse_generations: bool,
}

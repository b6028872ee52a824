//! Seeded defects: fixed bugs that the simulation reintroduces to prove that its checkers detect them.

use cairn_gossip::Defect;

/// Never set outside tests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Defects {
    /// A node reports only its first channels, without marking the report as truncated.
    pub truncate_reports: Defect,
    /// A step bakes from its start, whether or not a canary serves.
    pub bake_without_canary: Defect,
    /// A step passes without the traffic that its plan requires.
    pub pass_without_traffic: Defect,
    /// A canary's failure is dropped when the canary stops reporting it.
    pub forget_failures: Defect,
    /// Canaries are not replaced, and steps have no deadline.
    pub wait_forever: Defect,
    /// A step passes without its canaries' confirmation, and hung games do not block it.
    pub silence_passes: Defect,
    /// Games that end without an orderly exit are not counted.
    pub crashes_ignored: Defect,
    /// Canaries are compared with a baseline that has no incidents.
    pub baseline_ignored: Defect,
    /// A new leader does not load the stored evidence.
    pub evidence_forgotten: Defect,
    /// An incident does not restart the bake time.
    pub bake_not_restarted: Defect,
    /// A pending or pinned canary counts as if it ran the version.
    pub deferred_is_evidence: Defect,
    /// A revoked record is treated as valid, so changes try to extend its chain.
    pub extend_revoked_chain: Defect,
    /// A starting controller does not wait for the fleet's former members.
    pub members_forgotten: Defect,
    /// Decisions after a restore reuse the generations of the lost history.
    pub reuse_generations: Defect,
    /// A leader that cannot write keeps leading.
    pub lead_without_disk: Defect,
}

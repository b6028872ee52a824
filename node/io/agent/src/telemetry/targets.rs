//! The log targets of earlier releases, which filters may still name.

/// Log targets of 0.1.0, which was one crate, and the targets that replaced them.
const MOVED_TARGETS: [(&str, &str); 16] = [
    ("cairn::agent", "cairn_agent::agent"),
    ("cairn::api", "cairn_api"),
    ("cairn::cli::agent", "cairn::serving::agent"),
    ("cairn::cli::bridge", "cairn_kubernetes::bridge"),
    ("cairn::console", "cairn_console"),
    ("cairn::controller", "cairn_agent::controller"),
    ("cairn::coordinator", "cairn_coordinator"),
    ("cairn::identity", "cairn_trust::identity"),
    ("cairn::link", "cairn_agent::link"),
    ("cairn::live", "cairn_runtime::live"),
    ("cairn::secure", "cairn_trust::tls"),
    ("cairn::service", "cairn::serving::service"),
    ("cairn::stage", "cairn_runtime::stage"),
    ("cairn::store", "cairn_store"),
    ("cairn::telemetry", "cairn_agent::telemetry"),
    ("cairn::trust", "cairn_trust::directory"),
];

const AGENT: &str = "cairn_agent::agent::";
/// The modules below [`AGENT`] in 0.7.0 that log, and their current paths.
const MOVED_MODULES: [(&str, &str); 27] = [
    ("activation", "read::activation"),
    ("advertised", "distribution::advertised"),
    ("archive", "control::archive"),
    ("bundle_intake", "handle::publish"),
    ("consumers", "events::consumers"),
    ("coordination", "control::coordination"),
    ("directive_intake", "handle::propose"),
    ("disk", "state::disk"),
    ("drain", "events::drain"),
    ("effects", "interface::effects"),
    ("files", "read::files"),
    ("fleet_file", "state::fleet_file"),
    ("floor_file", "state::floor_file"),
    ("games", "read::games"),
    ("intake", "distribution::incoming_bundle"),
    ("keys", "control::keys"),
    ("kill_switch", "read::kill_switch"),
    ("peers", "distribution::peers"),
    ("probes", "read::probes"),
    ("recovery", "state::recovery"),
    ("reports", "read::reports"),
    ("restore", "state::restore"),
    ("retention", "events::retention"),
    ("surveys", "control::surveys"),
    ("versions", "control::versions"),
    ("watcher", "control::watcher"),
    ("webhooks", "control::webhooks"),
];

/// Rewrites the directives of a filter that name a moved target, so that existing settings keep working.
pub(super) fn with_current_targets(filter: &str) -> String {
    let current = |directive: &str| {
        let directive = replace_prefix(directive, &MOVED_TARGETS);
        match directive.strip_prefix(AGENT) {
            Some(module) => format!("{AGENT}{}", replace_prefix(module, &MOVED_MODULES)),
            None => directive,
        }
    };
    filter.split(',').map(current).collect::<Vec<_>>().join(",")
}

fn replace_prefix(text: &str, moves: &[(&str, &str)]) -> String {
    let moved =
        moves.iter().find_map(|(old, new)| Some(format!("{new}{}", text.strip_prefix(old)?)));
    moved.unwrap_or_else(|| text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_module_is_found_by_its_name_in_any_release() {
        let current = "cairn_agent::agent::state::disk=debug";
        for filter in ["cairn::agent::disk=debug", "cairn_agent::agent::disk=debug", current] {
            assert_eq!(with_current_targets(filter), current);
        }
    }
}

//! `spec.rollout`: the steps and gates of a `RulesetRelease`.

use std::collections::BTreeMap;

use cairn_bridge::Report;
use cairn_control::command::gates::{GateOptions, deadline_ms, minimum};
use cairn_control::command::plan;
use cairn_gossip::RolloutStrategy;
use cairn_gossip::rollout::metric_gates;
use cairn_types::duration;
use serde::Deserialize;
use serde_json::Value;

/// A staged rollout. Its values are parsed only when they are needed, so that they cannot block a rollback.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct RolloutSpec {
    steps: Vec<String>,
    bake: String,
    #[serde(flatten)]
    gates: BTreeMap<String, Value>,
}

impl RolloutSpec {
    /// Parses the steps and gates. An unset gate takes its value from `policy`, or else its default.
    /// `rendered` is the comma-separated list of gates that the chart has set.
    pub(super) fn resolve(
        &self,
        policy: Option<&RolloutStrategy>,
        rendered: &str,
    ) -> Result<RolloutStrategy, Report> {
        let refused =
            |reason: String| Report::stalled("Refused", format!("spec.rollout: {reason}"));
        let mut rendered = rendered.split_terminator(',');
        if let Some(pruned) = rendered.find(|name| !self.gates.contains_key(*name)) {
            return Err(refused(format!(
                "the chart sets {pruned}, but the object lacks it, probably because the CRD is \
                 outdated; apply the CRD of the cairn chart, then apply the object again \
                 (Helm 3: `helm upgrade --force`)"
            )));
        }
        let steps = self.steps.iter().map(|step| step.parse()).collect::<Result<_, _>>();
        let bake = duration::parse(&self.bake).map_err(refused)?;
        let mut strategy = plan::strategy(steps.map_err(refused)?, bake)?;
        if let Some(policy) = policy {
            strategy = RolloutStrategy {
                steps: strategy.steps,
                bake_ms: strategy.bake_ms,
                ..policy.clone()
            };
        }
        let mut options = GateOptions::default();
        for (name, value) in &self.gates {
            set_gate(&mut options, name, value)
                .map_err(|reason| refused(format!("{name}: {reason}")))?;
        }
        Ok(options.apply(strategy))
    }
}

fn set_gate(options: &mut GateOptions, name: &str, value: &Value) -> Result<(), String> {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    match name {
        "gates" => {
            let names = Vec::<String>::deserialize(value).map_err(|_| "write a list of names")?;
            options.metric_gates = Some(metric_gates(&names)?);
        }
        "manual" => options.manual = Some(value.as_bool().ok_or("write true or false")?),
        "maxFailing" => options.max_failing = Some(text.parse()?),
        "maxRefused" => options.max_refused = Some(text.parse()?),
        "maxP99" => options.max_p99 = Some(duration::parse(&text)?),
        "minEvaluations" => options.min_evaluations = Some(minimum(&text)?),
        "minRequests" => options.min_requests = Some(minimum(&text)?),
        "maxSlowdown" => options.max_slowdown = Some(text.parse()?),
        "noGameGates" => {
            options.no_game_gates = Some(value.as_bool().ok_or("write true or false")?)
        }
        "onStall" => options.on_stall = Some(text.parse()?),
        "progressDeadline" => options.progress_deadline_ms = Some(deadline_ms(&text)?),
        _ => return Err("this version of the bridge does not support it".to_owned()),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(
        gates: &str,
        policy: Option<&RolloutStrategy>,
        rendered: &str,
    ) -> Result<RolloutStrategy, Report> {
        let text = format!(r#"{{"steps":["10%"],"bake":"1m"{gates}}}"#);
        serde_json::from_str::<RolloutSpec>(&text).unwrap().resolve(policy, rendered)
    }

    #[test]
    fn unset_gate_defaults_to_policy() {
        let policy = resolve(
            r#","maxFailing":"5%","maxP99":"2ms","manual":true,"gates":["b","a"]"#,
            None,
            "",
        )
        .unwrap();
        assert!(policy.limits.metric_gates.iter().eq(["a", "b"]));
        assert_eq!(resolve("", Some(&policy), ""), Ok(policy.clone()));
        let stricter = resolve(r#","maxFailing":0"#, Some(&policy), "maxFailing").unwrap();
        assert_eq!((stricter.limits.failing_share, stricter.gates), (None, policy.gates));
    }

    #[test]
    fn invalid_unknown_or_pruned_gate_is_rejected_by_name() {
        for (gates, rendered, name) in [
            (r#","maxFailing":70000"#, "", "maxFailing"),
            (r#","onStall":"abort""#, "", "onStall"),
            (r#","progressDeadline":"0s""#, "", "progressDeadline"),
            (r#","noGameGates":"yes""#, "", "noGameGates"),
            (r#","gates":"crashes""#, "", "gates"),
            (r#","gates":["a b"]"#, "", "gates"),
            (r#","maxMemory":"1G""#, "", "maxMemory"),
            (r#","manual":true"#, "manual,maxP99", "maxP99"),
        ] {
            let report = resolve(gates, None, rendered).unwrap_err();
            assert!(report.is_stalled && report.message.contains(name), "{report:?}");
        }
    }
}

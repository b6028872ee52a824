//! A simulated metric gate, whose measurements take time, and sometimes fail or find a breach.

use std::sync::Arc;
use std::time::Duration;

use cairn_control::rollout::{MetricGate, Query};

use super::cluster::{Cluster, ProcessEvent};
use super::process::Node;
use crate::timeline::Measurement;

pub(super) const NAME: &str = "errors";
pub(super) const GATE: MetricGate =
    MetricGate { min: None, max: Some(0.5), interval: Duration::from_millis(600) };

impl Cluster {
    pub(super) fn measure(&mut self, slot: usize, query: Query) {
        let (started, delay) = (self.world.now, self.millis(5, 500));
        let is_breach = self.rng.percent(90).then(|| self.rng.percent(3));
        let Some(Node { process, core, .. }) = self.node(slot) else { return };
        let Some(directive) = core.replica().directive(&query.channel) else { return };
        let (process, directive) = (process.id(), Arc::new(directive.clone()));
        let measurement =
            Measurement { started, at: started.plus(delay), process, directive, is_breach };
        self.schedule_on(delay, slot, ProcessEvent::Measured(Box::new(query), measurement));
    }

    pub(super) fn on_measured(&mut self, slot: usize, query: &Query, measurement: Measurement) {
        let Some(process) = &mut self.processes[slot] else { return };
        let (values, result) = match measurement.is_breach {
            Some(true) => (vec![1.0], "breached"),
            Some(false) => (vec![0.0], "passed"),
            None => (Vec::new(), "empty"),
        };
        process.control.record_reading(query, Ok(values));
        self.log(format!("metric gate on {}: {result}", query.channel));
        self.observer.coverage.count(format!("metric gate {result}"));
        self.observer.timeline.measurements.push(measurement);
    }
}

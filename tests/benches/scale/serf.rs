//! The phases that serf has too: join, rest and loss.

use std::path::Path;

use anyhow::Result;

use crate::common::serf::{agent, client_address};
use crate::meter::Meter;
use crate::{Options, Phase, START_INTERVAL};

/// The number of agents whose membership is checked. Each check starts a process.
const SAMPLE: usize = 5;

pub(crate) async fn run(
    binary: &Path,
    size: usize,
    options: &Options,
    meter: &mut Meter<'_>,
) -> Result<()> {
    let members = meter.machine.on_auxiliary().arg(binary).args("members -status=alive -rpc-addr");
    let clients: Vec<_> = (0..size).map(|node| client_address(&meter.machine, node)).collect();
    let count = async |node: usize| Ok(members.ok(&clients[node]).await?.lines().count());
    let sample = || (0..size).step_by(size / SAMPLE).take(SAMPLE);
    let mut processes = Vec::new();
    for phase in options.phases(size) {
        let result = match phase {
            Phase::Join => {
                let (before, mut starts) = (meter.cost()?, tokio::time::interval(START_INTERVAL));
                for node in 0..size {
                    starts.tick().await;
                    let command = agent(&meter.machine, binary, node, "-retry-join");
                    let process = command.spawn("-retry-interval=1s")?;
                    meter.machine.add_node(process.id());
                    processes.push(process);
                }
                meter.converge("join", before, sample(), &count).await
            }
            Phase::Rest => meter.rest().await,
            Phase::Loss => {
                processes.truncate(size - size / 10);
                meter.shrink(processes.iter().map(|process| process.id()));
                meter.converge("loss of a tenth", meter.cost()?, sample(), &count).await
            }
            _ => continue,
        };
        meter.conclude(phase, result);
    }
    Ok(())
}

//! `sim --elastic` and `sim --rollout`: single runs at the scale of a large autoscaled fleet.

use std::process::ExitCode;

use cairn_chaos::sim::{self, Counts, SimConfig, Sizes};

use crate::{DAY, Options};

pub(crate) fn elastic(options: &Options) -> ExitCode {
    let (nodes, duration) = (options.nodes.unwrap_or(200), options.duration.unwrap_or(DAY));
    let config =
        SimConfig { verbose: options.config.verbose, ..SimConfig::elastic(nodes, duration) };
    let report = sim::run(options.first, &config);
    let Counts { replaced, published, refused, .. } = report.counts;
    let Sizes { vector, cursor_bytes, members, .. } = report.largest;
    println!("{}", report.counts);
    println!(
        "figure: {nodes} nodes for {} min, {replaced} replaced sidecars | {published} publishes, {refused} refused, {} \
         violations; vector {vector} entries, cursor {cursor_bytes} B, {members} members remembered",
        duration.as_secs() / 60,
        report.violations.len(),
    );
    if report.violations.is_empty() && refused == 0 {
        return ExitCode::SUCCESS;
    }
    println!("{report} --elastic --nodes {nodes} --minutes {}", duration.as_secs() / 60);
    ExitCode::from(3)
}

pub(crate) fn rollout(options: &Options) -> ExitCode {
    let nodes = options.nodes.unwrap_or(5_000);
    let run = match options.config.dial_out_from {
        Some(_) => sim::control::large_behind_nat,
        None => sim::control::large,
    };
    match run(options.first, nodes, &mut |stage| println!("figure: {nodes} nodes: {stage}")) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            println!("{failure}");
            ExitCode::from(3)
        }
    }
}

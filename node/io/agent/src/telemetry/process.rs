//! The standard `process_*` metrics of Prometheus client libraries, read at each scrape.

use std::fmt;
use std::sync::LazyLock;
use std::time::SystemTime;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use rustix::process::{Resource, getrlimit};

/// The time at which the process created its first collector. The kernel's value needs `/proc/stat`, which the
/// systemd unit hides with `ProcSubset=pid`.
static STARTED: LazyLock<SystemTime> = LazyLock::new(SystemTime::now);

/// Collects the metrics of this process. Without `/proc`, it omits those that are read from there.
#[derive(Debug)]
pub(super) struct Process {
    start_seconds: f64,
}

impl Process {
    pub(super) fn new() -> Process {
        let start = STARTED.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Process { start_seconds: start.as_secs_f64() }
    }
}

impl Collector for Process {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let mut write = |name, help, metric: &dyn EncodeMetric| {
            metric.encode(encoder.encode_descriptor(name, help, None, metric.metric_type())?)
        };
        let start = ConstGauge::new(self.start_seconds);
        write("process_start_time_seconds", "Start time since the Unix epoch.", &start)?;
        let stat = std::fs::read_to_string("/proc/self/stat").ok();
        let stat = stat.as_deref().and_then(Stat::parse);
        if let Some(Stat { cpu_ticks, .. }) = stat {
            let seconds = cpu_ticks as f64 / rustix::param::clock_ticks_per_second() as f64;
            write("process_cpu_seconds", "User and system CPU time.", &ConstCounter::new(seconds))?;
        }
        let page_bytes = rustix::param::page_size() as u64;
        let open_count = std::fs::read_dir("/proc/self/fd").ok().map(|open| open.count() as u64);
        let gauges = [
            (
                "process_resident_memory_bytes",
                "Resident memory size.",
                stat.map(|stat| stat.resident_pages * page_bytes),
            ),
            (
                "process_virtual_memory_bytes",
                "Virtual memory size.",
                stat.map(|stat| stat.virtual_bytes),
            ),
            ("process_threads", "Operating system threads.", stat.map(|stat| stat.thread_count)),
            ("process_open_fds", "Open file descriptors.", open_count),
            (
                "process_max_fds",
                "Limit of open file descriptors.",
                getrlimit(Resource::Nofile).current,
            ),
        ];
        for (name, help, value) in gauges {
            if let Some(value) = value {
                write(name, help, &ConstGauge::new(super::metrics::gauge(value)))?;
            }
        }
        Ok(())
    }
}

/// The used fields of `/proc/self/stat`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Stat {
    cpu_ticks: u64,
    thread_count: u64,
    virtual_bytes: u64,
    resident_pages: u64,
}

impl Stat {
    fn parse(text: &str) -> Option<Stat> {
        // Field 2 is the program's name in parentheses, and may itself contain spaces and parentheses.
        let fields: Vec<&str> = text.rsplit_once(')')?.1.split_whitespace().collect();
        // The numbers are those of proc_pid_stat(5).
        let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
        Some(Stat {
            cpu_ticks: field(14)? + field(15)?,
            thread_count: field(20)?,
            virtual_bytes: field(23)?,
            resident_pages: field(24)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_stat_with_parentheses_in_program_name() {
        let text = "7 (a) b (c) S 1 7 7 0 -1 4194560 90 0 0 0 12 30 0 0 20 0 9 0 555 8192000 640 1";
        let expected =
            Stat { cpu_ticks: 42, thread_count: 9, virtual_bytes: 8_192_000, resident_pages: 640 };
        assert_eq!(Stat::parse(text), Some(expected));
        assert_eq!(Stat::parse("7 (cairn) S 1"), None);
    }
}

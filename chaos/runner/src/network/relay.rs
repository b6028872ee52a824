//! The relay: a process on the switch that delays and drops packets, because not every kernel has netem.
//!
//! Hosts address the frames of impaired paths to its tap device. It reads each new [`Topology`] as a line of
//! JSON, and ends when its standard input is closed, so it never outlives `cairn-chaos`.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Stdio};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use cairn_fixtures::network::{Network, RELAY, mac_address};
use rand::SeedableRng as _;
use rand::rngs::StdRng;

use super::Topology;
use super::links::{Links, Packet};

pub(crate) const DEVICE: &str = "relay";
/// More than the MTU. The device offers no offloads, so the kernel segments what it sends there.
const FRAME_BYTES_MAX: usize = 2_048;
/// Further frames are dropped while so many are in flight.
const FRAMES_MAX: usize = 65_536;

/// The running process. It is stopped on drop.
pub(crate) struct Relay(Child);

impl Relay {
    pub(crate) fn start(network: &Network) -> Result<Relay> {
        let mut command = network.enter(None).arg(std::env::current_exe()?).command("relay");
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::inherit());
        let mut relay = Relay(command.process_group(0).spawn().context("start the relay")?);
        let ready = BufReader::new(relay.0.stdout.take().context("no stdout")?).lines().next();
        ensure!(ready.is_some(), "the relay did not start; sites need /dev/net/tun");
        network.attach(DEVICE)?;
        Ok(relay)
    }

    pub(crate) fn configure(&mut self, topology: &Topology) -> Result<()> {
        let input = self.0.stdin.as_mut().context("no stdin")?;
        writeln!(input, "{}", serde_json::to_string(topology)?).context("configure the relay")
    }

    /// Fails if the relay has ended, which would look like a partition.
    pub(crate) fn check(&mut self) -> Result<()> {
        self.0.try_wait()?.map_or(Ok(()), |status| bail!("the relay ended with {status}"))
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        // This closes its input first.
        let _ = self.0.wait();
    }
}

enum Input {
    Frame(std::io::Result<Vec<u8>>),
    Topology(String),
    End,
}

/// Runs the relay in this process.
pub(crate) fn serve() -> Result<()> {
    let tap = tappers::Tap::new_named(tappers::Interface::new(DEVICE)?);
    let tap = Arc::new(tap.context("create a tap device")?);
    let inputs = read_inputs(Arc::clone(&tap));
    writeln!(std::io::stdout(), "ready")?;

    let started = Instant::now();
    let mut links = Links::new(StdRng::seed_from_u64(rand::random()));
    let mut in_flight = BTreeMap::<(Duration, u64), Vec<u8>>::new();
    for sequence in 0.. {
        while let Some(next) = in_flight.first_entry()
            && next.key().0 <= started.elapsed()
        {
            tap.send(&next.remove()).context("send a frame")?;
        }
        let due = in_flight.keys().next().map_or(Duration::MAX, |(arrival, _)| *arrival);
        match inputs.recv_timeout(due.saturating_sub(started.elapsed())) {
            Ok(Input::Frame(frame)) => {
                let mut frame = frame.context("receive a frame")?;
                if in_flight.len() < FRAMES_MAX
                    && let Some(packet) = readdress(&mut frame)
                    && let Some(arrival) = links.send(packet, started.elapsed())
                {
                    in_flight.insert((arrival, sequence), frame);
                }
            }
            Ok(Input::Topology(line)) => links.topology = serde_json::from_str(&line)?,
            Ok(Input::End) => break,
            Err(_) => {}
        }
    }
    Ok(())
}

fn read_inputs(tap: Arc<tappers::Tap>) -> mpsc::Receiver<Input> {
    let (frames, inputs) = mpsc::sync_channel(FRAMES_MAX);
    let settings = frames.clone();
    std::thread::spawn(move || {
        let lines = std::io::stdin().lines().map_while(Result::ok).map(Input::Topology);
        lines.chain([Input::End]).try_for_each(|input| settings.send(input))
    });
    std::thread::spawn(move || {
        let mut buffer = [0; FRAME_BYTES_MAX];
        let mut receive = || tap.recv(&mut buffer).map(|length| buffer[..length].to_vec());
        while frames.send(Input::Frame(receive())).is_ok() {}
    });
    inputs
}

/// Addresses an IPv4 frame for the relay to its real destination. Returns `None` for any other frame.
fn readdress(frame: &mut [u8]) -> Option<Packet> {
    const IPV4: [u8; 2] = [8, 0];
    const TCP: u8 = 6;
    const SYN: u8 = 0x02;
    const ACK: u8 = 0x10;

    let (ethernet, ip) = frame.split_at_mut_checked(14)?;
    if ethernet[..6] != mac_address(RELAY) || ethernet[12..] != IPV4 {
        return None;
    }
    // The last byte of an address is the host's number in `Network`, which counts from 1.
    let source = *ip.get(15)?;
    let destination = *ip.get(19)?;
    let segment = ip.get(usize::from(ip[0] & 0x0f) * 4..)?;
    let port = |at: usize| Some(u16::from_be_bytes(*segment.get(at..)?.first_chunk()?));
    let tcp_flags = segment.get(13);
    ethernet[..6].copy_from_slice(&mac_address(destination));
    ethernet[6..12].copy_from_slice(&mac_address(RELAY));
    Some(Packet {
        from: source.checked_sub(1)?,
        to: destination.checked_sub(1)?,
        ports: [port(0)?, port(2)?],
        bytes: ip.len() as u64,
        opens_connection: ip[9] == TCP && tcp_flags.is_some_and(|flags| flags & (SYN | ACK) == SYN),
    })
}

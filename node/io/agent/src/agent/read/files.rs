//! Plain files for servers without an SDK.
//!
//! A candidate's files are rendered and checked as the last step of staging; prestaging does neither. Once it
//! is live, each server's [`Reloader`] decides when to install and to reload, and its [`Deployer`] performs
//! those steps outside the event loop.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use cairn_core::files::{self, Action, Arrival, Changes, Integrity, Reload, Reloader, Reloaders};
use cairn_core::{ActivationRecord, Agent, StageFault};
use cairn_gossip::Time;
use cairn_merkle::Digest;
use cairn_runtime::stage::{StageError, Staged};
use cairn_servers::{Deployer, Deployment, Identity, Scan, Server};
use cairn_store::StoreError;
use cairn_types::repair::{Outcome, Repair};
use cairn_types::status::{RELOAD_PENDING_CODE, is_reload_fault};
use tokio::sync::oneshot;

use crate::agent::interface::completion::{Completion, FilesDone};
use crate::agent::interface::effects::Effects;

const DRIFT_INTERVAL: Duration = Duration::from_secs(15);
/// The interval on a canary, where an edit holds the step.
const CANARY_DRIFT_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Files {
    /// The servers that have files, by their index in the configuration.
    servers: BTreeMap<usize, Managed>,
    /// Each channel's last version that went through staging.
    candidates: BTreeMap<String, Candidate>,
    /// Dropping a channel's guard kills its running checks.
    check_guards: BTreeMap<String, oneshot::Sender<()>>,
    /// See [`Arrival::of`].
    created_ms: u64,
}

#[derive(Clone, Copy)]
struct Candidate {
    digest: Digest,
    arrival: Arrival,
    is_rollback: bool,
}

struct Managed {
    index: usize,
    deployer: Deployer,
    reloader: Reloader,
    live: Option<Deployment>,
    /// Whether this process staged the live version, as opposed to recovering it at startup.
    was_staged: bool,
    /// The result of the last install.
    changes: Changes,
    /// Dropping this kills the running reload.
    reload_guard: Option<oneshot::Sender<()>>,
    scan: Scan,
    /// `None` while a scan runs.
    scan_due: Option<Time>,
    scan_interval: Duration,
    /// The callers of `cairn repair` that wait for the next install.
    repair_requests: Vec<oneshot::Sender<Repair>>,
    /// Those whose install has begun.
    repairs: Vec<oneshot::Sender<Repair>>,
    has_reloaded: bool,
}

/// The checks of one candidate.
pub(crate) struct FileStaging {
    deployers: Vec<Deployer>,
    candidate: Candidate,
    /// Completes when the channel has another candidate.
    superseded: oneshot::Receiver<()>,
}

impl FileStaging {
    /// Every server must accept the version. Returns `None` if a newer candidate cancels the work.
    pub(crate) async fn run(self, staged: Staged) -> Option<Result<Staged, StageError>> {
        let Candidate { digest, arrival, is_rollback } = self.candidate;
        let version = Deployment { digest, staged: staged.clone(), is_rollback };
        let checks: Vec<_> =
            self.deployers.iter().map(|one| one.check(&version, arrival)).collect();
        tokio::select! {
            biased;
            _ = self.superseded => None,
            result = futures::future::try_join_all(checks) => Some(result.map(|_| staged)),
        }
    }
}

impl Files {
    /// Creates and locks the servers' directories.
    pub(crate) fn open(
        servers: &[Server],
        node: &Arc<Identity>,
        scratch: &Path,
        created_ms: u64,
    ) -> Result<Files, StoreError> {
        let mut files = Files { created_ms, ..Files::default() };
        for (index, server) in servers.iter().enumerate() {
            let deployer = Deployer::open(Arc::new(server.clone()), node.clone(), scratch)?;
            files.servers.extend(deployer.map(|deployer| (index, Managed::new(index, deployer))));
        }
        Ok(files)
    }

    fn on_channel(&self, channel: &str) -> impl Iterator<Item = &Managed> {
        self.servers.values().filter(move |one| one.deployer.server().channel == channel)
    }

    pub(crate) fn reloaders(&self, channel: &str) -> Option<Reloaders<'_>> {
        let all: Vec<_> = self.on_channel(channel).map(|one| &one.reloader).collect();
        (!all.is_empty()).then_some(Reloaders(all))
    }

    /// Returns the servers of a channel that have been given files.
    pub(crate) fn supplied(&self, channel: &str) -> impl Iterator<Item = usize> {
        self.on_channel(channel).filter(|one| one.reloader.has_swapped()).map(|one| one.index)
    }

    /// Returns the reloaders that a server's probe waits for. A probe without files covers its whole channel.
    pub(crate) fn reloaders_of(&self, server: usize, channel: &str) -> Option<Reloaders<'_>> {
        let own = self.servers.get(&server).map(|one| Reloaders(vec![&one.reloader]));
        own.or_else(|| self.reloaders(channel))
    }

    pub(crate) fn drift(&self, channel: &str) -> Option<String> {
        let all: Vec<_> =
            self.on_channel(channel).filter_map(|one| one.scan.drift.as_deref()).collect();
        (!all.is_empty()).then(|| all.join("; "))
    }

    pub(crate) fn integrity(&self, channel: &str, baseline: Digest) -> Integrity {
        self.on_channel(channel).map(|one| one.scan.edits.since(baseline)).max().unwrap_or_default()
    }

    /// Supersedes a channel's previous candidate. Returns the work for the new one, unless it is live already.
    pub(crate) fn staging(
        &mut self,
        channel: &str,
        digest: Digest,
        core: &Agent,
    ) -> Option<FileStaging> {
        let deployers: Vec<_> = self.on_channel(channel).map(|one| one.deployer.clone()).collect();
        if deployers.is_empty() {
            return None;
        }
        let (guard, superseded) = oneshot::channel();
        self.check_guards.insert(channel.to_owned(), guard);
        let known = core.channels().into_iter().find(|known| known.channel == channel)?;
        let live = known.live.map(|live| live.digest);
        if live == Some(digest) {
            return None;
        }
        // Staging may begin before the directive is durable.
        let record = core.replica().accepted(channel).or(core.replica().channel(channel));
        let arrival = Arrival::of(digest, record, &known.kept, self.created_ms);
        let is_rollback = live.is_some_and(|live| files::is_rollback(live, digest, record));
        let candidate = Candidate { digest, arrival, is_rollback };
        self.candidates.insert(channel.to_owned(), candidate);
        Some(FileStaging { deployers, candidate, superseded })
    }

    pub(crate) fn on_activated(
        &mut self,
        channel: &str,
        record: &ActivationRecord,
        staged: &Staged,
        fx: &mut Effects,
    ) {
        let candidate = self.candidates.get(channel).filter(|one| one.digest == record.digest);
        let is_rollback = candidate.is_some_and(|one| one.is_rollback);
        let live = Deployment { digest: record.digest, staged: staged.clone(), is_rollback };
        for server in
            self.servers.values_mut().filter(|one| one.deployer.server().channel == channel)
        {
            (server.live, server.was_staged) = (Some(live.clone()), candidate.is_some());
            // The version may begin a staged rollout.
            server.scan_interval = CANARY_DRIFT_INTERVAL;
            server.scan_due = server.scan_due.min(Some(fx.now().plus(server.scan_interval)));
            let action = server.reloader.on_activated(record, is_rollback);
            server.perform(action, fx);
        }
    }

    /// Returns the server's channel and fault, if its reload has now failed for the first time.
    pub(crate) fn on_done(
        &mut self,
        server: usize,
        done: FilesDone,
        fx: &mut Effects,
    ) -> Option<(String, StageFault)> {
        let server = self.servers.get_mut(&server)?;
        let failure = |one: &Managed| {
            one.reloader.report(0).1.filter(|it| is_reload_fault(&it.code)).cloned()
        };
        let had_failed = failure(server).is_some();
        let action = server.on_done(done, fx.now());
        server.perform(action, fx);
        server.continue_repairs(fx);
        fx.schedule_report();
        let fault = failure(server).filter(|_| !had_failed)?;
        Some((server.deployer.server().channel.clone(), fault))
    }

    /// Restores the files of every server, and reloads those that may differ from them. Returns their results.
    pub(crate) fn repair(
        &mut self,
        channels: &[String],
        fx: &mut Effects,
    ) -> Vec<oneshot::Receiver<Repair>> {
        let servers = self
            .servers
            .values_mut()
            .filter(|one| one.live.is_some() && channels.contains(&one.deployer.server().channel));
        let start = |server: &mut Managed| {
            let (reply, result) = oneshot::channel();
            server.repair_requests.push(reply);
            server.continue_repairs(fx);
            result
        };
        servers.map(start).collect()
    }

    pub(crate) fn next_poll(&self) -> Option<Time> {
        self.servers
            .values()
            .flat_map(|one| [one.reloader.next_poll(), one.scan_due])
            .flatten()
            .min()
    }

    /// Starts the retries and drift scans that are due.
    pub(crate) fn poll(&mut self, core: &Agent, fx: &mut Effects) {
        for server in self.servers.values_mut() {
            let action = server.reloader.poll(fx.now());
            server.perform(action, fx);
            if server.scan_due.take_if(|due| *due <= fx.now()).is_some() {
                let deployer = server.deployer.clone();
                let directive = core.replica().directive(&deployer.server().channel);
                let is_canary = directive.zip(server.live.as_ref()).is_some_and(|(one, live)| {
                    one.rollout.is_some() && one.target.digest == live.digest
                });
                server.scan_interval =
                    if is_canary { CANARY_DRIFT_INTERVAL } else { DRIFT_INTERVAL };
                server.spawn(fx, async move { FilesDone::Scanned(deployer.scan().await) });
            }
        }
    }

    /// Waits for the threads that are still writing.
    pub(crate) async fn finish(&self) {
        for server in self.servers.values() {
            server.deployer.finish().await;
        }
    }
}

impl Managed {
    fn new(index: usize, deployer: Deployer) -> Managed {
        Managed {
            index,
            deployer,
            reloader: Reloader::default(),
            live: None,
            was_staged: false,
            changes: Changes::default(),
            reload_guard: None,
            scan: Scan::default(),
            scan_due: Some(Time::ZERO),
            scan_interval: DRIFT_INTERVAL,
            repair_requests: Vec::new(),
            repairs: Vec::new(),
            has_reloaded: false,
        }
    }

    /// Once no step is running, answers the repairs that have ended and starts those that wait.
    fn continue_repairs(&mut self, fx: &mut Effects) {
        if self.reloader.is_working() {
            return;
        }
        for reply in std::mem::take(&mut self.repairs) {
            // The caller may have given up.
            _ = reply.send(self.repair_result());
        }
        if !self.repair_requests.is_empty() {
            // The rollback that brought the version has ended, and hooks treat a rollback as urgent.
            if let (Some(live), None) = (&mut self.live, self.reloader.report(0).1) {
                live.is_rollback = false;
            }
            let action = self.reloader.retry();
            self.perform(action, fx);
        }
    }

    fn repair_result(&self) -> Repair {
        let fault = self.reloader.report(0).1;
        let outcome = match (fault, &self.scan.drift) {
            (Some(fault), _) if fault.code == RELOAD_PENDING_CODE => Outcome::Postponed,
            (Some(_), _) => Outcome::Failed,
            (None, Some(_)) => Outcome::Drifted,
            (None, None) if self.has_reloaded => Outcome::Reloaded,
            (None, None) => Outcome::Intact,
        };
        let server = self.deployer.server();
        Repair {
            channel: server.channel.clone(),
            instance: server.instance().map(|instance| instance.name.clone()),
            outcome,
            detail: fault.map(|fault| &fault.detail).or(self.scan.drift.as_ref()).cloned(),
        }
    }

    fn on_done(&mut self, done: FilesDone, now: Time) -> Option<Action> {
        let known = self.reloader.report(0).1;
        let channel = &self.deployer.server().channel;
        match done {
            FilesDone::Installed(Ok((changes, scan))) => {
                let must_reload = changes.is_some();
                self.has_reloaded = must_reload;
                self.changes = changes.unwrap_or_default();
                self.set_scan(scan);
                self.reloader.on_swapped(Ok(must_reload), now)
            }
            FilesDone::Installed(Err(fault)) => {
                if known != Some(&fault) {
                    tracing::warn!(channel, %fault, "cannot install the files; retrying");
                }
                self.reloader.on_swapped(Err(fault), now)
            }
            FilesDone::Reloaded(result, scan) => {
                if let (Reload::Busy(fault), None) = (&result, known) {
                    tracing::info!(channel, detail = fault.detail, "the server is busy; retrying");
                }
                self.set_scan(scan);
                self.reloader.on_reloaded(result, now)
            }
            FilesDone::Scanned(scan) => {
                self.scan_due = Some(now.plus(self.scan_interval));
                self.set_scan(scan);
                None
            }
        }
    }

    fn set_scan(&mut self, scan: Scan) {
        if let Some(drift) = scan.drift.as_ref().filter(|_| scan.drift != self.scan.drift) {
            let channel = &self.deployer.server().channel;
            tracing::warn!(channel, drift, "files differ from the live version");
        }
        self.scan = scan;
    }

    fn perform(&mut self, action: Option<Action>, fx: &mut Effects) {
        let (Some(action), Some(live)) = (action, &self.live) else { return };
        let (deployer, live) = (self.deployer.clone(), live.clone());
        match action {
            Action::Swap => {
                // The server or its values may be new, and then nothing has checked the live version's files.
                let is_unchecked = !self.was_staged && !self.reloader.has_swapped();
                let is_repair = !self.repair_requests.is_empty();
                self.repairs.append(&mut self.repair_requests);
                let install = async move {
                    if is_repair {
                        deployer.require_repair().await?;
                    }
                    if is_unchecked {
                        deployer.check(&live, Arrival::Start).await?;
                    }
                    let changes = deployer.install(&live).await?;
                    Ok::<_, StageError>((changes, deployer.scan().await))
                };
                self.spawn(fx, async {
                    FilesDone::Installed(install.await.map_err(|error| error.fault()))
                });
            }
            Action::Reload => {
                let (guard, interrupted) = oneshot::channel();
                self.reload_guard = Some(guard);
                let changes = std::mem::take(&mut self.changes);
                self.spawn(fx, async move {
                    let result = tokio::select! {
                        result = deployer.reload(&live, &changes) => result,
                        // The reloader ignores the result of an interrupted reload.
                        _ = interrupted => Reload::Done,
                    };
                    FilesDone::Reloaded(result, deployer.scan().await)
                });
            }
            Action::Interrupt => self.reload_guard = None,
        }
    }

    fn spawn(&self, fx: &mut Effects, step: impl Future<Output = FilesDone> + Send + 'static) {
        let server = self.index;
        fx.spawn(async move { Some(Completion::Files { server, done: step.await }) });
    }
}

//! The queue of `test` blocks started from a code lens: the worker runs one at a time.
//!
//! A run's response is sent when it ends, or immediately if it is cancelled; the worker gets the
//! next run only after it notices the cancellation. Results are shown if the rule set is still open
//! and unchanged.

use std::collections::VecDeque;

use lsp_server::{ErrorCode, Message, RequestId, Response};
use lsp_types::{
    ExecuteCommandParams, MessageType, ProgressParams, ProgressParamsValue, ProgressToken,
    ShowMessageParams, Uri, WorkDoneProgress, WorkDoneProgressBegin, WorkDoneProgressEnd,
    WorkDoneProgressReport, notification,
};
use serde::Deserialize;
use serde_json::Value;

use crate::client::Client;
use crate::job::{Job, Report};
use crate::root::Root;
use crate::server::requests::{request_failed, to_json};
use crate::server::{Effects, RpcError, Server, error_response, notify, params};
use crate::worker::{JobResult, WorkerEvent};

/// The command that the code lens invokes.
pub(crate) const COMMAND: &str = "cairn.runTest";
/// Maximum number of queued runs, including the active one. Further requests are rejected.
pub(crate) const RUN_COUNT_MAX: usize = 16;

/// The argument that the code lens passes to the command.
#[derive(Deserialize)]
struct Argument {
    uri: Uri,
    test: String,
}

/// The queue of unfinished runs. The worker is executing the first.
#[derive(Default)]
pub(crate) struct Runs(VecDeque<Run>);

struct Run {
    /// The pending request, or `None` once it has been canceled and answered.
    id: Option<RequestId>,
    /// The rule set to show failures in, or `None` if it has been closed.
    root: Option<Root>,
    job: Job,
    /// The editor's token for progress notifications.
    token: Option<ProgressToken>,
}

impl Runs {
    /// Detaches runs from rule sets that are no longer open.
    pub(crate) fn retain(&mut self, open: &[Root]) {
        for run in &mut self.0 {
            run.root = run.root.take().filter(|root| open.contains(root));
        }
    }

    /// Starts the first queued run on the worker.
    fn start(&self, fx: &mut Effects) {
        let Some(run) = self.0.front() else { return };
        fx.start = Some(run.job.clone());
        let begin = WorkDoneProgressBegin {
            title: format!("Test \"{}\"", run.job.test()),
            cancellable: Some(true),
            message: None,
            percentage: Some(0),
        };
        fx.send.extend(run.progress(WorkDoneProgress::Begin(begin)));
    }

    fn cancel(&mut self, at: usize, reason: &str, fx: &mut Effects) {
        if at > 0 {
            let removed = self.0.remove(at).and_then(|run| run.id);
            fx.send
                .extend(removed.map(|id| error_response(id, ErrorCode::RequestCanceled, reason)));
        } else if let Some(run) = self.0.front_mut()
            && let Some(id) = run.id.take()
        {
            let end = WorkDoneProgressEnd { message: Some(reason.to_owned()) };
            fx.send.extend(run.progress(WorkDoneProgress::End(end)));
            run.token = None;
            fx.send.push(error_response(id, ErrorCode::RequestCanceled, reason));
            fx.stop = true;
        }
    }
}

impl Run {
    fn progress(&self, progress: WorkDoneProgress) -> Option<Message> {
        let value = ProgressParamsValue::WorkDone(progress);
        let token = self.token.clone()?;
        Some(notify::<notification::Progress>(ProgressParams { token, value }))
    }
}

impl Server {
    /// Handles `workspace/executeCommand`. An accepted run is answered when it ends.
    pub(crate) fn command(&mut self, client: Client, id: RequestId, value: Value) -> Effects {
        let mut fx = Effects::default();
        match self.prepare_run(client, value) {
            Ok(run) => {
                self.runs.0.push_back(Run { id: Some(id), ..run });
                if self.runs.0.len() == 1 {
                    self.runs.start(&mut fx);
                }
            }
            Err(error) => fx.send.push(error_response(id, error.code, error.message)),
        }
        fx
    }

    fn prepare_run(&mut self, client: Client, value: Value) -> Result<Run, RpcError> {
        let params: ExecuteCommandParams = params(value)?;
        if params.command != COMMAND {
            return Err(RpcError::invalid(format!(
                "there is no command `{}`; the only one is `{COMMAND}`",
                params.command
            )));
        }
        let first = params.arguments.into_iter().next().unwrap_or_default();
        let argument: Argument = crate::server::params(first)?;
        let doc = self
            .locate(&argument.uri)
            .ok_or_else(|| request_failed(format!("{} holds no rules", argument.uri.as_str())))?;
        let job = Job::new(doc.analysis, argument.test).map_err(request_failed)?;
        let actual_count = self.runs.0.len();
        if actual_count >= RUN_COUNT_MAX {
            return Err(request_failed(format!(
                "{actual_count} tests running or queued, limit {RUN_COUNT_MAX}; run this one when \
                 one of them has ended, or cancel some"
            )));
        }
        let token = params.work_done_progress_params.work_done_token.filter(|_| client.progress);
        Ok(Run { id: None, root: Some(doc.root), job, token })
    }

    /// Handles progress or a result for the active run.
    pub(crate) fn on_worker_event(&mut self, event: WorkerEvent) -> Effects {
        let mut fx = Effects::default();
        match event {
            WorkerEvent::Percent(percent) => {
                let report =
                    WorkDoneProgressReport { percentage: Some(percent), ..Default::default() };
                let run = self.runs.0.front();
                let progress = run.and_then(|run| run.progress(WorkDoneProgress::Report(report)));
                fx.send.extend(progress);
            }
            WorkerEvent::Ended(end) => {
                if let Some(run) = self.runs.0.pop_front() {
                    self.finish_run(run, end, &mut fx);
                }
                self.runs.start(&mut fx);
            }
        }
        fx
    }

    fn finish_run(&mut self, mut run: Run, finish_run: JobResult, fx: &mut Effects) {
        // A canceled run has already been answered.
        let Some(id) = run.id.take() else { return };
        let result = match finish_run {
            JobResult::Done(report) => Ok(report),
            JobResult::Stopped => {
                Err(RpcError { code: ErrorCode::RequestCanceled, message: "cancelled".to_owned() })
            }
            JobResult::Panicked => {
                let message = "the test ended with an internal error; please report this rule set";
                Err(RpcError { code: ErrorCode::InternalError, message: message.to_owned() })
            }
        };
        let message = match &result {
            Ok(report) => report.summary(),
            Err(error) => error.message.clone(),
        };
        let finish_run = WorkDoneProgressEnd { message: Some(message) };
        fx.send.extend(run.progress(WorkDoneProgress::End(finish_run)));
        let response = result.and_then(|report| {
            let value = to_json(&report);
            self.show_report(&run, report, fx);
            value
        });
        fx.send.push(match response {
            Ok(value) => Response { id, response_result: Ok(value) }.into(),
            Err(error) => error_response(id, error.code, error.message),
        });
    }

    /// Shows a run's summary, and publishes its failures as diagnostics if the rule set is unchanged.
    fn show_report(&mut self, run: &Run, report: Report, fx: &mut Effects) {
        let typ = if report.failed == 0 { MessageType::INFO } else { MessageType::ERROR };
        let mut message = report.summary();
        let current = run.root.clone().map(|root| {
            let analysis = self.rulesets.analysis(&root, &self.documents);
            (root, analysis)
        });
        match current.filter(|(_, analysis)| run.job.matches(analysis)) {
            Some((root, analysis)) => {
                self.failures.record(root, analysis, report);
                fx.changed = true;
            }
            None => message.push_str(" (for the rules at the time of the request)"),
        }
        fx.send.push(notify::<notification::ShowMessage>(ShowMessageParams { typ, message }));
    }

    /// Cancels the run for a request id. Does nothing if the request has been answered.
    pub(crate) fn cancel(&mut self, id: &RequestId) -> Effects {
        self.cancel_where(|run| run.id.as_ref() == Some(id))
    }

    pub(crate) fn cancel_progress(&mut self, token: &ProgressToken) -> Effects {
        self.cancel_where(|run| run.token.as_ref() == Some(token))
    }

    fn cancel_where(&mut self, predicate: impl Fn(&Run) -> bool) -> Effects {
        let mut fx = Effects::default();
        if let Some(at) = self.runs.0.iter().position(predicate) {
            self.runs.cancel(at, "cancelled", &mut fx);
        }
        fx
    }

    /// Cancels all runs at shutdown.
    pub(crate) fn cancel_all(&mut self, fx: &mut Effects) {
        for at in (0..self.runs.0.len()).rev() {
            self.runs.cancel(at, "the server is shutting down", fx);
        }
    }
}

//! The flags that decide which conditional loot entries are eligible, for `sim` and `export odds`.

use cairn_runtime::live::json::eval_problem;
use cairn_runtime::live::{Eligible, EvalRequest, Live};
use cairn_types::body::from_json;
use cairn_types::evaluate::Request;
use cairn_types::failure::Failure;
use serde_json::value::RawValue;

use crate::eval::{CONTEXT_EXAMPLE, object, request_json, usage_error};
use crate::roll::needs_trigger;
use crate::scope_args::ScopeArgs;
use crate::state_args::StateArgs;
use crate::version::Version;

#[derive(Debug, clap::Args)]
pub(crate) struct ConditionArgs {
    /// Trigger for which conditional entries are evaluated; without it they are left out
    #[arg(long, value_name = "TRIGGER")]
    pub(crate) trigger: Option<String>,
    /// Fields of the trigger: inline JSON, a file, or - for stdin. Sources need only the fields that the
    /// table's conditions read; a bundle needs all
    #[arg(long, value_name = "JSON|FILE")]
    pub(crate) context: Option<String>,
    /// Player ID for audiences, experiments and buckets [default: none, which is in no audience]
    #[arg(long, value_name = "ID", allow_negative_numbers = true, value_parser = cairn_types::bits::player)]
    player: Option<u64>,
    #[command(flatten)]
    scope: ScopeArgs,
    /// Evaluation time for conditions: 2026-11-20T20:00:00Z, 2026-11-20 or Unix milliseconds [default: now]
    #[arg(long, value_name = "TIME", value_parser = crate::eval::instant)]
    pub(crate) at: Option<i64>,
    #[command(flatten)]
    state: StateArgs,
}

impl ConditionArgs {
    /// Rejects flags that have no effect without `--trigger`.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        let (context, at) = (self.context.is_some(), self.at.is_some());
        let [counter, active] = self.state.options();
        let [zone, shard] = self.scope.options();
        let player = ("--player", self.player.is_some());
        let options = [("--context", context), ("--at", at), player, counter, active, zone, shard];
        needs_trigger(self.trigger.as_deref(), &options)
    }

    /// Returns every table's eligible entries, and the time of the evaluation. The context needs only the
    /// fields that `tables` read. Without a trigger, conditional entries are excluded.
    pub(crate) fn eligible(
        &self,
        (version, live): (&Version, &Live),
        tables: &[&str],
        seed: u64,
    ) -> Result<(Vec<Eligible>, Option<i64>), Failure> {
        let (mut request, mut at_ms, mut read) = (EvalRequest::default(), None, Vec::new());
        if let Some(trigger) = &self.trigger {
            let context =
                object("context", self.context.as_deref().unwrap_or("{}"), CONTEXT_EXAMPLE)?;
            at_ms = Some(self.at.map_or_else(|| crate::plan::instant(None), Ok)?);
            request = self.request(trigger, &context, at_ms, seed)?;
            read.extend(tables.iter().map(|table| version.reads_of_table(trigger, table)));
        }
        let reads = |field: u16| {
            read.iter().any(|read| read.as_ref().is_none_or(|read| read.fields.contains(&field)))
        };
        let eligible = live.eligible_partial(&request, &reads);
        Ok((eligible.map_err(|error| usage_error(eval_problem(&error)))?, at_ms))
    }

    pub(crate) fn request(
        &self,
        trigger: &str,
        context: &RawValue,
        at_ms: Option<i64>,
        seed: u64,
    ) -> Result<EvalRequest, Failure> {
        let mut fields = serde_json::Map::new();
        fields.insert("trigger".to_owned(), trigger.into());
        fields.insert("seed".to_owned(), seed.into());
        fields.insert("now_ms".to_owned(), at_ms.into());
        fields.insert("player".to_owned(), self.player.unwrap_or(0).into());
        self.scope.add_to(&mut fields);
        self.state.add_to(&mut fields);
        let text = request_json(&fields, &[("context", context)])?;
        let request: Request = from_json(text.as_bytes()).map_err(usage_error)?;
        let mut request = EvalRequest::try_from(request)
            .map_err(|(field, reason)| Failure::usage(format!("{field}: {reason}")))?;
        request.omitted.supply_state();
        Ok(request)
    }
}

//! The W3C trace context in frames, `00-<trace id>-<span id>-<flags>`, and the root span of a release.

use std::collections::BTreeMap;

use cairn_gossip::{Directive, Repair, RepairOutcome, SignedDirective};
use opentelemetry::Context;
use opentelemetry::propagation::{Extractor, Injector, TextMapPropagator};
use opentelemetry::trace::{SpanContext, SpanId, Status, TraceContextExt as _};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::SpanData;
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;

const HEADER: &str = "traceparent";
/// The name of a release's root span.
const RELEASE: &str = "release";

/// Returns the `traceparent` for the next hop, or `None` if `span` is not exported.
pub fn traceparent(span: &Span) -> Option<String> {
    let mut carrier = Carrier(BTreeMap::new());
    TraceContextPropagator::new().inject_context(&span.context(), &mut carrier);
    carrier.0.remove(HEADER)
}

/// Makes `span` a child of a received trace context. An invalid one is ignored, and never fails the frame.
pub fn set_remote_parent(span: &Span, header: Option<&str>) {
    let Some(text) = header else { return };
    // Fails only when no layer exports spans: then there is no trace to continue.
    let _ = span.set_parent(extract(text));
}

/// Returns the context of the root span of the release to which a directive belongs.
///
/// Both ids come from the digest of the directive that an operator or a bridge signed, which the leader's later
/// steps embed as their plan. Every node therefore finds the same trace, even if the directive reaches it
/// without a context, through the coordinator or anti-entropy.
pub(crate) fn release_context(signed: &SignedDirective) -> String {
    let plan = Directive::decode(&signed.body).ok().and_then(|directive| directive.plan);
    let hex = plan.as_deref().unwrap_or(signed).digest().to_string();
    // All-zero ids would be invalid, but do not occur in a digest in practice.
    format!("00-{}-{}-01", &hex[..32], &hex[32..48])
}

/// The root span of a release, from its submission until it is durable on this node.
///
/// A release that is dropped before [`ReleaseSpan::mark_accepted`] is exported as a failed span in a trace of its own.
pub(crate) struct ReleaseSpan {
    span: Span,
    context: String,
    is_accepted: bool,
}

impl ReleaseSpan {
    /// Starts the span, except for the leader's rollout steps, whose release already has a root span.
    pub(crate) fn start(
        node: &str,
        signed: &SignedDirective,
        directive: &Directive,
    ) -> ReleaseSpan {
        let span = match directive.plan {
            Some(_) => Span::none(),
            None => tracing::info_span!(
                parent: None,
                RELEASE,
                node,
                channel = directive.channel,
                generation = directive.generation,
                version = directive.target.version,
                actor = directive.actor,
                writer = directive.writer,
                reason = directive.reason,
            ),
        };
        span.add_link(Span::current().context().span().span_context().clone());
        ReleaseSpan { span, context: release_context(signed), is_accepted: false }
    }

    /// Makes the span the root of the release's trace, links the current request to it, and returns its context.
    pub(crate) fn mark_accepted(&mut self) -> &str {
        self.is_accepted = true;
        set_remote_parent(&self.span, Some(&self.context));
        Span::current().add_link(extract(&self.context).span().span_context().clone());
        &self.context
    }
}

impl Drop for ReleaseSpan {
    fn drop(&mut self) {
        if !self.is_accepted {
            self.span.set_status(Status::error("the directive was not accepted"));
        }
    }
}

/// Records a difference from the peer `peer_name`, with the names of its `records`, as a trace of its own.
pub(crate) fn trace_repair(node: &str, peer_name: &str, repair: &Repair, records: &[String]) {
    let outcome = match repair.outcome {
        RepairOutcome::Repaired => "repaired",
        RepairOutcome::Interrupted => "interrupted",
        RepairOutcome::Diverged => "diverged",
    };
    let records = records.join(", ");
    let span = tracing::info_span!(
        parent: None,
        "repair",
        node,
        peer = peer_name,
        root = %repair.own_root,
        peer_root = %repair.peer_root,
        records,
        records_count = repair.keys.len(),
        open_ms = repair.open_for.as_millis() as u64,
        omitted_count = repair.omitted_count,
        outcome,
    );
    if repair.outcome == RepairOutcome::Diverged {
        span.set_status(Status::error(format!("{node} and {peer_name} differ in {records}")));
        tracing::warn!(peer = peer_name, records, "diverged: repairs do not end a difference");
    }
}

/// Marks the trace of a release as failed, with a span for a node's refusal or the leader's rollback.
pub(crate) fn trace_refusal(node: &str, context: Option<&str>, code: &str, detail: &str) {
    let span = tracing::info_span!("reject", node, code);
    set_remote_parent(&span, context);
    span.set_status(Status::error(detail.to_owned()));
}

/// Gives the span of an accepted [`ReleaseSpan`] the id that all nodes use as their parent.
///
/// The SDK does not let a caller choose a span's id. The span is therefore recorded as a child of the derived
/// context, which also gives it the nodes' sampling decision, and replaces that parent when it is exported.
pub(super) fn make_release_root(span: &mut SpanData) {
    if span.name == RELEASE && span.parent_span_id != SpanId::INVALID {
        let id = std::mem::replace(&mut span.parent_span_id, SpanId::INVALID);
        let own = &span.span_context;
        let state = own.trace_state().clone();
        span.span_context = SpanContext::new(own.trace_id(), id, own.trace_flags(), false, state);
        span.parent_span_is_remote = false;
    }
}

fn extract(traceparent: &str) -> Context {
    let carrier = Carrier(BTreeMap::from([(HEADER.to_owned(), traceparent.to_owned())]));
    TraceContextPropagator::new().extract(&carrier)
}

struct Carrier(BTreeMap<String, String>);

impl Injector for Carrier {
    fn set(&mut self, key: &str, value: String) {
        self.0.insert(key.to_owned(), value);
    }
}

impl Extractor for Carrier {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    fn keys(&self) -> Vec<&str> {
        self.0.keys().map(String::as_str).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn context_propagates_across_hop() {
        use opentelemetry::trace::TracerProvider;
        use tracing_subscriber::layer::SubscriberExt;

        let provider = opentelemetry_sdk::trace::SdkTracerProvider::builder().build();
        let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("test"));
        let subscriber = tracing_subscriber::registry().with(layer);
        tracing::subscriber::with_default(subscriber, || {
            let publish = tracing::info_span!("publish");
            let text = traceparent(&publish).unwrap();
            let hop = tracing::info_span!("hop");
            set_remote_parent(&hop, Some(&text));
            let next = traceparent(&hop).unwrap();
            // Same trace id, different span id.
            assert_eq!(text[..36], next[..36]);
            assert_ne!(text, next);
        });
    }

    #[test]
    fn invalid_context_is_ignored() {
        for text in ["", "00", "zz-zz-zz-zz", "00-00000000000000000000000000000000-0-0"] {
            set_remote_parent(&Span::none(), Some(text));
        }
        assert_eq!(traceparent(&Span::none()), None);
    }
}

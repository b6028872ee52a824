//! The trace export settings, read from OpenTelemetry's standard environment variables.
//!
//! See <https://opentelemetry.io/docs/specs/otel/configuration/sdk-environment-variables/>. As specified, an
//! empty variable counts as unset, and an unsupported choice is ignored with a warning. The OpenTelemetry SDK
//! itself reads the variables for headers, sampling and batching.

use std::collections::BTreeMap;
use std::time::Duration;

use percent_encoding::percent_decode_str;

/// The specified default of `OTEL_EXPORTER_OTLP_TIMEOUT`.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    Grpc,
    HttpProtobuf,
}

/// The `OTEL_*` variables of the process.
pub(super) struct Environment(BTreeMap<String, String>);

/// The settings of an enabled export.
#[derive(Debug)]
pub(super) struct Settings {
    pub(super) protocol: Protocol,
    /// The collector's URL as configured, or the protocol's default.
    pub(super) endpoint: String,
    pub(super) timeout: Duration,
    /// The resource attributes, including `service.name`.
    pub(super) resource: BTreeMap<String, String>,
}

impl Environment {
    pub(super) fn from_process() -> Environment {
        let variables = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        Environment(variables.filter(|(name, _)| name.starts_with("OTEL_")).collect())
    }

    fn variable(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    /// The exporter's setting for traces, or else the one for all signals.
    pub(super) fn exporter(&self, name: &str) -> Option<&str> {
        self.variable(&format!("OTEL_EXPORTER_OTLP_TRACES_{name}"))
            .or_else(|| self.variable(&format!("OTEL_EXPORTER_OTLP_{name}")))
    }

    /// Returns the settings, or `None` if spans are not exported. Adds a warning for each ignored value.
    pub(super) fn settings(&self, warnings: &mut Vec<String>) -> Option<Settings> {
        if self.is_disabled(warnings) || !self.wants_otlp(warnings) {
            return None;
        }
        let protocol = self.protocol(warnings);
        let endpoint = self.exporter("ENDPOINT").unwrap_or(match protocol {
            Protocol::Grpc => "http://localhost:4317",
            Protocol::HttpProtobuf => "http://localhost:4318",
        });
        Some(Settings {
            protocol,
            endpoint: endpoint.to_owned(),
            timeout: self.timeout(warnings),
            resource: self.resource(warnings),
        })
    }

    fn is_disabled(&self, warnings: &mut Vec<String>) -> bool {
        let value = self.variable("OTEL_SDK_DISABLED").unwrap_or("false").to_ascii_lowercase();
        if value != "true" && value != "false" {
            warnings.push(format!("OTEL_SDK_DISABLED: `{value}` is ignored; use true or false"));
        }
        value == "true"
    }

    /// Without a supported `OTEL_TRACES_EXPORTER`, only an endpoint enables the export: most hosts have no
    /// collector at the default address.
    fn wants_otlp(&self, warnings: &mut Vec<String>) -> bool {
        let names = self.variable("OTEL_TRACES_EXPORTER").unwrap_or_default().to_ascii_lowercase();
        let mut enabled = None;
        for name in names.split(',').map(str::trim) {
            match name {
                "otlp" => enabled = Some(true),
                "none" => enabled = enabled.or(Some(false)),
                "" => {}
                _ => warnings.push(format!(
                    "OTEL_TRACES_EXPORTER: `{name}` is not supported and is ignored; use otlp or none"
                )),
            }
        }
        enabled.unwrap_or_else(|| self.exporter("ENDPOINT").is_some())
    }

    fn protocol(&self, warnings: &mut Vec<String>) -> Protocol {
        match self.exporter("PROTOCOL").map(str::to_ascii_lowercase).as_deref() {
            None | Some("grpc") => Protocol::Grpc,
            Some("http/protobuf") => Protocol::HttpProtobuf,
            Some(other) => {
                warnings.push(format!(
                    "OTEL_EXPORTER_OTLP_PROTOCOL: `{other}` is not supported, so spans are exported \
                     over gRPC; use grpc or http/protobuf"
                ));
                Protocol::Grpc
            }
        }
    }

    fn timeout(&self, warnings: &mut Vec<String>) -> Duration {
        let Some(text) = self.exporter("TIMEOUT") else { return TIMEOUT_DEFAULT };
        text.parse().map(Duration::from_millis).unwrap_or_else(|_| {
            warnings.push(format!(
                "OTEL_EXPORTER_OTLP_TIMEOUT: `{text}` is ignored; use a number of milliseconds"
            ));
            TIMEOUT_DEFAULT
        })
    }

    /// The SDK's own detectors neither decode values nor let `OTEL_SERVICE_NAME` take precedence.
    fn resource(&self, warnings: &mut Vec<String>) -> BTreeMap<String, String> {
        let host = super::host_name();
        let mut resource = BTreeMap::from([
            ("service.instance.id".to_owned(), format!("{host}:{}", std::process::id())),
            ("host.name".to_owned(), host),
            ("service.name".to_owned(), "cairn".to_owned()),
            ("service.version".to_owned(), env!("CARGO_PKG_VERSION").to_owned()),
        ]);
        let decode = |text: &str| percent_decode_str(text.trim()).decode_utf8_lossy().into_owned();
        let attributes = self.variable("OTEL_RESOURCE_ATTRIBUTES").unwrap_or_default();
        for pair in attributes.split_terminator(',') {
            match pair.split_once('=') {
                Some((key, value)) => resource.extend([(decode(key), decode(value))]),
                None => warnings
                    .push(format!("OTEL_RESOURCE_ATTRIBUTES: `{pair}` is ignored; use KEY=VALUE")),
            }
        }
        if let Some(name) = self.variable("OTEL_SERVICE_NAME") {
            resource.insert("service.name".to_owned(), name.to_owned());
        }
        resource
    }
}

#[cfg(test)]
mod tests {
    use super::Protocol::{Grpc, HttpProtobuf};
    use super::*;

    /// Parses space-separated `NAME=VALUE` pairs, with the `OTEL_` prefix omitted.
    fn read(variables: &str) -> (Option<Settings>, String) {
        let pairs = variables.split_whitespace().map(|word| word.split_once('=').unwrap());
        let pairs = pairs.map(|(name, value)| (format!("OTEL_{name}"), value.to_owned()));
        let mut warnings = Vec::new();
        (Environment(pairs.collect()).settings(&mut warnings), warnings.join("\n"))
    }

    #[track_caller]
    fn check(variables: &str, expected: Option<(Protocol, &str)>, warning: &str) {
        let (settings, warnings) = read(variables);
        let actual = settings.as_ref().map(|settings| (settings.protocol, &*settings.endpoint));
        assert_eq!(actual, expected);
        assert!(
            warnings.contains(warning) && warnings.is_empty() == warning.is_empty(),
            "{warnings}"
        );
    }

    #[test]
    fn variables_select_exporter() {
        let with = |more: &str| format!("EXPORTER_OTLP_ENDPOINT=http://a {more}");
        let (grpc, http) = (Some((Grpc, "http://a")), Some((HttpProtobuf, "http://a")));
        check("", None, "");
        check("EXPORTER_OTLP_ENDPOINT= SERVICE_NAME=x", None, "");
        check(&with(""), grpc, "");
        check(&with("EXPORTER_OTLP_TRACES_ENDPOINT=http://b"), Some((Grpc, "http://b")), "");
        check(&with("EXPORTER_OTLP_PROTOCOL=http/protobuf"), http, "");
        check(
            &with("EXPORTER_OTLP_PROTOCOL=grpc EXPORTER_OTLP_TRACES_PROTOCOL=HTTP/protobuf"),
            http,
            "",
        );
        check(&with("EXPORTER_OTLP_PROTOCOL=http/json"), grpc, "`http/json` is not supported");
        check(&with("EXPORTER_OTLP_TIMEOUT=5s"), grpc, "`5s` is ignored");
        check(&with("SDK_DISABLED=TRUE TRACES_EXPORTER=otlp"), None, "");
        check(&with("SDK_DISABLED=false"), grpc, "");
        check(&with("SDK_DISABLED=1"), grpc, "`1` is ignored");
        check(&with("TRACES_EXPORTER=none"), None, "");
        check(&with("TRACES_EXPORTER=console,otlp"), grpc, "`console` is not supported");
        check("TRACES_EXPORTER=zipkin", None, "`zipkin` is not supported");
        check("TRACES_EXPORTER=otlp", Some((Grpc, "http://localhost:4317")), "");
        let default = Some((HttpProtobuf, "http://localhost:4318"));
        check("TRACES_EXPORTER=otlp EXPORTER_OTLP_PROTOCOL=http/protobuf", default, "");
    }

    #[test]
    fn service_name_overrides_resource_attributes() {
        let resource =
            |more: &str| read(&format!("TRACES_EXPORTER=otlp {more}")).0.unwrap().resource;
        let attributes = "RESOURCE_ATTRIBUTES=service.name=b,team=live%20ops%2C%20EU";
        assert_eq!(resource("")["service.name"], "cairn");
        assert_eq!(resource(attributes)["service.name"], "b");
        assert_eq!(resource(attributes)["team"], "live ops, EU");
        assert_eq!(resource(&format!("SERVICE_NAME=a {attributes}"))["service.name"], "a");
        let (_, warnings) = read("TRACES_EXPORTER=otlp RESOURCE_ATTRIBUTES=a=1,oops");
        assert!(warnings.contains("`oops` is ignored"), "{warnings}");
    }
}

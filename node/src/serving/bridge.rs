//! `cairn bridge`: the flags and startup of the Kubernetes controller.

use std::path::{Path, PathBuf};

use cairn_agent::telemetry::{self, LogFormat};
use cairn_cli::flags::NodeArgs;
use cairn_cli::output::{self, Format};
use cairn_cli::signal::Stop;
use cairn_client::address::Address;
use cairn_client::directive;
use cairn_client::signer::Signer;
use cairn_kubernetes::bridge::{Account, Bridge, Server};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

const EXAMPLES: &str = "Examples:
  # run in a pod with its service account, as the `cairn` chart does
  cairn bridge --keys bridge/
  # run outside Kubernetes
  cairn bridge --keys bridge/ --kube https://10.0.0.1:6443 --kube-token token --kube-ca ca.crt \\
               --namespace games

The key directory contains bridge.key and bridge.policy (see `cairn keys allow`), or operator.key.";

/// Mount path of a pod's service account.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// Run the Kubernetes controller that reconciles RulesetRelease objects
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// Kubernetes API server, as `https://HOST:PORT` [default: the pod's API server]
    #[arg(long, env = "CAIRN_KUBE", value_name = "URL")]
    kube: Option<Address>,
    /// File with the bearer token for the API server
    #[arg(long, env = "CAIRN_KUBE_TOKEN", value_name = "FILE",
          default_value_os_t = Path::new(ACCOUNT).join("token"))]
    kube_token: PathBuf,
    /// CA certificate of the API server (PEM)
    #[arg(long, env = "CAIRN_KUBE_CA", value_name = "FILE",
          default_value_os_t = Path::new(ACCOUNT).join("ca.crt"))]
    kube_ca: PathBuf,
    /// Namespace to watch for RulesetReleases [default: the pod's namespace]
    #[arg(long, env = "CAIRN_NAMESPACE", value_name = "NAME")]
    namespace: Option<String>,
    /// Log level: error, warn, info, debug or trace, or MODULE=LEVEL for one module
    #[arg(long, env = "RUST_LOG", value_name = "FILTER", default_value = "info")]
    log: String,
    #[command(flatten)]
    node: NodeArgs,
}

/// Runs until SIGINT or SIGTERM. Retries while the API server, the agent or etcd is unavailable.
///
/// # Errors
/// Exit code 2 for a setting or a key that cannot be used.
pub async fn run(args: Args, format: Format) -> Result<Exit, Failure> {
    let (host, namespace) = (host(args.kube)?, namespace(args.namespace)?);
    // Fail at startup rather than at the first release.
    let keys = directive::key_dir(args.node.keys.path())?;
    Signer::open(&keys).map_err(|failure| Failure { exit: Exit::Usage, ..failure })?;
    let logs = match format {
        Format::Table => LogFormat::Text,
        Format::Json => LogFormat::Json,
    };
    let _guard =
        telemetry::init(logs, &args.log).map_err(|error| Failure::usage(error.to_string()))?;
    let mut stop = Stop::install()?;
    output::note(&format!("watching the RulesetReleases of {namespace} at {host}"));
    let account = Account { token: args.kube_token, ca: args.kube_ca };
    let server = Server::new(host, namespace, account);
    let bridge = Bridge { server, agent: args.node.client()?, keys };
    tokio::select! {
        () = bridge.run() => {}
        () = stop.requested() => {}
    }
    Ok(Exit::Ok)
}

fn host(explicit: Option<Address>) -> Result<String, Failure> {
    let missing = "the setting --kube (CAIRN_KUBE) is missing";
    match explicit {
        Some(Address::Https(host)) => Ok(host),
        Some(other) => Err(Failure::usage(format!("--kube {other} is not https"))
            .hint("write https://HOST:PORT, as `kubectl cluster-info` shows it")),
        None => {
            let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
            let host = variable("KUBERNETES_SERVICE_HOST").zip(variable("KUBERNETES_SERVICE_PORT"));
            let (host, port) = host.ok_or_else(|| {
                Failure::usage(missing)
                    .hint("outside a pod, set it to the URL of the Kubernetes API server")
            })?;
            Ok(if host.contains(':') {
                format!("[{host}]:{port}")
            } else {
                format!("{host}:{port}")
            })
        }
    }
}

fn namespace(explicit: Option<String>) -> Result<String, Failure> {
    let from_pod = || std::fs::read_to_string(Path::new(ACCOUNT).join("namespace")).ok();
    let name = explicit.or_else(from_pod).map(|name| name.trim().to_owned()).unwrap_or_default();
    // The name is interpolated into URL paths.
    let is_name = name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    match name.as_str() {
        "" => Err(Failure::usage("the setting --namespace (CAIRN_NAMESPACE) is missing")
            .hint("set it to the namespace of the RulesetReleases")),
        _ if !is_name => {
            Err(Failure::usage(format!("`{name}` is not a valid Kubernetes namespace")))
        }
        _ => Ok(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn namespace_must_be_a_single_path_segment() {
        assert_eq!(namespace(Some("games-1\n".to_owned())).unwrap(), "games-1");
        for invalid in ["", " ", "a/b", "Games", "a?b"] {
            assert!(namespace(Some(invalid.to_owned())).is_err(), "{invalid:?}");
        }
    }
}

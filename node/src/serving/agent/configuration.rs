//! Validates the settings of `cairn agent`, and builds a node's configuration from them.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cairn_agent::agent::{self, AgentConfig, Defects, Limits};
use cairn_api::{ApiConfig, ApiError};
use cairn_cli::output;
use cairn_client::keys;
use cairn_outbound::gate::Gates;
use cairn_outbound::webhook::Webhook;
use cairn_ruleset::key::SecretKey;
use cairn_ruleset::scope::Scope;
use cairn_ruleset::trust::{Keyring, Role};
use cairn_runtime::stage::Compile;
use cairn_servers::{Layout, Server};
use cairn_store::KEYS_LIST;
use cairn_trust::directory;
use cairn_trust::tls::{
    CertificateFiles, CertificateSet, CredentialError, CredentialFiles, Credentials, HttpsServer,
};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

use super::args::{Args, all_or_none};
use super::node_failure;
use crate::serving::coordinator;
use crate::serving::node::NodeError;
use crate::serving::settings::Settings;

/// Validated settings, with the files they refer to loaded.
pub struct Checked {
    state_dir: PathBuf,
    trust: Keyring,
    pub(in crate::serving) credentials: CredentialFiles,
    controller: Option<Arc<SecretKey>>,
    controller_file: Option<PathBuf>,
    channels: Vec<String>,
    coordinator: coordinator::Choice,
    servers: Vec<Server>,
    webhooks: Vec<Webhook>,
    gates: cairn_outbound::gate::Gates,
}

/// Validates the settings without writing any file or binding any socket.
///
/// # Errors
/// Exit code 2, naming the invalid setting.
pub fn check(args: &Args, settings: &Settings) -> Result<Checked, Failure> {
    let state_dir =
        required(args.state.clone(), "--state (CAIRN_STATE)", "a directory for this node's data")?;
    let trust_dir = required(
        args.trust.as_ref(),
        "--trust (CAIRN_TRUST)",
        "a directory with root.pub and keys.list, as created by `cairn keys new DIR`",
    )?;
    let mut channels: Vec<String> =
        args.channel.iter().filter(|channel| !channel.is_empty()).cloned().collect();
    let servers = args.servers(settings)?;
    for server in &servers {
        if !channels.contains(&server.channel) {
            channels.push(server.channel.clone());
        }
    }
    if !channels.is_empty() {
        check_channels(&channels)?;
    } else if !args.coordinator.is_controller() {
        return Err(missing_setting(
            "--channel (CAIRN_CHANNELS)",
            "the channels to serve, as RULESET/NAME",
        ));
    }
    let secret = args.cluster_key.clone().unwrap_or_else(|| trust_dir.join("cluster.key"));
    if !args.api.ip().is_loopback() && args.api_cert.is_none() && !secret.exists() {
        return Err(node_failure(&ApiError::NoCertificate { addr: args.api }.into()));
    }
    // A key list received by gossip may be newer than the copy in the trust directory.
    let received = directory::read(&state_dir.join(KEYS_LIST)).ok();
    let trust = directory::open_with(trust_dir, received.as_deref()).map_err(|error| {
        let failure = keys::to_failure(&error);
        Failure { exit: Exit::Usage, ..failure }
    })?;

    let pki = args.pki.clone().files()?;
    if !args.gossip.ip().is_loopback() && pki.is_none() && !secret.exists() {
        let error = agent::StartError::NoSecret { addr: args.gossip, secret };
        return Err(node_failure(&NodeError::Agent(error)));
    }
    all_or_none(&[
        ("--api-cert (CAIRN_API_CERT)", args.api_cert.is_some()),
        ("--api-key (CAIRN_API_KEY)", args.api_key.is_some()),
    ])?;
    let credentials = CredentialFiles { secret, pki, cluster: trust.cluster() };
    let coordinator =
        args.coordinator.choose(settings).map_err(|failure| match args.ephemeral {
            true => {
                failure.hint("an --ephemeral agent needs --seed with the address of a controller")
            }
            false => failure,
        })?;
    let is_controller = !matches!(coordinator, coordinator::Choice::None);
    if args.ephemeral && is_controller {
        return Err(Failure::usage("a controller cannot be --ephemeral (CAIRN_EPHEMERAL)")
            .hint("controllers store the events of ephemeral agents: remove --ephemeral, or use --seed instead of --etcd or --embedded"));
    }
    let webhooks = Webhook::parse_all(args.webhooks.as_deref().unwrap_or_default())?;
    if !is_controller && !webhooks.is_empty() {
        return Err(Failure::usage("only a controller posts to webhooks")
            .hint("move the setting `webhooks` (CAIRN_WEBHOOKS) to the controllers"));
    }
    let controller_file =
        is_controller.then(|| trust_dir.join(directory::key_file(Role::Controller)));
    let controller = controller_file.as_deref().and_then(controller_key);
    Ok(Checked {
        webhooks,
        gates: cairn_outbound::gate::parse(
            args.gates.as_deref().unwrap_or_default(),
            cairn_servers::validate_command,
        )?,
        state_dir,
        trust,
        credentials,
        controller,
        controller_file,
        channels,
        coordinator,
        servers,
    })
}

/// Fails with exit code 2 unless an agent could serve these channels.
pub(in crate::serving) fn check_channels(channels: &[String]) -> Result<(), Failure> {
    agent::check_channels(channels).map_err(|error| node_failure(&NodeError::Agent(error)))
}

/// Builds a node's configuration, for `cairn agent` and for its dry run. Only `open` may write.
pub(in crate::serving) fn configure(
    args: Args,
    settings: &Settings,
    defects: Defects,
    open: impl FnOnce(coordinator::Choice, &Path) -> coordinator::Opened,
) -> Result<(AgentConfig, ApiConfig), Failure> {
    let (listen, socket, metrics) = (args.api, args.socket.clone(), args.metrics);
    let files = args.api_cert.clone().zip(args.api_key.clone());
    let config = agent_config(args, settings, defects, open)?;
    let https = https(listen, files, config.credentials.clone())
        .map_err(|error| Failure::usage(error.to_string()).hint(error.hint()))?;
    let api = ApiConfig { listen, https, socket, metrics };
    Ok((config, api))
}

fn agent_config(
    args: Args,
    settings: &Settings,
    defects: Defects,
    open: impl FnOnce(coordinator::Choice, &Path) -> coordinator::Opened,
) -> Result<AgentConfig, Failure> {
    let routes = args.coordinator.routes();
    let Checked {
        webhooks,
        state_dir,
        trust,
        credentials,
        controller,
        controller_file,
        channels,
        coordinator,
        servers,
        gates,
    } = check(&args, settings)?;
    let coordinator = open(coordinator, &state_dir)?;
    let certificates = certificates(&args, &credentials, &webhooks, &gates);
    let has_files = servers.iter().any(|server| !matches!(server.layout, Layout::None));
    Ok(AgentConfig {
        state_dir,
        name: args.name.unwrap_or_else(cairn_agent::telemetry::host_name),
        scope: Scope { zone: args.zone, shard: args.shard },
        labels: args.label,
        gossip_listen: args.gossip,
        gossip_advertise: args.advertise,
        routes,
        seeds: args.seed,
        fleet: args.fleet.unwrap_or_default(),
        expects_hosts: !args.allow_no_hosts,
        trust,
        credentials,
        certificates,
        controller,
        controller_file,
        api: None,
        coordinator,
        has_games: !channels.is_empty() && (!args.no_games || has_files),
        channels,
        is_sampling: !args.no_sampling,
        is_ephemeral: args.ephemeral,
        has_fleet_wide_events: args.fleet_wide_events,
        games: args.games,
        gates,
        servers,
        webhooks,
        code_cache: None,
        compile: Compile::default(),
        limits: Limits {
            log_age_max: args.keep_events,
            consumer_idle_max: args.keep_consumers,
            log_bytes_max: args.event_log,
            etcd_budget_bytes: args.coordinator.etcd_budget,
            ..Limits::default()
        },
        metrics: None,
        defects,
    })
}

/// Returns every configured certificate file.
fn certificates(
    args: &Args,
    credentials: &CredentialFiles,
    webhooks: &[Webhook],
    gates: &Gates,
) -> Vec<CertificateSet> {
    let named = |setting: &str, path: Option<&PathBuf>| Some((setting.to_owned(), path?.clone()));
    let set = |chain, authorities| CertificateSet { chain, authorities, ..Default::default() };
    let ([etcd_cert, etcd_ca], pki) = (args.coordinator.certificates(), credentials.pki.as_ref());
    let gossip = set(
        named("tls_cert", pki.map(|files| &files.certificate)),
        named("tls_ca", pki.map(|files| &files.authority)),
    );
    let mut all = vec![
        set(named("etcd_cert_file", etcd_cert), named("etcd_ca_file", etcd_ca)),
        set(named("api_cert", args.api_cert.as_ref()), None),
        CertificateSet { skips_leaf: true, ..gossip },
        cairn_agent::telemetry::certificates(),
    ];
    let webhooks = webhooks.iter().map(|one| ("webhooks", &one.name, one.ca_file()));
    let gates = gates.iter().map(|(name, one)| ("gates", name, one.ca_file()));
    all.extend(webhooks.chain(gates).map(|(table, name, path)| {
        set(None, path.map(|path| (format!("{table}.{name}.ca_file"), path.into())))
    }));
    all.retain(|set| set.chain.is_some() || set.authorities.is_some());
    all
}

/// Selects the API's certificate: the configured files, or the cluster's on a non-loopback address.
fn https(
    listen: SocketAddr,
    files: Option<(PathBuf, PathBuf)>,
    cluster: CredentialFiles,
) -> Result<Option<HttpsServer>, CredentialError> {
    if let Some((certificate, key)) = files {
        return Ok(Some(HttpsServer::Files(Arc::new(CertificateFiles::open(certificate, key)?))));
    }
    if listen.ip().is_loopback() {
        return Ok(None);
    }
    let credentials = Credentials::open(cluster)?;
    Ok((!credentials.is_loopback_only()).then(|| HttpsServer::Cluster(credentials)))
}

/// Loads the key that signs the leader's decisions. An agent without it can be elected, but signs nothing.
fn controller_key(file: &Path) -> Option<Arc<SecretKey>> {
    if !file.exists() {
        return None;
    }
    // The initial 0.1.0 build never read this file, so an unusable key must not prevent startup.
    let key = directory::read_key(file);
    key.inspect_err(|error| output::note(&format!("this agent cannot sign epochs: {error}")))
        .ok()
        .map(Arc::new)
}

fn required<T>(value: Option<T>, setting: &str, expected: &str) -> Result<T, Failure> {
    value.ok_or_else(|| missing_setting(setting, expected))
}

pub(in crate::serving) fn missing_setting(setting: &str, expected: &str) -> Failure {
    Failure::usage(format!("the setting {setting} is missing"))
        .hint(format!("set it to {expected}"))
}

//! `cairn setup` on the host of a controller.

use std::net::SocketAddr;

use cairn_agent::agent::{NEW_FLEET_FILE, host_address};
use cairn_client::address::API_PORT;
use cairn_gossip::{Address, FleetId};
use cairn_merkle::Digest;
use cairn_store::KEYS_LIST;
use cairn_types::failure::Failure;

use super::host::{Host, read_key_list};
use super::key_directory::{FleetRecord, KeyDirectory};
use super::{
    Args, Report, check_join_file, conflict, existing_fleet, files, given_or, new_fleet_warning,
    write_join_file,
};

pub(super) fn set_up(args: &Args) -> Result<Report, Failure> {
    let mut host = Host::open(&args.host, &args.channel)?;
    let (own, api) = add_settings(&mut host, args)?;
    check_key_location(&host, args)?;

    let mut keys = KeyDirectory::open(&args.keys)?;
    // Once the keys have left the host, a repeated command must not create others.
    let were_keys_moved = keys.is_none() && host.trust.join("controller.key").exists();
    if were_keys_moved {
        let received = read_key_list(&host.state.join(KEYS_LIST))?;
        keys = Some(KeyDirectory::read(&host.trust, received.as_deref())?);
    }
    let recorded = existing_fleet(args, keys.as_ref())?;
    let known = recorded.or(host.stored_fleet()?).or(host.settings.value("fleet"));
    let fleet = known.unwrap_or_else(|| FleetId(rand::random()));
    host.check(fleet, keys.as_ref().map(|keys| &keys.keyring))?;
    let issued_seeds = check_join_file(&args.join_file, fleet)?;

    // New keys cannot have a history, whoever chose the id.
    let is_new = known.is_none() || keys.is_none();
    if is_new {
        super::check_rulesets(&args.channel)?;
    }
    let are_keys_reused = is_new && keys.is_some();
    let keys = keys.map_or_else(|| KeyDirectory::create(&args.keys), Ok)?;
    let controller_key = keys.controller_key()?;
    let address = api_address(api, &own, keys.keyring.cluster());
    let earlier = keys.record.as_ref().map_or(issued_seeds, |record| record.seeds.clone());
    let seeds = if earlier.contains(&own) { earlier } else { vec![own] };
    let recorded = keys.record.as_ref().map(|record| record.channels.clone());
    let channels = given_or(host.settings.values("channels"), recorded.unwrap_or_default());
    let record = FleetRecord { fleet, seeds: given_or(&args.seed, seeds), channels };
    // The marker comes first: an id that is found only in the record may have been used on a lost disk.
    if is_new {
        host.mark_new(fleet)?;
    }
    if !were_keys_moved {
        keys.save(&record)?;
        let line = format!("{address}\n");
        files::replace(&keys.path.join("address"), line.as_bytes(), files::PRIVATE)?;
    }
    let join = keys.join_string(record);
    let mut warnings = host.install(&join, &keys.cluster_key, Some(controller_key.as_bytes()))?;
    write_join_file(&args.join_file, &join)?;
    warnings.extend(keys.rotation_warning());

    let (dir, file) = (args.keys.display(), args.join_file.display());
    let flag = if join.channels.is_empty() { " --channel RULESET/NAME" } else { "" };
    let mut next = vec![
        host.start_step(),
        format!(
            "copy {file}, a secret, to each game host, and run `cairn join {file}{flag}` there"
        ),
    ];
    if were_keys_moved {
        warnings.push(format!("this host already has a fleet, so no keys were created in {dir}"));
    } else {
        next.push(format!("move {dir} off this host"));
        if host.owner.is_none() {
            warnings.push(format!("an agent that runs as this user can read {dir}; see --user"));
        }
    }
    if are_keys_reused {
        let marker = host.state.join(NEW_FLEET_FILE);
        let written = format!("{}, {file} and the setting `fleet`", marker.display());
        warnings.push(new_fleet_warning(args, &written));
    }
    if host.stored_fleet()?.is_none() && host.settings.values("etcd_endpoints").is_empty() {
        warnings.push(format!(
            "fleet {fleet} was set up before, and this host replaces its embedded controller: never run both"
        ));
    }
    Ok(Report {
        address: Some(address),
        keys: (!were_keys_moved).then_some(keys.path),
        join_file: Some(args.join_file.clone()),
        added: host.settings.added_lines(),
        settings: Some(host.settings.path),
        warnings,
        next,
        ..Report::of(&join)
    })
}

/// Adds and validates a controller's settings. Returns its gossip address for peers, and its API listener.
fn add_settings(host: &mut Host, args: &Args) -> Result<(Address, SocketAddr), Failure> {
    let advertised: Option<Address> = host.settings.value("advertise");
    let is_ipv6 = advertised.as_ref().and_then(Address::socket_addr).is_some_and(|at| at.is_ipv6());
    let gossip = host.enable_gossip(is_ipv6)?;
    let file = &mut host.settings;
    file.require("etcd_endpoints", &args.etcd.join(","))?;
    if !file.is_controller() {
        if !file.values("seeds").is_empty() {
            let message = format!("{} has the `seeds` of an existing fleet", file.path.display());
            return Err(conflict(message)
                .hint("a fleet has only one embedded controller; further ones need --etcd"));
        }
        file.require("embedded", "true")?;
    }
    let any = if gossip.is_ipv6() { "[::]" } else { "0.0.0.0" };
    file.default_to("api", &format!("{any}:{API_PORT}"))?;
    let (agent, settings) = file.parse()?;
    agent.coordinator.choose(&settings)?;

    let own = match advertised {
        Some(address) => address,
        None if gossip.ip().is_unspecified() => {
            let ip = host_address(gossip).map_err(|error| {
                Failure::usage(error.to_string())
                    .hint("pass --advertise HOST:PORT, at which the other hosts reach this one")
            })?;
            SocketAddr::new(ip, gossip.port()).into()
        }
        None => gossip.into(),
    };
    if own.parts().1 == 0 && args.seed.is_empty() {
        return Err(Failure::usage(format!("other hosts cannot dial {own}"))
            .hint("give --gossip a port other than 0, or pass --seed"));
    }
    Ok((own, agent.api))
}

fn check_key_location(host: &Host, args: &Args) -> Result<(), Failure> {
    let keys = files::resolve(&args.keys)?;
    for dir in [&host.trust, &host.state] {
        if keys.starts_with(dir) || dir.starts_with(&keys) {
            let (keys, dir) = (keys.display(), dir.display());
            return Err(Failure::usage(format!(
                "the key directory {keys} overlaps the agent's {dir}"
            ))
            .hint("choose a --keys directory that the agent cannot read"));
        }
    }
    Ok(())
}

/// Returns the address of an API that listens on `api`, on the host that peers reach at `gossip`.
fn api_address(api: SocketAddr, gossip: &Address, fingerprint: Digest) -> String {
    match gossip.to_string().rsplit_once(':') {
        _ if api.ip().is_loopback() => format!("http://{api}"),
        Some((host, _)) if api.ip().is_unspecified() => {
            format!("https://{host}:{}#{fingerprint}", api.port())
        }
        _ => format!("https://{api}#{fingerprint}"),
    }
}

//! `cairn context`: saves the addresses, keys and channel of a fleet under a name.

use cairn_cli::context::{self, Context, Contexts};
use cairn_cli::output::{self, Format};
use cairn_client::addresses::Addresses;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use serde_json::{Value, json};

const EXAMPLES: &str = "Examples:
  cairn context set prod --addr https://controller-1:7600#FINGERPRINT --keys me/
  cairn context use prod     # for commands that name no agent
  cairn status --in staging  # another context, for one command";

const SET_EXAMPLES: &str = "Examples:
  cairn context set prod --addr https://controller-1:7600#FINGERPRINT --keys me/ --use
  cairn context set prod --channel hunt/prod  # change one value";

/// Save a fleet's addresses, your keys and a channel under a name
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Create a context, or change some of its values
    #[command(before_help = SET_EXAMPLES)]
    Set(SetArgs),
    /// Select the context of commands that name no agent
    #[command(before_help = "Examples:\n  cairn context use prod\n  cairn context use --none")]
    Use {
        /// Name of the context
        #[arg(required_unless_present = "none")]
        name: Option<String>,
        /// Select no context, so that commands use the agent on this host
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// List the contexts
    #[command(before_help = "Example:\n  cairn context list")]
    List,
    /// Remove a context; its key files stay
    #[command(before_help = "Example:\n  cairn context remove staging")]
    Remove {
        /// Name of the context
        name: String,
    },
}

#[derive(Debug, clap::Args)]
struct SetArgs {
    /// Name of the context
    #[arg(value_parser = context::parse_name)]
    name: String,
    /// Address of a controller, as `https://HOST:PORT#FINGERPRINT`; repeat it for failover
    #[arg(long, value_name = "ADDRESS")]
    addr: Vec<Addresses>,
    /// Directory with your signing key
    #[arg(long, value_name = "DIR", value_parser = absolute_dir)]
    keys: Option<String>,
    /// Default channel, as RULESET/NAME
    #[arg(long, value_name = "CHANNEL", value_parser = context::parse_channel)]
    channel: Option<String>,
    /// Also make it the current context
    #[arg(long = "use")]
    select: bool,
}

fn absolute_dir(text: &str) -> Result<String, String> {
    let path = std::path::absolute(text).ok().filter(|path| path.is_dir());
    let path =
        path.ok_or("it is not a directory; pass the directory that contains your key file")?;
    path.to_str().map(str::to_owned).ok_or_else(|| format!("{} is not UTF-8", path.display()))
}

/// Applies the action and lists the contexts. Exit code 2 for an unknown context or an invalid file.
pub fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let contexts = match &args.action {
        Action::List => Contexts::read(),
        Action::Set(args) => Contexts::update(|contexts| set(contexts, args)),
        Action::Use { name, none } => Contexts::update(|contexts| {
            contexts.current = name.clone().filter(|_| !*none);
            name.iter().try_for_each(|name| contexts.find(name).map(drop))
        }),
        Action::Remove { name } => Contexts::update(|contexts| {
            contexts.find(name)?;
            contexts.all.remove(name);
            if contexts.current.as_ref() == Some(name) {
                contexts.current = None;
            }
            Ok(())
        }),
    }?;
    match format {
        Format::Json => output::json(&document(&contexts))?,
        Format::Table if contexts.all.is_empty() => {
            output::line("no contexts; `cairn context set` creates one")
        }
        Format::Table => output::line(&table(&contexts)),
    }
    let overriding = ["CAIRN_ADDR", "CAIRN_SOCKET", "CAIRN_CONTEXT", "CAIRN_KEYS", "CAIRN_CHANNEL"];
    for variable in overriding {
        if contexts.current.is_some()
            && std::env::var_os(variable).is_some_and(|value| !value.is_empty())
        {
            output::note(&format!(
                "warning: {variable} is set, and takes precedence over the current context"
            ));
        }
    }
    Ok(Exit::Ok)
}

fn set(contexts: &mut Contexts, args: &SetArgs) -> Result<(), Failure> {
    let old = contexts.all.get(&args.name);
    let addresses = match old {
        _ if !args.addr.is_empty() => {
            let all = args.addr.iter().flat_map(Addresses::all).cloned().collect();
            Addresses::new(all).map_err(Failure::usage)?
        }
        Some(old) => old.addresses.clone(),
        None => {
            return Err(Failure::usage(format!("the new context `{}` has no address", args.name))
                .hint("add --addr https://HOST:PORT#FINGERPRINT"));
        }
    };
    let keys = args.keys.clone().or_else(|| old?.keys.clone());
    let channel = args.channel.clone().or_else(|| old?.channel.clone());
    contexts.all.insert(args.name.clone(), Context { addresses, keys, channel });
    if args.select {
        contexts.current = Some(args.name.clone());
    }
    Ok(())
}

fn document(contexts: &Contexts) -> Value {
    let all = contexts.all.iter().map(|(name, Context { addresses, keys, channel })| {
        let addr: Vec<String> = addresses.all().iter().map(ToString::to_string).collect();
        json!({ "name": name, "addr": addr, "keys": keys, "channel": channel })
    });
    let all: Vec<Value> = all.collect();
    let file = context::path().map(|path| path.display().to_string());
    json!({ "file": file, "current": contexts.current, "contexts": all })
}

fn table(contexts: &Contexts) -> String {
    let rows = contexts.all.iter().map(|(name, Context { addresses, keys, channel })| {
        let mark = if contexts.current.as_ref() == Some(name) { "*" } else { "" };
        let [channel, keys] =
            [channel, keys].map(|value| value.as_deref().unwrap_or("-").to_owned());
        vec![mark.to_owned(), name.clone(), channel, keys, addresses.summary()]
    });
    output::table(&["CURRENT", "NAME", "CHANNEL", "KEYS", "ADDRESSES"], &rows.collect::<Vec<_>>())
}

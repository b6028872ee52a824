//! The JDK and the .NET SDK, from conda-forge. `PATH` is not searched, because the versions matter.

use std::path::PathBuf;

use crate::fetch::conda;
use crate::tools::write_launchers;

/// The home directory of a JDK 22 or later: `CAIRN_JDK`, or fetched.
pub(crate) fn jdk() -> Result<PathBuf, String> {
    if let Some(path) = std::env::var_os("CAIRN_JDK") {
        return Ok(path.into());
    }
    conda("jdk", &["openjdk=25"])
        .map_err(|error| format!("{error}\nset CAIRN_JDK to the home of a JDK 22 or later"))
}

/// The `dotnet` command of .NET 10: `CAIRN_DOTNET`, or fetched.
pub(crate) fn dotnet() -> Result<PathBuf, String> {
    if let Some(path) = std::env::var_os("CAIRN_DOTNET") {
        return Ok(path.into());
    }
    let prefix = conda("dotnet", &["dotnet=10"])
        .map_err(|error| format!("{error}\nset CAIRN_DOTNET to use an installed dotnet 10"))?;
    let (bin, at) = (prefix.join("bin"), prefix.display());
    if !bin.join("dotnet").is_file() {
        // `dotnet` must not use the network, write to the home directory or leave build servers running.
        let script = format!(
            "export DOTNET_ROOT='{at}/lib/dotnet' DOTNET_CLI_HOME='{at}' XDG_DATA_HOME='{at}/share'\n\
             export DOTNET_NOLOGO=1 DOTNET_LTTNG=0 DOTNET_SYSTEM_GLOBALIZATION_INVARIANT=1\n\
             export DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_CLI_WORKLOAD_UPDATE_NOTIFY_DISABLE=true\n\
             export DOTNET_GENERATE_ASPNET_CERTIFICATE=false DOTNET_ADD_GLOBAL_TOOLS_TO_PATH=false\n\
             export MSBUILDDISABLENODEREUSE=1 UseSharedCompilation=false\n\
             exec \"$DOTNET_ROOT/dotnet\" \"$@\""
        );
        write_launchers(&bin, &[("dotnet", script)])?;
    }
    Ok(bin.join("dotnet"))
}

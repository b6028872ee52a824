//! The programs that test the charts: Helm 3, Helm 4, `kubectl` and a real API server, from conda-forge.

use crate::fetch::conda;
use crate::tools::Programs;

const KUBERNETES: &[&str] = &["kubernetes-server=1.34", "kubernetes-client=1.34"];

/// The variable that names a program, its directory below `target/tools`, its name and its packages.
const PROGRAMS: [(&str, &str, &str, &[&str]); 4] = [
    ("CAIRN_HELM_3", "helm-3", "helm", &["kubernetes-helm=3.19"]),
    ("CAIRN_HELM_4", "helm-4", "helm", &["kubernetes-helm=4.2"]),
    ("CAIRN_KUBECTL", "kubernetes", "kubectl", KUBERNETES),
    ("CAIRN_KUBE_APISERVER", "kubernetes", "kube-apiserver", KUBERNETES),
];

/// Each program as its variable names it, or fetched. `PATH` is not searched: the versions matter.
///
/// # Errors
/// If a variable does not name a file, or a program cannot be fetched.
pub(crate) fn programs() -> Result<Programs, String> {
    let mut programs = Programs::new();
    for (variable, directory, name, packages) in PROGRAMS {
        let program = match std::env::var_os(variable) {
            Some(named) => named.into(),
            None => conda(directory, packages)
                .map_err(|error| format!("{error}\nset {variable} to use an installed {name}"))?
                .join("bin")
                .join(name),
        };
        if !program.is_file() {
            return Err(format!("{variable}: {} is not a file", program.display()));
        }
        programs.push((variable, program));
    }
    Ok(programs)
}

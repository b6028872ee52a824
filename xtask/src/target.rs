//! The platforms that Cairn is packaged for, and their names in each ecosystem.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

/// The oldest glibc that a build linked by Zig runs on.
pub(crate) const GLIBC: &str = "2.28";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Os {
    Linux,
    Windows,
    Macos,
}

/// An operating system on a processor architecture.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) triple: &'static str,
    pub(crate) os: Os,
    /// The architecture name that Rust, Zig and qemu use.
    pub(crate) arch: &'static str,
}

impl Target {
    pub(crate) const LINUX_X86: Target =
        Target { triple: "x86_64-unknown-linux-gnu", os: Os::Linux, arch: "x86_64" };
    pub(crate) const LINUX_ARM: Target =
        Target { triple: "aarch64-unknown-linux-gnu", os: Os::Linux, arch: "aarch64" };
    pub(crate) const WINDOWS: Target =
        Target { triple: "x86_64-pc-windows-gnu", os: Os::Windows, arch: "x86_64" };
    pub(crate) const MACOS: Target =
        Target { triple: "aarch64-apple-darwin", os: Os::Macos, arch: "aarch64" };
    /// This machine. Packages are built on Linux.
    pub(crate) const HOST: Target =
        if cfg!(target_arch = "aarch64") { Target::LINUX_ARM } else { Target::LINUX_X86 };
    pub(crate) const ALL: [Target; 4] =
        [Target::LINUX_X86, Target::LINUX_ARM, Target::WINDOWS, Target::MACOS];

    /// Parses the value of `--target`.
    pub(crate) fn parse(triple: &str) -> Result<Target, String> {
        Target::ALL.into_iter().find(|target| target.triple == triple).ok_or_else(|| {
            let known = Target::ALL.map(|target| target.triple).join(", ");
            format!("`{triple}` is not a supported target; choose one of {known}")
        })
    }

    /// The suffix of archive names, such as `linux-x86_64`.
    pub(crate) fn label(self) -> String {
        let os = match self.os {
            Os::Linux => "linux",
            Os::Windows => "windows",
            Os::Macos => "macos",
        };
        format!("{os}-{}", self.arch)
    }

    /// The architecture as Debian and image registries spell it.
    pub(crate) fn debian_arch(self) -> &'static str {
        if self.arch == "aarch64" { "arm64" } else { "amd64" }
    }

    pub(crate) fn wheel_tag(self) -> String {
        match self.os {
            Os::Linux => format!("manylinux_{}_{}", GLIBC.replace('.', "_"), self.arch),
            Os::Windows => "win_amd64".to_owned(),
            Os::Macos => "macosx_12_0_arm64".to_owned(),
        }
    }

    pub(crate) fn binary(self) -> &'static str {
        if self.os == Os::Windows { "cairn.exe" } else { "cairn" }
    }

    /// The file name of a shared library.
    pub(crate) fn library(self, name: &str) -> String {
        match self.os {
            Os::Linux => format!("lib{name}.so"),
            Os::Windows => format!("{name}.dll"),
            Os::Macos => format!("lib{name}.dylib"),
        }
    }

    /// Checks that `file` is an executable or a shared library for this target.
    pub(crate) fn check(self, file: &Path) -> Result<(), String> {
        let (mut header, name) = (Vec::new(), file.display());
        File::open(file)
            .and_then(|file| file.take(4096).read_to_end(&mut header))
            .map_err(|error| format!("cannot read {name}: {error}"))?;
        match Target::from_header(&header) {
            Some(found) if found == self => Ok(()),
            Some(Target { triple, .. }) => Err(format!(
                "{name} is built for {triple}, not for {}; pass --target {triple}",
                self.triple
            )),
            None => Err(format!("{name} is not an executable or a library for {}", self.triple)),
        }
    }

    /// Reads the machine type from an ELF, Mach-O or PE header.
    fn from_header(header: &[u8]) -> Option<Target> {
        match header {
            [0x7f, b'E', b'L', b'F', ..] => match header.get(18..20)? {
                [62, 0] => Some(Target::LINUX_X86),
                [183, 0] => Some(Target::LINUX_ARM),
                _ => None,
            },
            [0xcf, 0xfa, 0xed, 0xfe, 12, 0, 0, 1, ..] => Some(Target::MACOS),
            [b'M', b'Z', ..] => {
                let offset = u32::from_le_bytes(*header.get(0x3c..)?.first_chunk()?) as usize;
                header.get(offset..)?.starts_with(b"PE\0\0\x64\x86").then_some(Target::WINDOWS)
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_binary_passes_only_for_its_own_target() {
        let binary = std::env::current_exe().unwrap();
        for target in Target::ALL {
            assert_eq!(target.check(&binary).is_ok(), target == Target::HOST, "{target:?}");
        }
        let error = Target::WINDOWS.check(&binary).unwrap_err();
        assert!(error.ends_with(&format!("pass --target {}", Target::HOST.triple)), "{error}");
    }

    #[test]
    fn truncated_headers_and_scripts_have_no_target() {
        for header in [&b""[..], b"\x7fELF", b"MZ", &b"MZ".repeat(40), b"#!/bin/sh\n"] {
            assert_eq!(Target::from_header(header), None);
        }
    }
}

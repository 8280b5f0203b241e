//! What Windows and macOS deny to the processes that an SSH login leaves behind. Only the machine's administrator can lift
//! these protections, so the self-test and the log of a failed job say how.

use common::system::System;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoginRestriction {
    /// Children of sshd follow no junction or link that was made without elevation.
    RedirectionGuard,
    /// A process that has outlived its login may not reach the local network.
    LocalNetworkPrivacy,
}

/// An administrator's own junction works despite the guard, so this also reads the bit that sshd's installer sets.
const REDIRECTION_PROBE: &str = r"
$key = 'HKLM:\SOFTWARE\Microsoft\Windows NT\CurrentVersion\Image File Execution Options\sshd.exe'
$options = (Get-ItemProperty $key -ErrorAction Ignore).MitigationOptions
if ($options -is [byte[]] -and ($options[18] -band 0x10)) { exit 1 }
$target = New-Item -ItemType Directory target
Set-Content target/file text
$null = New-Item -ItemType Junction junction -Value $target.FullName
$null = Get-Content junction/file
";
/// A connection would prove nothing, because the system's own programs are exempt.
const LOCAL_NETWORK_PROBE: &str = r#"test "$(sw_vers -productVersion | cut -d . -f 1)" -lt 15"#;

impl LoginRestriction {
    #[must_use]
    pub fn from_system(system: System) -> Option<Self> {
        match system {
            System::Windows => Some(Self::RedirectionGuard),
            System::MacOs => Some(Self::LocalNetworkPrivacy),
            System::Linux | System::FreeBsd => None,
        }
    }

    /// Returns a script for the default shell, which fails if the machine may have the restriction.
    pub(crate) fn probe(self) -> &'static str {
        match self {
            Self::RedirectionGuard => REDIRECTION_PROBE,
            Self::LocalNetworkPrivacy => LOCAL_NETWORK_PROBE,
        }
    }

    /// Returns whether programs print such a line when they meet the restriction.
    #[must_use]
    pub fn explains(self, line: &str) -> bool {
        let symptoms: &[&str] = match self {
            // Windows translates the words, but not the number. The last is from Scoop.
            Self::RedirectionGuard => {
                &["untrusted mount point", "error 448", "0x800701c0", "shim: could not create process"]
            }
            Self::LocalNetworkPrivacy => &["no route to host", "ehostunreach"],
        };
        let line = line.to_ascii_lowercase();
        symptoms.iter().any(|symptom| line.contains(symptom))
    }

    #[must_use]
    pub fn remedy(self) -> &'static str {
        match self {
            Self::RedirectionGuard => {
                "Windows may keep jobs from following junctions and links, which Scoop, winget, pnpm and npm need. An \
                 administrator can switch off the RedirectionGuard of sshd: set the last byte of MitigationOptions to 0 in \
                 HKLM\\SOFTWARE\\Microsoft\\Windows NT\\CurrentVersion\\Image File Execution Options\\sshd.exe, and restart sshd"
            }
            Self::LocalNetworkPrivacy => {
                "macOS 15 and later may deny jobs the local network, with \"No route to host\". From 15.5 on, an \
                 administrator can allow a network: run `sudo defaults write com.apple.network.local-network \
                 AllowedEthernetLocalNetworkAddresses -array ADDRESS/BITS`, do the same for \
                 AllowedWiFiLocalNetworkAddresses, and restart the Mac"
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn symptom_is_explained_only_on_its_own_system() {
        for (line, expected) in [
            ("The path cannot be traversed because it contains an untrusted mount point.", System::Windows),
            ("OSError: [WinError 448] Der Pfad kann nicht durchlaufen werden", System::Windows),
            ("Shim: Could not create process with command 'jq.exe'.", System::Windows),
            ("dial tcp 192.0.2.7:3000: connect: no route to host", System::MacOs),
            ("npm error code EHOSTUNREACH", System::MacOs),
        ] {
            for system in [System::Linux, System::Windows, System::MacOs] {
                let is_explained =
                    LoginRestriction::from_system(system).is_some_and(|one| one.explains(line));
                assert_eq!(is_explained, system == expected, "{system:?}: {line}");
            }
        }
    }

    #[test]
    fn probe_of_the_local_network_fails_from_macos_15_on() {
        let passes = |version| {
            let script = format!("sw_vers() {{ echo {version}; }}; {LOCAL_NETWORK_PROBE}");
            std::process::Command::new("sh").args(["-c", &script]).status().unwrap().success()
        };
        assert_eq!(["14.7.1", "15.0", "26.1"].map(passes), [true, false, false]);
    }
}

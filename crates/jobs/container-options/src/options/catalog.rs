//! Lists every option of `docker create`, and says what becomes of it in a job.

/// What becomes of an option. The first six name the group of settings that it changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Treatment {
    Health,
    Network,
    Limit,
    Rights,
    Process,
    Files,
    /// Jobs have the option's effect without it, or it has none on GitHub either.
    Given,
    /// The option has no effect, for this reason, and the job runs with a warning.
    Ignored(&'static str),
    /// The option would weaken the isolation of jobs, in this way.
    Refused(&'static str),
}

/// Each treatment with its options, which spaces separate.
const OPTIONS: &[(Treatment, &str)] = &[
    (
        Treatment::Health,
        "--health-cmd --health-interval --health-timeout --health-retries --health-start-period \
         --health-start-interval --no-healthcheck",
    ),
    (
        Treatment::Network,
        "--hostname --name --network-alias --net-alias --publish --add-host --dns --dns-search --dns-option \
         --dns-opt --domainname --sysctl",
    ),
    (Treatment::Limit, "--memory --cpus --shm-size --pids-limit --ulimit"),
    (Treatment::Rights, "--user --group-add --cap-add --cap-drop --security-opt"),
    (Treatment::Process, "--workdir --entrypoint --env --label"),
    (Treatment::Files, "--read-only --tmpfs --mount --volume"),
    // GitHub attaches no terminal to a container, pulls its image beforehand, and removes it by force.
    (
        Treatment::Given,
        "--init --rm --attach --interactive --tty --quiet --pull --disable-content-trust --expose \
         --stop-signal --stop-timeout --userns",
    ),
    (Treatment::Ignored("a service that ends is not started again"), "--restart"),
    (
        Treatment::Ignored("the node divides its resources; ask for more with x-troupe.resources"),
        "--memory-swap --memory-swappiness --memory-reservation --kernel-memory --oom-kill-disable \
         --oom-score-adj --cpu-shares --cpu-period --cpu-quota --cpu-rt-period --cpu-rt-runtime --cpuset-cpus \
         --cpuset-mems --blkio-weight --blkio-weight-device --device-read-bps --device-read-iops \
         --device-write-bps --device-write-iops --storage-opt",
    ),
    (
        Treatment::Ignored("only Windows has this setting"),
        "--isolation --cpu-count --cpu-percent --io-maxbandwidth --io-maxiops",
    ),
    (
        Treatment::Ignored("the node assigns addresses; reach a service by its name"),
        "--ip --ip6 --link-local-ip --mac-address",
    ),
    (Treatment::Ignored("give the other service its second name with --network-alias"), "--link"),
    (Treatment::Ignored("list the service's ports under `ports`"), "--publish-all"),
    (Treatment::Ignored("the node configures the engine"), "--log-driver --log-opt --annotation"),
    (
        Treatment::Ignored("containers have their node's architecture; choose one with x-troupe.require"),
        "--platform",
    ),
    (
        Treatment::Refused(
            "it gives root on the node; use a node with a driver for virtual machines, or `troupe repo edit --docker true`",
        ),
        "--privileged --use-api-socket",
    ),
    (
        Treatment::Refused(
            "a job shares nothing with the node or with other jobs; reach services by their names, and share named volumes",
        ),
        "--network --net --pid --uts --cgroupns --cgroup-parent --volumes-from",
    ),
    (
        Treatment::Refused(
            "a job shares nothing with the node or with other jobs; for more shared memory, use --shm-size",
        ),
        "--ipc",
    ),
    (
        Treatment::Refused("ask for devices with x-troupe.resources.devices"),
        "--device --device-cgroup-rule --gpus",
    ),
    (
        Treatment::Refused("it names a file of the node; write the values into the workflow"),
        "--env-file --label-file --cidfile",
    ),
    (
        Treatment::Refused(
            "the node chooses its runtime and drivers; make it the default of that node's Docker engine",
        ),
        "--runtime --volume-driver",
    ),
];

/// The options that take no value, unless `=true` or `=false` is attached.
const FLAGS: &str = "--no-healthcheck --read-only --init --rm --interactive --tty --quiet --disable-content-trust \
                     --oom-kill-disable --publish-all --privileged --use-api-socket";

/// Limits that `--ulimit` may set. Left out are those that give a job priority over others on its machine
/// (`nice`, `rtprio`, `rttime`) and those that let it hold kernel memory (`msgqueue`, `sigpending`).
pub(super) const ULIMITS: [&str; 9] =
    ["as", "core", "cpu", "data", "fsize", "memlock", "nofile", "nproc", "stack"];

/// Kernel settings that `--sysctl` may change. Each affects only the container's own sockets.
pub(super) const SYSCTLS: [&str; 12] = [
    "net.core.somaxconn",
    "net.ipv4.ip_local_port_range",
    "net.ipv4.ip_local_reserved_ports",
    "net.ipv4.ip_unprivileged_port_start",
    "net.ipv4.ping_group_range",
    "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl",
    "net.ipv4.tcp_keepalive_probes",
    "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_syncookies",
    "net.ipv6.conf.all.disable_ipv6",
    "net.ipv6.conf.lo.disable_ipv6",
];

/// Capabilities that Docker grants by default, so that `--cap-add` names them only to undo `--cap-drop`.
pub(super) const USUAL_CAPABILITIES: [&str; 13] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "NET_BIND_SERVICE",
    "NET_RAW",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];

/// Capabilities that jobs do not get, and that those who ask for them mostly work without: a database that
/// would lock its memory, or a debugger that traces its own children.
pub(super) const OPTIONAL_CAPABILITIES: [&str; 5] =
    ["IPC_LOCK", "MKNOD", "SYS_NICE", "SYS_PTRACE", "SYS_RESOURCE"];

/// Returns None if `docker create` has no such option.
pub(super) fn treatment(name: &str) -> Option<Treatment> {
    OPTIONS.iter().find(|(_, names)| lists(names, name)).map(|(treatment, _)| *treatment)
}

pub(super) fn is_flag(name: &str) -> bool {
    lists(FLAGS, name)
}

fn lists(names: &str, name: &str) -> bool {
    names.split(' ').any(|listed| listed == name)
}

/// Returns true if an option with this value asks for what jobs have anyway, whatever its other values do.
pub(super) fn is_given(name: &str, value: &str) -> bool {
    match name {
        // People ask for the host's IPC namespace to get a large `/dev/shm`, which every container has here.
        "--ipc" => matches!(value, "host" | "private" | "shareable"),
        "--cgroupns" => value == "private",
        "--restart" => value == "no",
        "--isolation" => value == "default",
        "--runtime" => value == "runc",
        "--volume-driver" => value == "local",
        "--link" => value.split_once(':').is_none_or(|(service, alias)| service == alias),
        "--platform" => is_own_platform(value),
        _ => false,
    }
}

fn is_own_platform(platform: &str) -> bool {
    match platform.strip_prefix("linux/").unwrap_or(platform) {
        "linux" => true,
        "amd64" | "x86_64" => cfg!(target_arch = "x86_64"),
        "arm64" | "arm64/v8" | "aarch64" => cfg!(target_arch = "aarch64"),
        _ => false,
    }
}

pub(super) fn long_name(letter: char) -> Option<&'static str> {
    Some(match letter {
        'a' => "--attach",
        'c' => "--cpu-shares",
        'e' => "--env",
        'h' => "--hostname",
        'i' => "--interactive",
        'l' => "--label",
        'm' => "--memory",
        'p' => "--publish",
        'P' => "--publish-all",
        'q' => "--quiet",
        't' => "--tty",
        'u' => "--user",
        'v' => "--volume",
        'w' => "--workdir",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_listed_option_is_known_to_the_parser() {
        for name in OPTIONS.iter().flat_map(|(_, names)| names.split(' ')).chain(FLAGS.split(' ')) {
            let error = crate::options::parse(&format!("{name}=1")).err().map(|error| error.to_string());
            assert!(!error.is_some_and(|error| error.contains("is no option")), "{name}");
        }
    }
}

//! Chooses the remedy for an error that another program has put into words. Pure.

type Remedies = [(&'static [&'static str], &'static str)];

/// The first entry with a matching text applies.
const OF_CONTAINERS: &Remedies = &[
    (
        &["no space left", "quota exceeded"],
        "free space and inodes on Docker's disk and in /run; see `df` and `df -i`",
    ),
    (&["read-only file system"], "mount that disk writable, and restart Docker; `dmesg` shows disk errors"),
    (
        &["address pool", "no available ipv4", "free subnet"],
        "Docker has no address range left: run `docker network prune`, or widen default-address-pools in \
         daemon.json. The routes of a VPN can cover the ranges too",
    ),
    (
        &["iptables-restore: not found", "iptables: not found", "command not found"],
        "install the package iptables",
    ),
    (
        &["no chain/target/match", "unable to enable", "failed to setup ip tables"],
        "restart Docker: a reload or flush of the firewall has removed its chains",
    ),
    (&["xtables lock"], "end the program that holds /run/xtables.lock"),
    (
        &["iptables"],
        "make `iptables -S` work as root: reboot after a kernel upgrade, or choose its other variant with \
         `update-alternatives --config iptables`",
    ),
    (
        &["veth", "operation not supported"],
        "run `modprobe -a veth bridge overlay`; after a kernel upgrade, reboot",
    ),
    (
        &["authorization denied", "status 403", "forbidden"],
        "let the plugin or proxy in front of Docker allow this",
    ),
    (&["client version", "api version"], "install Docker 20.10 or later, and unset DOCKER_API_VERSION"),
    (&["logging driver"], "correct log-driver and log-opts in daemon.json, and restart Docker"),
    (
        &["rlimit", "too many open files"],
        "correct default-ulimits in daemon.json, and Docker's own LimitNOFILE",
    ),
    (&["apparmor"], "install the package apparmor, and restart Docker"),
    (&["seccomp"], "remove seccomp-profile from daemon.json, or upgrade runc and libseccomp"),
    (&["cgroup"], "mount the control groups, and check the cgroup driver and cgroup-parent in daemon.json"),
    (&["resource temporarily unavailable"], "raise TasksMax of Docker and containerd, and kernel.pid_max"),
    (&["docker-init"], "install docker-init, which Docker's package or tini brings"),
    (
        &["\"/troupe-init\"", "exec /troupe-init", "mount source path"],
        "let Docker see node.data_dir under the same path, on a disk without noexec. With SELinux, see \
         `ausearch -m avc`",
    ),
    (
        &["runc", "shim", "containerd", "runtime"],
        "check default-runtime in daemon.json, reinstall runc and containerd, and restart containerd and Docker",
    ),
    (
        &["permission denied", "operation not permitted"],
        "run as root, and check userns-remap and seccomp-profile in daemon.json, SELinux and AppArmor",
    ),
    (
        &["timed out"],
        "look for load on the machine; if `docker run` hangs too, restart containerd and Docker",
    ),
];

const OF_CALLS: &Remedies = &[
    (
        &["expired", "not valid yet", "notvalidyet"],
        "correct this machine's clock, or renew the server's certificate",
    ),
    (&["not valid for", "notvalidforname"], "use the name that the server's certificate has"),
    (&["no ca certificates"], "install the package ca-certificates"),
    (
        &["certificate"],
        "name the CA of the server, or of a proxy that inspects TLS, in network.ca_file. Public CAs come with the \
         package ca-certificates",
    ),
    (&["proxy auth"], "put the right user and password into the proxy's URL"),
    (&["tunnel"], "let the proxy allow this host, or list the host in network.no_proxy"),
    (&["corrupt message"], "write http:// for a server without TLS"),
    (
        &["status 401", "status 403"],
        "correct the credentials, or let the server and the proxy allow this machine",
    ),
    (
        &["timed out"],
        "the connection opens and then stalls. If the server works, large packets get lost: lower the MTU of this \
         machine's interface",
    ),
];

const OF_PULLS: &Remedies = &[
    (&["proxyconnect"], "correct Docker's own proxy, in daemon.json or in the environment of its service"),
    (&["expired or is not yet valid"], "correct this machine's clock, or renew the registry's certificate"),
    (&["x509"], "put the registry's CA into /etc/docker/certs.d/HOST/ca.crt"),
    (
        &["http response to https", "look like a tls handshake"],
        "give the registry TLS, or add it to insecure-registries in daemon.json",
    ),
    (&["toomanyrequests", "too many requests"], "set a login or a mirror in runner.registries"),
    (
        &["unauthorized", "denied", "basic auth"],
        "correct the image's name, or the login in runner.registries",
    ),
    (&["manifest unknown", "not found"], "correct the image's name and tag"),
    (&["timed out after"], "check the name servers, the route and the firewall, and Docker's own proxy"),
    (&["lookup "], "correct the registry's name or /etc/resolv.conf, or set a mirror in runner.registries"),
];

fn find(remedies: &Remedies, error: &str) -> Option<&'static str> {
    let error = error.to_lowercase();
    remedies
        .iter()
        .find(|(texts, _)| texts.iter().any(|text| error.contains(text)))
        .map(|(_, remedy)| *remedy)
}

pub fn for_container(error: &str) -> &'static str {
    find(OF_CONTAINERS, error).unwrap_or("read `journalctl -u docker`, and check daemon.json")
}

pub fn for_call(error: &str) -> &'static str {
    find(OF_CALLS, error).unwrap_or("repair that server, or correct the setting")
}

pub fn for_pull(error: &str) -> &'static str {
    find(OF_PULLS, error).unwrap_or(
        "let Docker reach the registry, or set a mirror in runner.registries. Docker does not use network.proxy",
    )
}

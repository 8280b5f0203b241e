# For scripts/package.sh, which puts the files into the folder `tree`.

# The programs are finished, and the agents are for other systems, so rpmbuild must leave them alone.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global __requires_exclude_from ^/usr/lib/troupe/
%global _binary_payload w9.zstdio

Name: troupe
Version: %{troupe_version}
Release: 1
Summary: Build cluster that runs GitHub Actions workflows in containers
License: MIT OR Apache-2.0
Requires: git-core, ca-certificates
Recommends: iptables, openssh-clients

%description
Runs GitHub Actions workflow files in Docker containers on your own machines,
without a broker, database server or separate scheduler.

%install
mkdir -p %{buildroot}
mv %{_topdir}/tree/* %{buildroot}

%post
# A new node is not started: the machine may be about to join a cluster.
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload
    systemctl try-restart troupe.service || echo "troupe did not start again; see journalctl -u troupe" >&2
    systemctl try-restart 'troupe@*.service' || echo "a node with a driver did not start again; see journalctl" >&2
fi

%preun
# Data, certificates and keys stay, because they may be the only copy.
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
    systemctl disable --now troupe.service
    systemctl stop 'troupe@*.service'
fi

%files
%dir /etc/troupe
%config(noreplace) /etc/troupe/troupe.toml
/usr/bin/troupe
/usr/lib/systemd/system/*
/usr/lib/troupe
/usr/share/bash-completion/completions/troupe
/usr/share/fish/vendor_completions.d/troupe.fish
/usr/share/zsh/site-functions/_troupe
%license /usr/share/doc/troupe

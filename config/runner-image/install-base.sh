#!/usr/bin/env bash
# Sets up apt, and adds what every variant of the image has: the user, basic tools and Docker.
# shellcheck source-path=SCRIPTDIR
source report.sh
source apt.sh

configure_apt() {
    # This file of Docker's bases makes each call of apt parse all package lists again.
    rm -f /etc/apt/apt.conf.d/docker-clean
    cat >/etc/apt/apt.conf.d/90runner <<'END'
APT::Get::Assume-Yes "true";
APT::Get::Always-Include-Phased-Updates "true";
Acquire::GzipIndexes "true";
Acquire::Languages "none";
Acquire::Retries "3";
Dpkg::Options { "--force-confdef"; "--force-confold"; };
END
    cat >/etc/dpkg/dpkg.cfg.d/runner <<'END'
force-unsafe-io
path-exclude=/usr/share/doc/*
path-include=/usr/share/doc/*/copyright
path-exclude=/usr/share/man/*
path-exclude=/usr/share/locale/*/LC_MESSAGES/*.mo
END
    echo 'debconf debconf/frontend select Noninteractive' | debconf-set-selections
    # The build has the node's network, so no package may start its daemon. configure.sh allows it again.
    printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d
    chmod 755 /usr/sbin/policy-rc.d
}

# Adds the node's private CAs to those of the image, and so to those of Java. Each needs a file of its own.
trust_private_cas() {
    local bundle=/etc/ssl/certs/ca-certificates.crt folder=/usr/local/share/ca-certificates
    [[ -s private-cas.pem ]] || return 0
    mkdir -p "$folder" "${bundle%/*}"
    csplit --silent --elide-empty-files --prefix "$folder/private-" --suffix-format %d.crt private-cas.pem '/BEGIN CERTIFICATE/' '{*}'
    # The package ca-certificates writes the bundle again, once it is installed.
    if command -v update-ca-certificates >/dev/null; then update-ca-certificates >/dev/null; else cat private-cas.pem >>"$bundle"; fi
    printf 'Acquire::https::CaInfo "%s";\n' "$bundle" >/etc/apt/apt.conf.d/80private-cas
}

# Replaces the sources of the base. Arguments: URL
use_mirror() {
    local mirror=${1%/} distribution release
    [[ $mirror =~ ^https?://[^[:space:]]+$ ]] || fail "the package mirror '$mirror' is no http or https URL"
    if [[ $mirror == https:* && ! -s /etc/ssl/certs/ca-certificates.crt ]]; then
        fail 'the base has no CA certificates for an https mirror; name an http mirror, whose packages apt verifies too'
    fi
    distribution=$(sed -n 's/^ID=//p' /etc/os-release)
    release=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
    rm -f /etc/apt/sources.list.d/{debian,ubuntu}.sources
    if [[ $distribution == ubuntu ]]; then
        printf 'deb %s %s main restricted universe multiverse\n' \
            "$mirror" "$release" "$mirror" "$release-updates" "$mirror" "$release-security" >/etc/apt/sources.list
        return 0
    fi
    printf 'deb %s %s main\n' "$mirror" "$release" "$mirror" "$release-updates" >/etc/apt/sources.list
    update_lists
    # Debian's security updates are an archive of their own, which not every mirror has.
    printf 'deb %s %s main\n' "$mirror-security" "$release-security" >>/etc/apt/sources.list
    if ! apt_update; then
        missing 'security updates' "$(apt_cause)"
        sed -i '$d' /etc/apt/sources.list
    fi
}

add_user() {
    if grep -qE '^(runner:|[^:]*:[^:]*:1001:)' /etc/passwd /etc/group; then
        fail 'the base already has a user or group with the name runner or the id 1001'
    fi
    groupadd --force --system docker
    groupadd --gid 1001 runner
    useradd --create-home --shell /bin/bash --uid 1001 --gid 1001 --groups adm,users,docker runner
    # Daemons such as PostgreSQL read files of the workspace.
    chmod 755 /home/runner
    install -d -o runner -g runner /home/runner/{work,.cache,.config,.config/configstore,.local,.local/bin}
    install -d -o runner -g runner -m 700 /run/user/1001
    install -d -m 777 /opt/hostedtoolcache
}

prepare_docker() {
    local plugin
    ln -s /troupe/docker.sock /run/docker.sock
    for plugin in buildx compose; do
        capture docker "$plugin" version || missing "docker $plugin" 'the base has no package with this plugin'
    done
}

step 'installing basic tools and Docker'
command -v apt-get >/dev/null || fail 'the base has no apt-get; it must be Ubuntu or Debian'
mkdir -p "${MISSING%/*}"
: >"$MISSING"
configure_apt
trust_private_cas
[[ -z $APT_MIRROR ]] || use_mirror "$APT_MIRROR"
update_lists
capture apt-get upgrade || fail_with_apt_cause 'upgrade the base'
# systemd never runs, but packages make their users and folders with its tools.
apt_install bzip2 ca-certificates curl git gzip jq libcap2-bin lsb-release openssh-client procps python3 \
    python-is-python3 sudo systemd tar tzdata unzip xz-utils zstd || fail_with_apt_cause 'install the basic tools'
install_list docker
add_user
prepare_docker

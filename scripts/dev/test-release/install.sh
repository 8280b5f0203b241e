# shellcheck shell=bash disable=SC2016 # The jobs expand their scripts.
# The second half of scripts/dev/test-release.sh: hosts install the release.

readonly PREVIOUS_RELEASE=2caab410

# Arguments: HOST
run_installer() { on "$1" bash -o pipefail -c "curl -fsSL $RELEASE/install.sh | sh"; }

# Starts the installed node, with an image for jobs that needs no build. Arguments: HOST
start_node() {
    docker save troupe/busybox:local | on "$1" docker load --quiet
    on "$1" sed -i 's|^\[runner\]$|&\ndefault_image = "troupe/busybox:local"|' /etc/troupe/troupe.toml
    expect 'is running at' on "$1" troupe init
}

run_job() { expect 'answer 42' on "$1" timeout 300 troupe submit --label ubuntu-latest --follow 'echo answer "$(expr 6 \* 7)"'; }
remove_package() { on "$1" sh -ec 'dpkg --purge troupe; rm -rf /etc/troupe /var/lib/troupe/* ~/.config/troupe'; }

# Arguments: HOST IMAGE PACKAGE-FOR-LATER-CHECKS...
check_fresh_host() {
    local start installing
    start_host "$1" "$2"
    start=$SECONDS
    expect "installed troupe $VERSION" run_installer "$1"
    installing=$((SECONDS - start))
    add_packages "$1" "${@:3}"
    # From here on, the host reaches only its own network.
    nsenter --target "$(docker inspect --format '{{.State.Pid}}' "$PREFIX-$1")" --net \
        sh -ec 'ip route del default; ip route add default dev eth0'
    start=$SECONDS
    start_node "$1"
    run_job "$1"
    say "$1: $installing s to install Troupe and Docker, and $((SECONDS - start)) s from init to a green job"
}

job_has_started() { on "$1" troupe logs "$2" | grep -x '.*started 2'; }

# Arguments: HOST
check_upgrade() {
    local binary run
    mkdir previous
    binary=$("$ROOT/scripts/dev/released-binary.sh" "$PREVIOUS_RELEASE")
    git -C "$ROOT" archive "$PREVIOUS_RELEASE" Cargo.toml config scripts | tar -x -C previous
    TROUPE_BIN=$binary TROUPE_PACKAGE_DIR=. previous/scripts/package.sh deb
    remove_package "$1"
    docker cp previous/*.deb "$PREFIX-$1:/previous.deb"
    on "$1" dpkg --install /previous.deb
    start_node "$1"
    run=$(on "$1" troupe submit 'echo started "$(expr 1 + 1)"; until [ -e /tmp/go ]; do sleep 1; done')
    wait_for "the job" job_has_started "$1" "$run"
    on "$1" sh -c 'docker ps --quiet >/containers'
    expect "installed troupe $VERSION" run_installer "$1"
    wait_for "the new node" on "$1" sh -c "curl -fsS 127.0.0.1:7072/metrics | grep '^troupe_build_info.*\"$VERSION\"' && troupe status"
    # Only a container from before the upgrade can end the job.
    on "$1" xargs -a /containers -I ID docker exec ID touch /tmp/go
    on "$1" timeout 300 troupe run watch "$run"
    run_job "$1"
    expect 'already the newest version' run_installer "$1"
}

# Runs the node with the libraries of its image. Arguments: HOST-WITHOUT-A-NODE
check_arm() {
    local troupe='qemu-aarch64 -L /arm /arm/usr/bin/troupe' run
    on "$1" bash -euo pipefail <<END
mkdir /arm
cd /arm
curl -fsSL $RELEASE/troupe_${VERSION}_arm64.image.tar.gz | tar -xzO layer.tar | tar -x
curl -fsSL --output node.deb $RELEASE/troupe_${VERSION}_arm64.deb
dpkg-deb --fsys-tarfile node.deb | tar -xO ./usr/bin/troupe | cmp - usr/bin/troupe
grep '^labels = .*ARM64' usr/share/troupe/troupe.toml
# Under emulation, a TLS handshake of an unoptimized node takes seconds.
export TROUPE_RAFT__HEARTBEAT_MS=1000 TROUPE_RAFT__ELECTION_MS=5000 TROUPE_RAFT__PROPOSE_TIMEOUT_MS=60000
export TROUPE_LEASES__LEADER_MS=300000 TROUPE_LEASES__NODE_MS=240000
TROUPE_RUNNER__EXECUTOR=fake setsid --fork $troupe init --dir /arm/node >/var/log/troupe.log 2>&1 </dev/null
END
    expect '^arm64' on "$1" dpkg-deb --field /arm/node.deb Architecture
    # init signs in only if the node is ready within its own time limit.
    troupe="TROUPE_TOKEN=\$(cat /arm/node/data/admin-token) $troupe"
    wait_for "the arm64 node" on "$1" sh -c "$troupe status"
    expect '"arch": *"arm64"' on "$1" sh -c "$troupe nodes --json"
    # An emulated process cannot start the job's init, so the job stays in the queue.
    run=$(on "$1" sh -c "$troupe submit --label elsewhere true")
    expect "$run" on "$1" sh -c "$troupe runs --json"
}

# Debian's dnf and rpm install the package. Their database lacks Debian's packages, so an empty package stands for
# those. Arguments: HOST
check_rpm() {
    remove_package "$1"
    on "$1" bash -euo pipefail <<'END'
{
    printf '%s\n' 'Name: system' 'Version: 13' 'Release: 1' 'Summary: What Debian has' 'License: MIT' \
        'Provides: /bin/sh, git-core, ca-certificates, rtld(GNU_HASH), system-release(releasever) = 13'
    /usr/lib/rpm/elfdeps --provides /usr/lib/x86_64-linux-gnu/{ld-linux-x86-64,lib{c,dl,gcc_s,m,pthread,rt,util}}.so.? | sed 's/^/Provides: /'
    printf '%s\n' %description %files
} >system.spec
rpmbuild --quiet -bb system.spec
rpm --install ~/rpmbuild/RPMS/*/system-*.rpm
rm /etc/debian_version
END
    expect "installed troupe $VERSION" run_installer "$1"
    on "$1" rpm --verify troupe
    start_node "$1"
    run_job "$1"
    on "$1" sh -ec "cp /run/troupe.pid /old.pid; rpm --reinstall $RELEASE/troupe_${VERSION}_amd64.rpm"
    wait_for "the restarted node" on "$1" sh -c '! cmp /run/troupe.pid /old.pid && troupe status'
    run_job "$1"
    expect '^aarch64' on "$1" rpm --query --queryformat '%{ARCH}' --package "$RELEASE/troupe_${VERSION}_arm64.rpm"
    on "$1" sh -exc 'rpm --erase troupe; test ! -e /run/troupe.pid; test -s /etc/troupe/secrets.key; test -s /var/lib/troupe/node-id'
}

# Arguments: HOST
check_damaged_download() {
    local name=troupe_${VERSION}_amd64.deb asset
    remove_package "$1"
    curl -fsSL --output "$name" "$RELEASE/$name"
    printf damaged | dd of="$name" bs=1 seek=1000000 conv=notrunc status=none
    asset=repos/acme/troupe/releases/$(api GET "repos/acme/troupe/releases/tags/v$VERSION" |
        jq -r --arg name "$name" '"\(.id)/assets/\(.assets[] | select(.name == $name).id)"')
    api DELETE "$asset"
    curl -fsS --user "$LOGIN" --form "attachment=@$name" "$FORGE/api/v1/${asset%/*}" >/dev/null
    expect_failure "refusing $name" run_installer "$1"
    on "$1" test ! -e /usr/bin/troupe
}

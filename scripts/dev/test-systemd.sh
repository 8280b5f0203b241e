#!/usr/bin/env bash
# Installs the Debian package on an emulated machine with systemd and cgroup v2, and runs jobs there: a green one, one
# above its memory limit, one that shares its limit with services, a rootless `docker build`, one during an upgrade of
# the package, and one across a reboot. Also runs `troupe doctor`. Needs root.
#
#   scripts/dev/test-systemd.sh [apparmor|selinux]...      (default: apparmor)
#
# With selinux, the machine runs the green job and the build, and its policy must not object to Troupe's files or
# sockets. It is permissive, because Debian's policy refuses much of what Docker itself does.
#
# Environment:
#   TROUPE_BIN     the binary to pack (default: build it). Under emulation, only an optimized one is fast enough
#   TROUPE_HOLD=1  after a failure, print how to log in, and keep the machine until this script is interrupted
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=test-systemd
# shellcheck source=scripts/lib/common.sh
source "$ROOT/scripts/lib/common.sh"
# shellcheck source=scripts/lib/doctor.sh
source "$ROOT/scripts/lib/doctor.sh"
# shellcheck source=scripts/lib/virtual-machine.sh
source "$ROOT/scripts/lib/virtual-machine.sh"

# Not in /tmp, which may be too small for what the machine writes.
WORK=$(mktemp -d -p /var/tmp)
readonly WORK IMAGE=troupe/runner-small:local

finish() {
    if [[ $PHASE != finished && -n $MACHINE_PID ]]; then
        say "failed in the phase: $PHASE" >&2
        in_machine 'journalctl --no-pager --lines 30 --unit troupe' >&2 || true
        if [[ -n ${TROUPE_HOLD:-} ]]; then
            say "log in with: nsenter --target $MACHINE_PID --net ssh -S $WORK/ssh -i $MACHINE/key root@127.0.0.1"
            wait "$MACHINE_PID" || true
        fi
    fi
    stop_machine
    rm -rf --one-file-system "$WORK"
}

# Fails unless a line of shell succeeds in the machine. Arguments: WHAT LINE
expect() { in_machine "$2" </dev/null || die "expected that $1"; }

# Fails unless a run's output has this text. Arguments: RUN TEXT
expect_output() {
    in_machine "troupe logs $1" >"$WORK/output"
    grep -qF "$2" "$WORK/output" || die "the output of $1 lacks '$2': $(cat "$WORK/output")"
}

# Prints how each attempt of a run's first job has ended. Arguments: RUN
outcomes() { in_machine "troupe run show --json --steps $1" | jq -r '[.jobs[0].history[].outcome] | join(" ")'; }

# Packs the package, a later version of it, and the repository. They become a disk, because ssh is slow under emulation.
pack_files() {
    TROUPE_PACKAGE_DIR=$WORK "$ROOT/scripts/package.sh" deb
    mv "$WORK"/troupe_*.deb "$WORK/troupe.deb"
    dpkg-deb --raw-extract "$WORK/troupe.deb" "$WORK/next"
    sed -i 's/^Version: .*/&+next/' "$WORK/next/DEBIAN/control"
    dpkg-deb -Znone --build "$WORK/next" "$WORK/next.deb" >/dev/null
    tar -c -f "$WORK/files.tar" -C "$WORK" troupe.deb next.deb -C "$ROOT/scripts/dev" test-systemd
    rm -r "$WORK"/{next,next.deb,troupe.deb}
}

install_package() {
    in_machine 'tar -x --no-same-owner -f /dev/vda'
    expect "the machine has cgroup v2" 'test -e /sys/fs/cgroup/cgroup.controllers'
    expect "the package installs" 'dpkg --install troupe.deb'
    expect "a new package starts no node" '! systemctl is-active --quiet troupe'
    # The machine reaches no mirror, and is far slower than any real one.
    in_machine 'cat >/etc/default/troupe' <<END
TROUPE_IMAGE__BASE=127.0.0.1:1/none
TROUPE_ACTIONS__SOURCE=http://127.0.0.1:1
TROUPE_RUNNER__DEFAULT_IMAGE=$IMAGE
TROUPE_LEASES__LEADER_MS=300000
TROUPE_LEASES__NODE_MS=240000
END
}

init_node() {
    expect "the node starts" 'troupe init >/dev/null'
    expect "systemd runs the node, also after a reboot" 'systemctl is-active troupe && systemctl is-enabled troupe'
}

run_green_job() {
    expect "a job succeeds" "troupe submit --label ubuntu-latest --follow 'test -e /sys/fs/cgroup/memory.max'"
}

run_doctor() {
    expect_passed_checks "$(in_machine "set -a; . /etc/default/troupe; $(doctor_command --dir /etc/troupe)" </dev/null)" \
        docker limits firewall job service engine node
}

run_job_above_its_memory() {
    local run
    run=$(in_machine "troupe submit --image troupe/busybox:local --memory-mib 64 'dd if=/dev/zero of=/dev/null bs=200M count=1'")
    expect "the job fails" "! troupe run watch $run"
    expect "the run says why" "troupe run show $run | grep 'out of memory'"
}

build_with_rootless_docker() {
    in_machine 'sh -e' <<'END'
cd test-systemd
mkdir -p .github/workflows
mv build.yml memory.yml .github/workflows/
docker run --rm troupe/busybox:local cat /bin/busybox >busybox
chmod +x busybox
git init -q -b main
git add .
git -c user.name=test -c user.email=test@example.com commit -qm "Add a workflow"
systemd-run --quiet git daemon --listen=127.0.0.1 --export-all --base-path=/root
troupe repo add app git://127.0.0.1/test-systemd --secret a-secret-for-webhooks
troupe dispatch app build.yml
END
    await_in_machine "the run exists" 'troupe run show app#1 2>/dev/null | grep -q build'
    expect "the build succeeds" 'troupe logs --follow app#1'
    expect_output app#1 "built without root"
}

share_memory_with_services() {
    in_machine 'troupe dispatch app memory.yml'
    await_in_machine "the run exists" 'troupe run show app#2 2>/dev/null | grep -q memory'
    expect "the job and its services have one limit" 'troupe logs --follow app#2'
    await_in_machine "the job's slice is gone" '! systemctl list-units --type slice | grep -q troupe_'
}

# Starts a job that ends once its workspace has the file `go`, or at once in a later attempt. Prints its run.
start_waiting_job() {
    local run
    # shellcheck disable=SC2016  # The job expands it.
    run=$(in_machine 'troupe submit --image troupe/busybox:local -' <<<'
        touch waits; echo before; until [ -e go ] || [ "$CI_RUN_ATTEMPT" != 1 ]; do sleep 1; done; echo after')
    await_in_machine "the job runs" "troupe logs $run | grep -x before"
    echo "$run"
}

upgrade_during_job() {
    local run process
    run=$(start_waiting_job)
    process=$(in_machine 'systemctl show --property MainPID --value troupe')
    expect "the package is upgraded" 'dpkg --install next.deb'
    expect "a new process runs the node" "systemctl is-active troupe && test ! -e /proc/$process"
    await_in_machine "the node answers" 'troupe status'
    in_machine 'find /var/lib/troupe/attempts -name waits -execdir touch go \;'
    expect "the job succeeds" "troupe run watch $run"
    [[ $(outcomes "$run") == succeeded ]] || die "the job did not keep its attempt: $(outcomes "$run")"
    expect_output "$run" before
    expect_output "$run" after
}

reboot_during_job() {
    local run boot
    run=$(start_waiting_job)
    boot=$(in_machine 'cat /proc/sys/kernel/random/boot_id')
    in_machine 'systemctl reboot' || true
    await_in_machine "the machine has booted again" "! grep -q $boot /proc/sys/kernel/random/boot_id"
    await_in_machine "the node answers" 'troupe status'
    expect "the job succeeds" "troupe run watch $run"
    [[ $(outcomes "$run") == 'lost succeeded' ]] || die "the job was not tried once more: $(outcomes "$run")"
    expect_output app#1 "built without root"
    expect "the firewall rules are back" 'iptables --list-rules | grep -q trp-'
    await_in_machine "the cluster is well" 'troupe health'
}

check_denials() {
    expect "Docker confines its containers" 'docker info | grep -q selinux'
    # These are the labels of the data directory, and of the processes that listen for jobs.
    expect "the policy objects to nothing of Troupe's" "! journalctl --no-pager --grep 'avc: +denied.*scontext=[^ ]*:container_t:' |
        grep -E 'connectto|troupe-init.*tcontext=[^ ]*:(var_lib_t|container_file_t)|tcontext=[^ ]*:var_lib_t'"
}

# Arguments: SECURITY
test_with() {
    phase "boot with $1" boot_machine on "$1" -drive "file=$WORK/files.tar,format=raw,if=virtio,readonly=on"
    phase "install" install_package
    phase "troupe init" init_node
    phase "green job" run_green_job
    phase "rootless docker build" build_with_rootless_docker
    if [[ $1 == selinux ]]; then
        phase "denials" check_denials
    else
        phase "doctor" run_doctor
        phase "memory limit" run_job_above_its_memory
        phase "shared memory limit" share_memory_with_services
        phase "upgrade" upgrade_during_job
        phase "reboot" reboot_during_job
    fi
    stop_machine
}

main() {
    local security
    trap finish EXIT
    [[ $# -gt 0 ]] || set -- apparmor
    on_path jq || install_packages jq
    docker image inspect "$IMAGE" troupe/busybox:local >/dev/null 2>&1 || "$ROOT/scripts/base-image.sh" busybox runner-small
    phase "package" pack_files
    phase "disk" prepare_machine "$IMAGE" troupe/busybox:local
    for security in "$@"; do test_with "$security"; done
    PHASE=finished
    print_times
}

main "$@"

#!/usr/bin/env bash
# Tests the Helm chart on a real Kubernetes with one node, in namespaces that have no route out. Needs root, Docker
# and micromamba. docs/internals/deployment-tests.md says what is real.
#
#   scripts/dev/test-helm.sh [PART]...      (default: all of PARTS below)
#
# Environment:
#   TROUPE_BIN           the binary to test (default: build it)
#   TROUPE_BUILD_CACHE   where the servers are installed (default: troupe in XDG_CACHE_HOME, or in ~/.cache)
#   TROUPE_KEDA_CRDS     absolute path of config/crd/bases in a clone of KEDA (default: leave KEDA out)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=test-helm CHART=$ROOT/config/helm/troupe FILES=$ROOT/scripts/dev/test-helm WORK=$PWD
# shellcheck source=scripts/lib/common.sh
source "$ROOT/scripts/lib/common.sh"
# shellcheck source=scripts/lib/doctor.sh
source "$ROOT/scripts/lib/doctor.sh"
# shellcheck source=scripts/lib/engines.sh
source "$ROOT/scripts/lib/engines.sh"
# shellcheck source=scripts/lib/gitea-repository.sh
source "$ROOT/scripts/lib/gitea-repository.sh"
# shellcheck source=scripts/dev/test-helm/confine.sh
source "$FILES/confine.sh"
# shellcheck source=scripts/dev/test-helm/cluster.sh
source "$FILES/cluster.sh"
# shellcheck source=scripts/dev/test-helm/images.sh
source "$FILES/images.sh"
# shellcheck source=scripts/dev/test-helm/pushes.sh
source "$FILES/pushes.sh"

readonly PARTS=(leader docker doctor network restarts upgrade full-node budget scaling keda lost-volume template reinstall last-release)
readonly FIRST_VALUES=(--values "$FILES/values.yaml")
readonly RELEASE_0_6=2caab410b9415bdebd87419f7a0ff847b5e4d623
readonly PLAIN_ADDR=http://troupe.troupe.svc.cluster.local:7070
export TROUPE_ADDR=${PLAIN_ADDR/http/https}

troupe() { "$TROUPE_BIN" "$@"; }

start_metrics_adapter() {
    python3 "$FILES/metrics_adapter.py" "$NODE" troupe-peer-{0,1,2}.troupe-peer.troupe.svc.cluster.local >adapter.log 2>&1 &
    kubectl create service externalname adapter --external-name "$NODE" >/dev/null
    jq -n '{apiVersion: "apiregistration.k8s.io/v1", kind: "APIService", metadata: {name: "v1beta1.external.metrics.k8s.io"},
        spec: {group: "external.metrics.k8s.io", version: "v1beta1", groupPriorityMinimum: 100, versionPriority: 100,
            insecureSkipTLSVerify: true, service: {namespace: "troupe", name: "adapter"}}}' | kubectl create -f - >/dev/null
    wait_for "the metrics adapter" kubectl get --raw /apis/external.metrics.k8s.io/v1beta1
}

# Installs or upgrades, with the earlier values. Arguments: options of helm
deploy() { deploy_chart "$CHART" "$@"; }

# Arguments: CHART, then options of helm
deploy_chart() {
    helm upgrade --install troupe "$1" --reuse-values --wait --wait-for-jobs --timeout 10m "${@:2}" >helm.log 2>&1 ||
        die "helm failed" "$(cat helm.log)"
    wait_for "the tokens" matches 'all(.items[]; .status.succeeded == 1)' kubectl get jobs -o json
    kubectl rollout status statefulset/troupe-peer --timeout 3m >/dev/null
}

# Arguments: FILTER COMMAND...
matches() { "${@:2}" | tee answer.log | jq -en "input | $1" >/dev/null; }

# Arguments: TEXT COMMAND...
expect_refusal() {
    if "${@:2}" >last 2>&1 || ! grep -q "$1" last; then die "expected '$1' from: ${*:2}" "$(cat last)"; fi
}

# Arguments: SECRET KEY
read_secret() { kubectl get secret "$1" -o json | jq -er --arg key "$2" '.data[$key] | @base64d'; }

# Prints the link that makes the command line trust the CA on stdin, for a token that does not mark it.
mark_address() { echo "$TROUPE_ADDR#$(openssl x509 -outform der | sha256sum | cut -c 1-32)"; }

has_workers() { matches ".items | length == $1" list "pods?labelSelector=app.kubernetes.io/component=worker"; }
has_three_voters() { [[ $(troupe cluster members | grep -cE 'troupe-peer.*(voter|leader)') -eq 3 ]]; }
has_ready_peers() {
    matches '[.items[] | select(.metadata.deletionTimestamp == null and .status.containerStatuses[0].ready)] | length == 3' \
        list "pods?labelSelector=app.kubernetes.io/component=peer"
}
find_worker() { list "pods?labelSelector=app.kubernetes.io/component=worker" | jq -er '.items[0].metadata.name'; }

# Arguments: POD CONTAINER
kill_container() {
    ctr tasks kill --signal KILL "$(list "pods/$1" | jq -er --arg name "$2" \
        '.status | .initContainerStatuses[]?, .containerStatuses[] | select(.name == $name) | .containerID | ltrimstr("containerd://")')"
}

# Jobs tell this server that they have started, and ask it when to finish.
start_site() {
    mkdir site
    touch runs
    echo hello >site/index.html
    python3 -m http.server --bind "$NODE" --directory site 80 >>site.log 2>&1 &
    create_service troupe site 80
}

submit() { troupe submit --cpu-millis 500 --image "$REGISTRY/busybox:1" "$@"; }
follow_run() { timeout 600 "$TROUPE_BIN" logs --follow "$1" >job.log 2>&1 || die "a job failed" "$(tail -n 40 job.log)"; }
run_job() { follow_run "$(submit "$@" true)"; }

# Submits a job that runs until finish_jobs.
start_job() {
    rm -f site/finish
    submit 'wget -q "http://site.test/?started"; until wget -q http://site.test/finish; do sleep 1; done' >>runs
}
jobs_have_started() { [[ $(grep -cF '?started' site.log) -eq $(wc -l <runs) ]]; }
finish_jobs() {
    local run
    touch site/finish
    while read -r run; do follow_run "$run"; done <runs
    jobs_have_started || die "a job started twice"
}

# Writes through the Service without retries, as a forge does with its webhooks. Prints each status and its seconds.
keep_writing() {
    while sleep 0.2; do
        curl --silent --insecure --max-time 30 --output /dev/null --write-out '%{http_code} %{time_total}\n' --oauth2-bearer "$TROUPE_TOKEN" \
            --request PUT --json "{\"value\": \"$RANDOM\"}" "$TROUPE_ADDR/v1/repos/team%2Fapp/variables/PROBE" || true
    done
}

evict() {
    jq -n --arg name "$1" '{apiVersion: "policy/v1", kind: "Eviction", metadata: {$name}}' |
        kubectl create --raw "/api/v1/namespaces/troupe/pods/$1/eviction" -f -
}

check_values() {
    local render=(helm template troupe "$CHART" --set image=troupe:test)
    helm lint --strict "$CHART" --set image=troupe:test >last || die "helm lint failed" "$(cat last)"
    expect_refusal 'set image' helm template troupe "$CHART"
    expect_refusal replicas "${render[@]}" --set peers.replicas=2
    expect_refusal slot "${render[@]}" --set workers.slot=2
    expect_refusal 'at most' "${render[@]}" --set workers.min=11
    expect_refusal 'to zero' "${render[@]}" --set workers.autoscaler=hpa,workers.min=0
    expect_refusal worker "${render[@]}" --set worker.min=1
    "${render[@]}" --set-string obsolete=0.4 >last || die "a value of an earlier chart is refused"
    say "wrong values are refused"
}

check_install() {
    deploy "${FIRST_VALUES[@]}"
    TROUPE_TOKEN=$(read_secret troupe-keys admin-token)
    export TROUPE_TOKEN
    wait_for "three voters" has_three_voters
    run_job --label ubuntu-latest --label x64
    wait_for "a healthy cluster" troupe health
    matches 'tostring | contains("troupe-keys") | not' kubectl get deployment troupe-worker -o json || die "workers get the keys"
    expect_refusal Forbidden kubectl get secret troupe-keys --as system:serviceaccount:troupe:troupe-tokens
    say "three peers form a cluster, a worker joins, and a job runs"
}

check_doctor() {
    local doctor=(--container troupe -- sh -c "$(doctor_command --config /etc/troupe/config/troupe.toml)")
    expect_passed_checks "$(kubectl exec troupe-peer-0 "${doctor[@]}")" config disks node ports
    expect_passed_checks "$(kubectl exec "$(find_worker)" "${doctor[@]}")" config docker disks firewall job service node
    say "the doctor works in the pods of a peer and a worker"
}

check_upgrade() {
    local keys writer
    keys=$(kubectl get secret troupe-keys -o 'jsonpath={.data}')
    start_job
    wait_for "a running job" jobs_have_started
    kubectl create secret generic files --from-literal password=a-password >/dev/null
    ctr images tag "$REGISTRY"/troupe:{new,next} >/dev/null
    keep_writing >writes &
    writer=$!
    deploy --set "image=$REGISTRY/troupe:next,workers.labels={linux,next},peers.filesSecret=files,workers.filesSecret=files"
    kill "$writer"
    if [[ ! -s writes ]] || grep -v '^2' writes; then die "the Service refused writes during the upgrade"; fi
    matches ".data == $keys" kubectl get secret troupe-keys -o json || die "the upgrade changed the keys"
    run_job --label next
    finish_jobs
    wait_for "the old worker to stop" has_workers 1
    say "an upgrade replaces all pods, and keeps the keys and a running job"
    say "all $(wc -l <writes) writes succeeded meanwhile, the slowest in $(cut -d ' ' -f 2 writes | sort -n | tail -n 1) s"
}

check_restarts() {
    start_job
    wait_for "a running job" jobs_have_started
    kill_container "$(find_worker)" troupe
    finish_jobs
    start_job
    wait_for "a running job" jobs_have_started
    kill_container "$(find_worker)" engine
    # The file has a line for each expected start.
    sed -i '$p' runs
    wait_for "the second attempt" jobs_have_started
    finish_jobs
    say "a job outlives a crash of its worker, and runs again after a crash of the engine"
}

check_full_node() {
    local cores
    cores=$(kubectl get node node -o 'jsonpath={.status.capacity.cpu}')
    deploy --set workers.cpuMillis=$((cores * 1000 - 500))
    run_job
    deploy "${FIRST_VALUES[@]}"
    say "an upgrade replaces a worker although the node has no room for a second one"
}

check_budget() {
    wait_for "an eviction" evict troupe-peer-0
    expect_refusal 'disruption budget' evict troupe-peer-1
    wait_for "the evicted peer" matches '.status.disruptionsAllowed == 1' kubectl get pdb troupe-peer -o json
    say "the budget allows one eviction and refuses a second"
}

check_scaling() {
    local pod
    start_metrics_adapter
    # The metric is 0 during an election.
    deploy --set workers.autoscaler=hpa,workers.idleSeconds=15
    kubectl create job renewal --from cronjob/troupe-tokens >/dev/null
    kubectl wait job/renewal --for condition=complete --timeout 2m >/dev/null
    start_job && start_job && start_job
    wait_for "three running jobs" jobs_have_started
    finish_jobs
    wait_for "idle workers to stop" has_workers 1
    say "the autoscaler follows the demand from 1 worker to 3 and back, with a renewed token"

    start_job
    wait_for "a running job" jobs_have_started
    deploy --set workers.autoscaler=none,workers.min=0 --force-conflicts
    pod=$(find_worker)
    wait_for "the signal to stop" grep -r "waits for the running ones" /var/log/pods/troupe_"$pod"_*
    finish_jobs
    wait_for "the last worker to stop" has_workers 0
    say "a busy worker finishes its job when it is scaled down"
}

check_keda() {
    local url field peer
    [[ -n ${TROUPE_KEDA_CRDS:-} ]] || { say "left out KEDA: set TROUPE_KEDA_CRDS" && return; }
    kubectl create --filename="$TROUPE_KEDA_CRDS"/keda.sh_{scaledobjects,triggerauthentications}.yaml >/dev/null
    wait_for "KEDA's resources" kubectl get scaledobjects,triggerauthentications
    deploy --set workers.autoscaler=keda
    kubectl scale deployment troupe-worker --replicas 0 >/dev/null
    wait_for "no workers" has_workers 0
    read -r url field < <(kubectl get scaledobject troupe-worker -o json | jq -r '.spec.triggers[0].metadata | "\(.url) \(.valueLocation)"')
    start_job
    for peer in troupe-peer-{0,1,2}.troupe.svc.cluster.local; do
        wait_for "the demand at $peer" matches ".$field == 1" \
            curl --silent --insecure --connect-to "troupe.troupe.svc:7070:$peer:7070" --oauth2-bearer "$(read_secret troupe-tokens keda)" "$url"
    done
    kubectl scale deployment troupe-worker --replicas 1 >/dev/null
    finish_jobs
    say "KEDA's definitions accept the objects, and their request finds the demand of an empty pool"
}

check_lost_volume() {
    troupe cluster remove troupe-peer-1 --yes >/dev/null
    kubectl create secret generic troupe-join --from-literal "troupe-peer-1=$(troupe token create troupe-peer-1 --right join)" >/dev/null
    kubectl delete pvc/data-troupe-peer-1 pod/troupe-peer-1 --timeout 2m >/dev/null
    wait_for "three voters" has_three_voters
    say "a peer with a new volume joins again"
}

uninstall() {
    helm uninstall troupe >/dev/null
    kubectl delete jobs --all >/dev/null
    wait_for "all pods to stop" matches '.items == []' list pods
}

check_reinstall() {
    uninstall
    deploy "${FIRST_VALUES[@]}"
    finish_jobs
    run_job
    say "a new install finds the old keys and runs"

    uninstall
    kubectl delete secret troupe-keys troupe-join >/dev/null
    expect_refusal 'troupe-keys is missing' helm install troupe "$CHART" "${FIRST_VALUES[@]}"
    kubectl delete pvc --all --timeout 2m >/dev/null
    troupe ca init --dir keys >/dev/null
    openssl rand -base64 32 >keys/secrets.key
    printf 'troupe_%s' "$(openssl rand -hex 32)" >keys/admin-token
    kubectl create secret generic own-keys --from-file keys >/dev/null
    deploy "${FIRST_VALUES[@]}" --set existingSecret=own-keys,peers.replicas=1
    TROUPE_ADDR=$(mark_address <keys/ca.pem) TROUPE_TOKEN=$(cat keys/admin-token) run_job
    say "a single peer works with an existing Secret"
}

# Argo CD renders the chart in the same way, without a look at the cluster.
check_template() {
    local keys
    keys=$(kubectl get secret troupe-keys -o 'jsonpath={.data}')
    ctr images tag "$REGISTRY"/troupe:{new,rendered} >/dev/null
    helm template troupe "$CHART" "${FIRST_VALUES[@]}" --set "image=$REGISTRY/troupe:rendered" --show-only templates/keys.yaml |
        kubectl apply --filename - >/dev/null 2>&1
    wait_for "the Job for keys" matches 'all(.items[]; .status.succeeded == 1)' kubectl get jobs -o json
    matches ".data == $keys" kubectl get secret troupe-keys -o json || die "a rendered chart changed the keys"
    say "a rendered chart keeps the keys"
}

check_last_release() {
    local keys
    uninstall
    kubectl delete pvc --all --timeout 2m >/dev/null
    kubectl delete secret troupe-keys --ignore-not-found >/dev/null
    truncate --size 0 runs site.log
    deploy_chart "$IMAGES/config/helm/troupe" "${FIRST_VALUES[@]}" --set "image=$REGISTRY/troupe:0.6"
    keys=$(kubectl get secret troupe-keys -o 'jsonpath={.data}')
    TROUPE_TOKEN=$(read_secret troupe-keys admin-token)
    TROUPE_ADDR=$PLAIN_ADDR start_job
    wait_for "a running job" jobs_have_started
    deploy --set "image=$REGISTRY/troupe:new"
    TROUPE_ADDR=$(read_secret troupe-keys ca.pem | mark_address)
    run_job
    finish_jobs
    wait_for "the new release" matches '.release != "0.6"' troupe status --json
    matches ".data == $keys" kubectl get secret troupe-keys -o json || die "the upgrade changed the keys"
    say "a cluster with the image and the chart of release 0.6 is upgraded during a job"
}

describe_failure() {
    kubectl get pods
    kubectl get events --field-selector type=Warning | tail
    tail /var/log/pods/*/*/*.log
}

check() {
    local part
    unset "${!KUBE@}" "${!HELM_@}" {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
    confine
    trap '(($? == 0)) || describe_failure >&2' EXIT
    start_kubernetes "$REGISTRY/pause:1"
    load_images
    start_site
    check_values
    check_install
    start_forge
    for part in "${PARTS[@]}"; do
        [[ " $CHOSEN " != *" $part "* ]] || phase "$part" "check_${part//-/_}"
    done
    print_times
}

install_tools() {
    local packages
    mapfile -t packages < <(missing_packages curl:curl ip:iproute2 iptables:iptables jq:jq openssl:openssl python3:python3)
    install_packages "${packages[@]}"
    install_once docker "$DOCKER"
    install_once kubernetes "${TOOLS%/bin}"
    install_gitea
}

main() {
    local part released
    for part in "$@"; do
        [[ " ${PARTS[*]} " == *" $part "* ]] || die "cannot find a part named '$part'" "to do: choose from ${PARTS[*]}"
    done
    export CHOSEN=${*:-${PARTS[*]}}
    install_tools
    find_binary
    released=$("$ROOT/scripts/dev/released-binary.sh" "$RELEASE_0_6")
    # /tmp may be a file system that cannot hold layers.
    export TMPDIR=/var/tmp IMAGES
    IMAGES=$(mktemp -d)
    trap 'remove_groups; rm -rf "$IMAGES"' EXIT
    package_image troupe:0.6 "$released"
    package_image troupe:new "$TROUPE_BIN"
    build_other_images
    git -C "$ROOT" archive "$RELEASE_0_6" config/helm/troupe | tar -x -C "$IMAGES"
    (
        enter_groups
        run_isolated "$ROOT/scripts/dev/test-helm.sh" --cgroup --uts --ipc
    )
}

if is_in_namespace "$@"; then check; else main "$@"; fi

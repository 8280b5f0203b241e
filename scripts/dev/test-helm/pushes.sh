# shellcheck shell=bash
# Pushes the workflows of this folder to a real Gitea, whose webhooks go to the chart's Service.
#
# Source this from test-helm.sh; do not run it.

FORGE=http://forge.test:3000

start_forge() {
    printf '%s\n' 'RUN_USER = nobody' '[server]' "HTTP_ADDR = $NODE" "ROOT_URL = $FORGE" 'DISABLE_SSH = true' '[database]' 'DB_TYPE = sqlite3' \
        '[security]' 'INSTALL_LOCK = true' '[webhook]' 'ALLOWED_HOST_LIST = private' '[actions]' 'ENABLED = false' >app.ini
    run_gitea
    WEBHOOK_NODE=$PLAIN_ADDR create_repository
    api PATCH repos/team/app '{"private": true}' >/dev/null
    troupe repo add team/app "$FORGE/team/app.git" --secret "$SECRET" --token-file token \
        --job-statuses true --status-api "$FORGE/api/v1" --status-forge gitea --status-token-file token >repo.log 2>&1 ||
        die "cannot add the repository" "$(cat repo.log)"
    git init --quiet app
    mkdir -p app/.github/workflows
}

# Arguments: NAME
push_workflow() {
    cp "$FILES/workflows/$1.yml" app/.github/workflows/
    push "$1" 2>push.log || die "cannot push" "$(cat push.log)"
}

find_run() { troupe run list --repo team/app --commit "$(git -C app rev-parse HEAD)" --json | jq -er '.items[0].id'; }

# Arguments: NAME
expect_green() {
    wait_for "the run of $1.yml" find_run
    follow_run "$(find_run)"
    wait_for "the status of $1.yml" has_status "troupe / $1 / test" success
}

find_leader() {
    troupe cluster members | grep -F "$(troupe status --json | jq -er .leader)" | cut -d ' ' -f 1
}

check_leader() {
    local leader
    rm -f site/finish
    leader=$(find_leader)
    kubectl delete pod "$leader" --wait=false >/dev/null
    push_workflow leader
    wait_for "the job of the push" grep -F '?push' site.log
    wait_for "the deleted peer" has_ready_peers
    # This leader gets no time to hand over.
    leader=$(find_leader)
    kill_container "$leader" troupe
    kubectl delete pod "$leader" --now --wait=false >/dev/null
    touch site/finish
    # Until Kubernetes has replaced the pod, the Service may send requests to its old address.
    wait_for "the killed peer" has_ready_peers
    expect_green leader
    [[ $(grep -cF '?push' site.log) -eq 1 ]] || die "the job of the push started twice"
    say "a push is green although the leader's pod is deleted at the push, and again during the job"
}

check_docker() {
    push_workflow docker
    expect_green docker
    say "a job has a service, a container step, its own Docker engine and the pod's MTU"
}

check_network() {
    push_workflow network
    expect_green network
    ! grep -F '?forbidden' site.log || die "a refused request has reached the server"
    troupe network hosts "$(find_run)" --json |
        jq -r '.items[] | .job_key as $job | .contacts[] | "\($job) \(.result) \(.host) \(.port // .protocol)"' >contacts
    diff - contacts <<END || die "the record differs as shown above"
open allowed other.test 80
open allowed site.troupe.svc.cluster.local 80
open allowed $NODE 3000
test allowed site.test 80
test allowed site.troupe.svc.cluster.local 80
test refused other.test lookup
test refused site.test 3000
END
    [[ $(grep -c 'troupe: refused' job.log) -eq 2 ]] || die "expected two refusals in the log" "$(cat job.log)"
    say "a worker records connections, and enforces an allow-list"
}

# shellcheck shell=bash
# Stands in for Kubernetes' scheduler, kubelet and DNS. Runs each pod's commands as plain processes, with their
# user, environment and volumes, and reports their readiness. It starts no sidecar, and restarts nothing.
#
# Pods share one network. Each gets an address in 127.0.78.0/24, which replaces 0.0.0.0 in its environment.
#
# Source this; do not run it. The caller has its own namespaces, sets TOOLS and TROUPE_BIN, and defines kubectl, list and
# write_kubeconfig. The release and its namespace are both named troupe.

# Like the real image, this has BusyBox's shell and tools.
create_image() {
    local n
    mkdir -p image pods claims
    cp "$TROUPE_BIN" image/troupe
    cp "$TOOLS/kubectl" "$(command -v busybox)" image/
    for n in $(busybox --list); do [[ -e image/$n ]] || ln -s busybox "image/$n"; done
    for n in 0 1 2; do echo "127.0.78.1$n troupe-peer-$n.troupe-peer.troupe.svc troupe.troupe.svc"; done >hosts
}

# The functions from here to run_pod work in the pod's directory.
pod_field() { jq -r "$@" pod.json; }

create_volumes() {
    local name kind source mode key value
    while read -r name kind source mode; do
        if [[ $kind == persistentVolumeClaim ]]; then
            source=../../claims/$(kubectl get pvc "$source" -o 'jsonpath={.metadata.uid}')
            mkdir -p "$source" && ln -s "$source" "volume-$name"
        fi
        install -d -m 2775 -g "$(pod_field '.spec.securityContext.fsGroup // 0')" "volume-$name/"
        [[ $kind == secret || $kind == configMap ]] || continue
        kubectl get "$kind" "$source" --ignore-not-found -o json |
            jq -r '.kind as $kind | .data | to_entries[] | "\(.key) \(.value | if $kind == "Secret" then . else @base64 end)"' |
            while read -r key value; do
                base64 -d <<<"$value" >"volume-$name/$key"
                chmod "$(printf %o "$mode")" "volume-$name/$key"
            done
        chmod g-w "volume-$name"
    done < <(pod_field '.spec.volumes[] | [.name] + (del(.name) | to_entries[] |
        [.key, (.value | .secretName // .claimName // .name, .defaultMode)]) | @tsv')
}

# Prints NAME=VALUE for each variable, and then the command. Fails while a Secret lacks a key. Arguments: CONTAINER ADDRESS
command_line() {
    list 'secrets?fieldSelector=type=Opaque' | jq -j --argjson container "$1" --arg address "$2" --arg pod "$POD" '
        def expand($known): gsub("\\$\\((?<name>\\w+)\\)"; $known[.name] // "$(\(.name))");
        INDEX(.items[]; .metadata.name) as $secrets
        | reduce $container.env[]? as $one ({}; . as $known | .[$one.name] = ($one |
            if .value then .value | expand($known) | sub("^0.0.0.0"; $address)
            elif .valueFrom.fieldRef.fieldPath == "metadata.name" then $pod
            else .valueFrom.secretKeyRef | $secrets[.name].data[.key] // error("no key \(.key)") | @base64d end))
        | . as $known
        | (to_entries[] | "\(.key)=\(.value)"), ($container | (.command // ["kubectl"]) + .args | .[] | expand($known))
        | . + "\u0000"'
}

# Replaces this process with the container's. Arguments: CONTAINER ADDRESS
exec_container() {
    local words
    until command_line "$1" "$2" >words; do sleep 1; done
    mapfile -d '' words <words
    jq -r '(.volumeMounts[] | "volume-\(.name) fs\(.mountPath) none bind,X-mount.mkdir")' <<<"$1" >fstab
    # shellcheck disable=SC2016  # The inner shell expands them.
    exec unshare --mount sh -ec '
        mount --bind fs fs
        mount --bind -o ro /usr fs/usr
        mount --bind -o ro ../../image fs/image
        mount --rbind /dev fs/dev
        mount --rbind /proc fs/proc
        mount --all --fstab fstab
        mount -o "remount,bind,$0" fs
        exec chroot "$@"' "$(jq -r 'if .securityContext.readOnlyRootFilesystem then "ro" else "rw" end' <<<"$1")" \
        --userspec "$(pod_field '.spec.securityContext | "\(.runAsUser // 0):\(.runAsGroup // 0)"')" fs \
        env -i PATH=/image:/usr/bin KUBECONFIG=/etc/kubeconfig "${words[@]}"
}

# Arguments: PHASE READY
report_status() {
    [[ $* != "${REPORTED:-}" ]] || return 0
    REPORTED=$*
    kubectl patch pod "$POD" --subresource status --patch "$(jq -n --arg phase "$1" --arg status "$2" \
        '{status: {$phase, conditions: [{type: "Ready", $status, lastTransitionTime: now | todate}]}}')" || true
}

# Reports readiness until the process ends, and sends it one SIGTERM if the pod is deleted. Arguments: PID CONTAINER ADDRESS
watch_container() {
    local urls url ready
    mapfile -t urls < <(jq -r --arg address "$3" 'INDEX(.ports[]?; .name) as $ports |
        (.startupProbe, .livenessProbe, .readinessProbe).httpGet | values | "\($address):\($ports[.port].containerPort)\(.path)"' <<<"$2")
    while kill -0 "$1" 2>/dev/null; do
        if [[ -e deleted ]]; then kill "$1" || true; break; fi
        ready=True
        for url in "${urls[@]}"; do curl --silent --fail --max-time 5 "$url" >/dev/null || ready=False; done
        report_status Running "$ready"
        sleep 1
    done
    wait "$1"
}

# Arguments: ADDRESS
run_pod() {
    local containers container phase=Succeeded
    jq -n --arg name "$POD" '{apiVersion: "v1", kind: "Binding", metadata: {$name}, target: {name: "test"}}' | kubectl create -f -
    mkdir -p fs/{usr,image,dev,proc,etc,tmp}
    ln -s usr/{bin,lib,lib64} fs/
    cp ../../hosts fs/etc/
    cp --parents /etc/ssl/certs/ca-certificates.crt fs/
    echo 'multi on' >fs/etc/host.conf
    if [[ $(pod_field .spec.automountServiceAccountToken) != false ]]; then
        write_kubeconfig "$(kubectl create token "$(pod_field .spec.serviceAccountName)")" >fs/etc/kubeconfig
    fi
    create_volumes
    mapfile -t containers < <(pod_field -c '.spec | .initContainers[]?, .containers[] | select(.restartPolicy != "Always")')
    for container in "${containers[@]}"; do
        exec_container "$container" "$1" &
        watch_container $! "$container" "$1" || { phase=Failed && break; }
    done
    report_status "$phase" False
    until [[ -e deleted ]]; do sleep 1; done
    # Its successor may have the same name.
    pod_field '{gracePeriodSeconds: 0, preconditions: {uid: .metadata.uid}}' |
        kubectl delete --raw "/api/v1/namespaces/troupe/pods/$POD" -f - >/dev/null
}

run_kubelet() {
    local uid deleted host next=20
    while sleep 1; do
        list pods >pods.json || continue
        while read -r uid POD deleted; do
            if mkdir "pods/$uid" 2>/dev/null; then
                jq --arg uid "$uid" '.items[] | select(.metadata.uid == $uid)' pods.json >"pods/$uid/pod.json"
                if [[ $POD == troupe-peer-* ]]; then host=1${POD##*-}; else host=$((next++)); fi
                (cd "pods/$uid" && run_pod "127.0.78.$host") </dev/null >>"$POD.log" 2>&1 &
            fi
            [[ -z $deleted ]] || touch "pods/$uid/deleted"
        done < <(jq -r '.items[].metadata | [.uid, .name, .deletionTimestamp] | @tsv' pods.json)
    done
}

# shellcheck shell=bash
# Builds the test's images with this machine's Docker, and hands them to the cluster.
#
# Source this after cluster.sh; do not run it.

# Only the test's own name server knows this host.
readonly REGISTRY=registry.test:5000

# Reads a Dockerfile. Arguments: NAME [FILE TO COPY]...
build_image() {
    local context=$IMAGES/context
    mkdir -p "$context/files"
    cat >"$context/Dockerfile"
    [[ $# -eq 1 ]] || cp "${@:2}" "$context/files/"
    DOCKER_BUILDKIT=0 docker build --quiet --network none --tag "$REGISTRY/$1" "$context" >/dev/null 2>"$IMAGES/log" ||
        die "cannot build the image $1" "$(cat "$IMAGES/log")"
    rm -r "$context"
    save_image "$1"
}

# Moves an image out of this machine's Docker. Arguments: NAME
save_image() {
    docker save --output "$IMAGES/$1.tar" "$REGISTRY/$1"
    docker image rm "$REGISTRY/$1" >/dev/null
}

# Arguments: NAME BINARY
package_image() {
    TROUPE_BIN=$2 TROUPE_PACKAGE_TAG=$REGISTRY/$1 "$ROOT/scripts/package.sh" image >/dev/null
    save_image "$1"
}

build_other_images() {
    "$ROOT/scripts/base-image.sh" busybox engine runner-small >/dev/null
    build_image busybox:1 <<<'FROM troupe/busybox:local'
    build_image runner:1 <<<'FROM troupe/runner-small:local'
    # Like Kubernetes' own pause, this reaps orphans.
    build_image pause:1 "$DOCKER/usr/bin/tini-static" <<'END'
FROM troupe/busybox:local
COPY files /bin/
USER 65535:65535
ENTRYPOINT ["tini-static", "--", "sleep", "inf"]
END
    build_image kubectl:1 "$TOOLS/kubectl" <<'END'
FROM troupe/engine:local
COPY files /
ENTRYPOINT ["/kubectl"]
END
    build_image dind:1 "$DOCKER"/usr/{sbin/{dockerd,docker-proxy},bin/{docker,containerd,containerd-shim-runc-v2}} "$FILES/dind.sh" <<'END'
FROM troupe/engine:local
COPY files /usr/local/bin/
RUN ln -s ../run /var/run
ENTRYPOINT ["dind.sh"]
END
    build_image base:1 "$FILES/skip-installs.sh" <<'END'
FROM troupe/busybox:local
COPY files/skip-installs.sh /bin/bash
END
}

# The images of pods go straight to the kubelet's containerd. The workers' engines pull those of jobs.
load_images() {
    local name
    printf '%s\n' 'version: 0.1' 'storage: { filesystem: { rootdirectory: /var/lib/registry } }' "http: { addr: '$NODE:5000' }" >registry.yml
    "$DEBIAN/usr/bin/docker-registry" serve registry.yml >servers/registry.log 2>&1 &
    for name in pause:1 kubectl:1 dind:1 troupe:0.6 troupe:new; do ctr images import --local "$IMAGES/$name.tar" >/dev/null; done
    wait_for "the registry" curl --fail "http://$REGISTRY/v2/"
    for name in busybox:1 base:1 runner:1; do
        ctr images import --local --no-unpack "$IMAGES/$name.tar" >/dev/null
        ctr images push --local --plain-http "$REGISTRY/$name" >/dev/null
    done
}

# shellcheck shell=bash
# The first half of scripts/dev/test-release.sh: a cluster runs the release workflow for a tag in Gitea.

start_forge() {
    printf '%s\n' 'RUN_USER = nobody' '[server]' "HTTP_ADDR = $GATEWAY" "HTTP_PORT = ${FORGE##*:}" "ROOT_URL = $FORGE" \
        'DISABLE_SSH = true' '[database]' 'DB_TYPE = sqlite3' '[security]' 'INSTALL_LOCK = true' '[actions]' 'ENABLED = false' \
        '[webhook]' 'ALLOWED_HOST_LIST = private' '[cron.update_checker]' 'ENABLED = false' >app.ini
    HOME=$WORK run_gitea
}

# Makes a repository of the folder with its name, in a new organization. Arguments: OWNER NAME BRANCH
create_repository() {
    api POST orgs "{\"username\": \"$1\"}" >/dev/null
    api POST "orgs/$1/repos" "{\"name\": \"$2\"}" >/dev/null
    git -C "$2" init --quiet --initial-branch "$3"
    git -C "$2" add --all --force
    git -C "$2" -c user.name=test -c user.email=test@example.com commit --quiet --message Start
    git -C "$2" remote add origin "http://$LOGIN@${FORGE#http://}/$1/$2.git"
    git -C "$2" push --quiet origin HEAD
}

push_sources() {
    mkdir troupe attest-build-provenance
    git -C "$ROOT" ls-files -z --cached --others --exclude-standard | tar -C "$ROOT" --null -T - -c | tar -C troupe -x
    find troupe/.github/workflows -type f ! -name release.yml -delete
    # The programs are compiled already, so the jobs only copy them.
    # shellcheck disable=SC2016 # The job expands it.
    printf '%s\n' '#!/bin/sh' 'install -D -t target/programs /programs/*-"$1"*' >troupe/scripts/release/compile.sh
    echo 'runs: {using: composite, steps: [{shell: sh, run: "true"}]}' >troupe/.github/actions/rust/action.yml
    create_repository acme troupe main
    # A cluster looks up every action, but must not run this one.
    echo 'runs: {using: composite, steps: [{shell: sh, run: "false"}]}' >attest-build-provenance/action.yml
    create_repository actions attest-build-provenance v3
}

# Gives the builder an image with those tools of the runner image that the workflow uses, and with the programs.
make_job_image() {
    local mdbook=("$BUILD_CACHE"/mdbook-*/) folder
    start_host jobs troupe/debian13:local git jq python3 sudo
    on jobs install /dev/stdin /usr/local/bin/helm <"$HELM"
    for folder in "${mdbook[@]}"; do
        on jobs install -D /dev/stdin "/tools/$(basename "$folder")/bin/mdbook" <"$folder/bin/mdbook"
    done
    docker cp "$PROGRAMS/." "$PREFIX-jobs:/programs"
    docker export "$PREFIX-jobs" | on builder docker import --change 'ENV TROUPE_BUILD_CACHE=/tools' - jobs:local
    remove_host jobs
}

start_builder() {
    local url
    start_host builder troupe/debian13:local docker.io docker-cli git
    url=http://$(address_of builder):7070
    make_job_image
    docker save troupe/debian13:local | on builder docker load --quiet
    on builder install /dev/stdin /usr/bin/troupe <"$TROUPE_BIN"
    on builder install -D /dev/stdin /usr/lib/troupe/first-start <"$ROOT/config/package/first-start"
    on builder install -D /dev/stdin /usr/lib/systemd/system/troupe.service <"$ROOT/config/package/troupe.service"
    on builder install -D -m 0644 /dev/stdin /etc/troupe/troupe.toml <<END
actions.source = "$FORGE"
http.public_url = "$url"
runner = { default_image = "jobs:local", reachable = [":7070"] }
END
    on builder troupe init >/dev/null
    api POST users/team/tokens '{"name": "troupe", "scopes": ["write:admin", "write:issue", "read:organization", "write:repository", "write:user"]}' |
        jq -r .sha1 | on builder tee /token >/dev/null
    on builder troupe connection add forge --kind gitea --url "$FORGE" --token-file /token --group acme
    on builder troupe repo enable acme/troupe
    # For the engine of a job with its own container, the cluster would build the runner image.
    on builder troupe repo add acme/troupe --rootless-docker off
    on builder troupe variable set acme/troupe DEBIAN_IMAGE troupe/debian13:local
    on builder troupe variable set acme/troupe TROUPE_ADDR "https://${url#http://}"
    on builder sh -c 'troupe token create releases --right read | troupe secret set acme/troupe TROUPE_TOKEN'
}

has_run() { on builder troupe runs --json | jq --exit-status --argjson number "$1" '.items | length >= $number'; }

# Arguments: TAG NUMBER-OF-ITS-RUN
push_tag() {
    git -C troupe push --quiet origin "HEAD:refs/tags/$1"
    wait_for "the run for $1" has_run "$2"
}

publish_release() {
    push_tag v0.0.1 1
    expect_failure 'the tag is v0.0.1' on builder troupe run watch acme/troupe#1
    push_tag "v$VERSION" 2
    # An attempt that failed while it uploaded would have left this.
    api POST repos/acme/troupe/releases "{\"tag_name\": \"v$VERSION\", \"draft\": true}" >/dev/null
    on builder troupe run watch acme/troupe#2 || die "the release workflow failed"
    on builder troupe provenance key >cluster.pub
}

# Downloads the release without signing in, and uses the files that no host installs.
check_files() {
    local folder=troupe/target/packages file token
    mkdir -p "$folder"
    curl -fsS "$FORGE/api/v1/repos/acme/troupe/releases/tags/v$VERSION" | jq -r '.assets[].name' | while read -r file; do
        curl -fsSL --output "$folder/$file" "$RELEASE/$file"
    done
    ls -l "$folder"
    (cd "$folder" && sha256sum --check --quiet SHA256SUMS)
    cmp cluster.pub "$folder/troupe.pub"
    "$TROUPE_BIN" verify "$folder/SHA256SUMS" --statement "$folder/release.intoto.jsonl" --key cluster.pub \
        --repo acme/troupe --ref "refs/tags/v$VERSION"
    expect 'kind: StatefulSet' "$HELM" template "$folder/troupe-$VERSION.tgz" --set "image=troupe:$VERSION"
    expect '<title>Install' tar -xzOf "$folder/troupe_${VERSION}_manual.tar.gz" "troupe-$VERSION-manual/operations/install.html"
    for file in cargo/openraft@ 'deb/debian/git@.*arm64' 'deb/debian/libc6@.*amd64'; do
        expect "^pkg:$file" jq -r '.components[].purl' "$folder/troupe_$VERSION.cdx.json"
    done
    on builder docker load --quiet <"$folder/troupe_${VERSION}_amd64.image.tar.gz"
    expect "^troupe $VERSION" on builder docker run --rm --network none --pull never "troupe:$VERSION" \
        sh -ec 'git --version; ssh -V; troupe --version'
    token=$(on builder cat /token)
    GITHUB_TOKEN=$token GITHUB_API_URL=$FORGE/api/v1 GITHUB_REPOSITORY=acme/troupe \
        expect_failure "cannot publish v$VERSION again" troupe/scripts/release/publish.sh
    rm -r "$folder"
}

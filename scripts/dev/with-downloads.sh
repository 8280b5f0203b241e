#!/usr/bin/env bash
# Runs a command while a server on loopback stands in for the sites from which the runner image downloads its tools.
#
#   scripts/dev/with-downloads.sh COMMAND...
#
# The command gets TROUPE_NODE_URL, and the same for GO, RUSTUP, GITHUB, GRADLE, KUBECTL and HELM. Rust is this machine's
# toolchain, and the other tools are conda-forge's builds, packed as the real sites pack them. aws and the tools that
# install at first use are not served. Needs micromamba, rustup and a few minutes the first time.
#
# Environment:
#   TROUPE_BUILD_CACHE   where the files are kept (default: troupe in XDG_CACHE_HOME, or in ~/.cache)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=with-downloads
# shellcheck source=scripts/lib/common.sh
source "$ROOT/scripts/lib/common.sh"

readonly SITES=${TROUPE_BUILD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/troupe}/downloads-3
ARCH=$(dpkg --print-architecture)
WORK=$(mktemp -d)
readonly ARCH WORK
SERVER=
trap '[[ -z $SERVER ]] || kill "$SERVER"; rm -rf "$WORK"' EXIT

# Installs a package into WORK/conda. Arguments: PACKAGE [OPTION]...
from_conda() {
    on_path micromamba || die "cannot install $1 without micromamba" "to do: install it, then run this again"
    rm -rf "$WORK/conda"
    micromamba create -q -y -p "$WORK/conda" -c conda-forge "$@" || die "micromamba could not install $1"
}

# Arguments: ARCHIVE FOLDER_IN_WORK
pack() { tar -C "$WORK" -c "$2" | gzip -1 >"$1"; }
sha256() { sha256sum "$1" | cut -d ' ' -f 1; }

# Prints the version of a package in WORK/conda. Arguments: PACKAGE
conda_version() { basename "$WORK/conda/conda-meta/$1"-[0-9]*.json | awk -F - '{ print $(NF - 1) }'; }

# Makes a release the latest of a project on GitHub, and goes to the folder of its files. Arguments: REPOSITORY TAG
enter_release() {
    install -D /dev/null "$1/releases/tag/$2"
    ln -s "tag/$2" "$1/releases/latest"
    mkdir -p "$1/releases/download/$2"
    cd "$1/releases/download/$2"
}

# Each of these fills the working directory.

make_node() {
    local major version name tree
    on_path patchelf || install_packages patchelf
    for major in 22 24; do
        from_conda "nodejs=$major" zlib
        version=$("$WORK/conda/bin/node" --version)
        name=node-$version-linux-${ARCH/amd64/x64}
        tree=$WORK/$name
        mkdir -p "$tree"/{bin,include,lib/node} "$version" "latest-v$major.x"
        find "$WORK/conda/bin" -regextype egrep -regex '.*/(node|npm|npx|corepack)' -exec cp -a -t "$tree/bin" {} +
        cp -a "$WORK/conda/lib/node_modules" "$tree/lib"
        cp -a "$WORK/conda/include/node" "$tree/include"
        # The real build contains its libraries. These get a folder of their own, where no other program finds them.
        cp -a "$WORK"/conda/include/{uv,uv.h,openssl,zlib.h,zconf.h} "$tree/include/node"
        ldd "$WORK/conda/bin/node" | awk -v conda="$WORK/conda/" 'index($3, conda) == 1 { print $3 }' |
            xargs cp -L -t "$tree/lib/node"
        # The loader expands $ORIGIN, not the shell.
        # shellcheck disable=SC2016
        patchelf --force-rpath --set-rpath '$ORIGIN/../lib/node' "$tree/bin/node"
        pack "$version/$name.tar.gz" "$name"
        (cd "$version" && sha256sum "$name.tar.gz") >"latest-v$major.x/SHASUMS256.txt"
    done
}

make_go() {
    local version file
    from_conda go --no-deps
    version=$(head -n 1 "$WORK/conda/go/VERSION")
    file=$version.linux-$ARCH.tar.gz
    mkdir -p "$WORK/conda/go/bin"
    cp -L --remove-destination "$WORK"/conda/bin/{go,gofmt} "$WORK"
    mv -f "$WORK"/{go,gofmt} "$WORK/conda/go/bin"
    mv "$WORK/conda/go" "$WORK"
    # conda-forge's build has its own compilers as defaults.
    printf 'CC=gcc\nCXX=g++\n' >>"$WORK/go/go.env"
    pack "$file" go
    # The server answers `/?mode=json` with this file.
    printf '[{"version": "%s", "stable": true, "files": [{"filename": "%s", "os": "linux", "arch": "%s",
        "version": "%s", "sha256": "%s", "kind": "archive"}]}]\n' \
        "$version" "$file" "$ARCH" "$version" "$(sha256 "$file")" >index.html
}

make_github() {
    local release=mikefarah/yq/releases/latest/download
    from_conda go-yq --no-deps
    mkdir -p "$release"
    cp "$WORK/conda/bin/yq" "$release/yq_linux_$ARCH"
    printf 'yq_linux_%s  %s\n' "$ARCH" "$(sha256 "$WORK/conda/bin/yq")" >"$release/checksums"

    from_conda gh kustomize kubernetes-kind --no-deps
    (make_gh)
    (make_kustomize)
    release=kubernetes-sigs/kind/releases/latest/download
    install -D "$WORK/conda/bin/kind" "$release/kind-linux-$ARCH"
    (cd "$release" && sha256sum "kind-linux-$ARCH") >"$release/kind-linux-$ARCH.sha256sum"
}

make_gh() {
    local version name
    version=$(conda_version gh)
    name=gh_${version}_linux_$ARCH
    enter_release cli/cli "v$version"
    install -D -t "$WORK/$name/bin" "$WORK/conda/bin/gh"
    pack "$name.tar.gz" "$name"
    sha256sum "$name.tar.gz" >"gh_${version}_checksums.txt"
}

make_kustomize() {
    local version file
    version=v$(conda_version kustomize)
    file=kustomize_${version}_linux_$ARCH.tar.gz
    enter_release kubernetes-sigs/kustomize "kustomize/$version"
    cp "$WORK/conda/bin/kustomize" "$WORK"
    pack "$file" kustomize
    sha256sum "$file" >checksums.txt
}

make_kubectl() {
    local file
    from_conda kubernetes-client --no-deps
    printf v%s "$(conda_version kubernetes-client)" >stable.txt
    file=$(<stable.txt)/bin/linux/$ARCH/kubectl
    install -D "$WORK/conda/bin/kubectl" "$file"
    sha256 "$file" >"$file.sha256"
}

make_helm() {
    local file
    from_conda kubernetes-helm=3 --no-deps
    echo "v$(conda_version kubernetes-helm)" >helm3-latest-version
    file=helm-$(<helm3-latest-version)-linux-$ARCH.tar.gz
    install -D -t "$WORK/linux-$ARCH" "$WORK/conda/bin/helm"
    pack "$file" "linux-$ARCH"
    sha256sum "$file" >"$file.sha256sum"
}

make_gradle() {
    local launcher version file
    from_conda gradle --no-deps
    launcher=$(find "$WORK/conda" -name 'gradle-launcher-*.jar' -print -quit)
    version=${launcher##*/gradle-launcher-}
    version=${version%.jar}
    file=$PWD/distributions/gradle-$version-bin.zip
    mv "${launcher%/lib/*}" "$WORK/gradle-$version"
    mkdir versions distributions
    python3 -m zipfile --create "$file" "$WORK/gradle-$version"
    sha256 "$file" >"$file.sha256"
    printf '{"version": "%s"}\n' "$version" >versions/current
}

make_rustup() {
    local sysroot target version package name packages=(rustc cargo rust-std clippy-preview rustfmt-preview)
    local manifest=dist/channel-rust-stable.toml
    cd "$ROOT" && find_rust && sysroot=$(rustc --print sysroot) && cd "$OLDPWD"
    target=$(uname -m)-unknown-linux-gnu
    version=$("$sysroot/bin/rustc" --version | cut -d ' ' -f 2-)
    mkdir -p "rustup/dist/$target" dist
    # rustup is its own installer when it has this name.
    cp "$(command -v rustup)" "rustup/dist/$target/rustup-init"
    sha256 "rustup/dist/$target/rustup-init" >"rustup/dist/$target/rustup-init.sha256"
    {
        printf 'manifest-version = "2"\ndate = "%s"\n' "$(grep -oE '[0-9]{4}-[0-9-]{5}' <<<"$version")"
        printf 'renames = { clippy.to = "clippy-preview", rustfmt.to = "rustfmt-preview" }\n'
        printf 'profiles = { minimal = ["rustc", "cargo", "rust-std"], default = [%s] }\n' \
            "$(printf '"%s",' "${packages[@]}")"
        for package in "${packages[@]}"; do
            name=$package-$target
            mkdir -p "$WORK/$name/$package"
            echo 3 >"$WORK/$name/rust-installer-version"
            echo "$package" >"$WORK/$name/components"
            cp "$sysroot/lib/rustlib/manifest-$name" "$WORK/$name/$package/manifest.in"
            cut -d : -f 2- "$sysroot/lib/rustlib/manifest-$name" | tar -C "$sysroot" -c -T - | tar -C "$WORK/$name/$package" -x
            pack "dist/$name.tar.gz" "$name"
            rust_package "$package" "$version" "$target" "$name.tar.gz"
        done
        rust_package rust "$version" "$target" "rustc-$target.tar.gz"
        for package in "${packages[@]}"; do
            printf '[[pkg.rust.target.%s.components]]\npkg = "%s"\ntarget = "%s"\n' "$target" "$package" "$target"
        done
    } >"$manifest"
    sha256 "$manifest" >"$manifest.sha256"
}

# Prints a package of rustup's manifest. rustup replaces the host by its mirror. Arguments: NAME VERSION TARGET FILE
rust_package() {
    printf '[pkg.%s]\nversion = "%s"\n[pkg.%s.target.%s]\navailable = true\n' "$1" "$2" "$1" "$3"
    printf 'url = "https://static.rust-lang.org/dist/%s"\nhash = "%s"\n' "$4" "$(sha256 "dist/$4")"
}

make_sites() {
    local site
    for site in "$@"; do
        [[ ! -d $SITES/$site ]] || continue
        say "packing the files of $site" >&2
        rm -rf "$SITES/$site.new"
        mkdir "$SITES/$site.new"
        (cd "$SITES/$site.new"; "make_$site" >&2)
        mv "$SITES/$site.new" "$SITES/$site"
    done
}

main() {
    local sites=(node go github gradle rustup kubectl helm) site port
    [[ $# -gt 0 ]] || die "expected a command" "usage: scripts/dev/with-downloads.sh COMMAND..."
    mkdir -p "$SITES"
    # With the lock, a second caller waits and then finds the files.
    { flock 9; make_sites "${sites[@]}"; } 9>"$SITES/lock"
    exec 8< <(exec python3 "$ROOT/scripts/dev/test-runner-image/serve.py" "$SITES" 0 2>/dev/null)
    SERVER=$!
    read -r port <&8 || die "the server did not start"
    for site in "${sites[@]}"; do export "TROUPE_${site^^}_URL=http://127.0.0.1:$port/$site"; done
    "$@" 8<&-
}

main "$@"

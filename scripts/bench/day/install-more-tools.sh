#!/usr/bin/env bash
# Runs in a container of the day's image. Adds what lets workflows run without changes to their steps.
set -euo pipefail

# Arguments: FOLDER_IN_THE_CACHE TARGET
link_into_tool_cache() {
    local cached=$RUNNER_TOOL_CACHE/$1
    install -d -m 777 "${cached%/*/*}" "${cached%/*}"
    ln -s "$2" "$cached"
    touch "$cached.complete"
}

apt-get install -qq --no-install-recommends ccache make >/dev/null
apt-get clean

cd /opt/tools
cp -a /given/{python3.12,uv} .
chown -hR runner: python3.12
link_into_tool_cache "Python/$(python3.12/bin/python --version | cut -d ' ' -f 2)/$(dpkg --print-architecture | sed s/amd64/x64/)" \
    "$PWD/python3.12"
link_into_tool_cache "uv/$(uv/bin/uv --version | cut -d ' ' -f 2)/$(uname -m)" "$PWD/uv/bin"

# RUSTUP_DIST_SERVER names this folder, whose stable release is the installed one.
install -D -m 644 /home/runner/.rustup/toolchains/stable-*/lib/rustlib/multirust-channel-manifest.toml \
    rustup/dist/channel-rust-stable.toml
cd rustup/dist
sha256sum channel-rust-stable.toml >channel-rust-stable.toml.sha256
# Otherwise rustup would parse the whole manifest in every job.
runuser -u runner -- env "RUSTUP_DIST_SERVER=file://${PWD%/*}" /home/runner/.cargo/bin/rustup toolchain install stable --no-self-update

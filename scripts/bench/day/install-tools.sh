#!/usr/bin/env bash
# Runs in a container of the small runner image. Copies the tools in /given to where the full runner image has them.
set -euo pipefail

# Arguments: NAME_IN_THE_CACHE VERSION TOOL
add_to_tool_cache() {
    local cached
    cached=$RUNNER_TOOL_CACHE/$1/$2/$(dpkg --print-architecture | sed s/amd64/x64/)
    install -d -m 777 "$RUNNER_TOOL_CACHE/$1" "${cached%/*}"
    ln -s "/opt/tools/$3" "$cached"
    touch "$cached.complete"
}

apt-get update -qq
apt-get install -qq --no-install-recommends gcc libc6-dev >/dev/null
apt-get clean

mkdir -p /opt/tools /usr/lib/jvm
cd /opt/tools
cp -a /given/{go,java,maven,node,python} .
chown -hR runner: node python
add_to_tool_cache go "$(sed -n '1s/^go//p' go/VERSION)" go
add_to_tool_cache Java_Temurin-Hotspot_jdk "$(sed -n 's/^JAVA_VERSION="\(.*\)"/\1/p' java/release)" java
add_to_tool_cache node "$(node/bin/node -p process.versions.node)" node
add_to_tool_cache Python "$(python/bin/python --version | cut -d ' ' -f 2)" python
ln -s "$PWD"/{go/bin/go,maven/bin/mvn,node/bin/{node,npm,npx}} /usr/bin
ln -s "$PWD/java" "$JAVA_HOME"
# Plugins name repositories of their own. Those seem empty, so that Maven asks only its central one.
cat >maven/conf/settings.xml <<'END'
<settings><mirrors><mirror>
  <id>empty</id><mirrorOf>*,!central</mirrorOf><url>file:///mnt</url>
</mirror></mirrors></settings>
END

cd /home/runner
toolchain=.rustup/toolchains/stable-$(uname -m)-unknown-linux-gnu
mkdir -p "$toolchain" .cargo/bin
cp -a /given/rust/{bin,lib} "$toolchain"
cp /given/rustup .cargo/bin
for program in "$toolchain"/bin/*; do ln -s rustup ".cargo/bin/${program##*/}"; done
printf 'version = "12"\ndefault_toolchain = "stable"\n' >.rustup/settings.toml
chown -hR runner: .cargo .rustup

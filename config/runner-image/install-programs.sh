#!/usr/bin/env bash
# Installs gh, yq and Gradle. github.com refuses queries of the distributions' gh. Their yq is another program, and
# their Gradle is version 4.
# shellcheck source-path=SCRIPTDIR
source report.sh
source apt.sh
source download.sh

# Arguments: URL
install_gh() {
    local releases=$1/cli/cli/releases prefix
    find_latest_release "$releases" || return 1
    prefix=$releases/download/v$VERSION/gh_$VERSION
    download_listed "${prefix}_linux_$ARCH.tar.gz" "${prefix}_checksums.txt" &&
        unpack "gh_${VERSION}_linux_$ARCH.tar.gz" "$DOWNLOADS" &&
        GH_TELEMETRY=0 install_program bin/gh /usr/bin/gh --version
}

# Arguments: URL
install_yq() {
    local release=$1/mikefarah/yq/releases/latest/download file=yq_linux_$ARCH
    download "$release/checksums" checksums &&
        download_checked "$release/$file" "$file" "$(grep "^$file " "$DOWNLOADS/checksums")" &&
        attempt 'install yq' install -m 755 "$DOWNLOADS/$file" /usr/bin/yq
}

# Arguments: URL
install_gradle() {
    local version url
    download "$1/versions/current" release || return 1
    CAUSE='the description of the current release names no version'
    version=$(jq -er .version "$DOWNLOADS/release") || return 1
    url=$1/distributions/gradle-$version-bin.zip
    download "$url.sha256" checksum && download_checked "$url" gradle.zip "$(<"$DOWNLOADS/checksum")" &&
        attempt 'unpack gradle.zip' unzip -q "$DOWNLOADS/gradle.zip" -d /usr/share &&
        ln -s "gradle-$version" /usr/share/gradle && ln -s /usr/share/gradle/bin/gradle /usr/bin/gradle
}

step 'installing gh and yq'
if ! install_download 'the newest gh' "$GITHUB_URL" install_gh && [[ $TOOLS == all ]]; then install_optional gh; fi
install_download yq "$GITHUB_URL" install_yq || true

step_for_all_tools 'installing Gradle'
install_download Gradle "$GRADLE_URL" install_gradle || true
# ccache's package has made its links before `cc` and `c++` existed.
if is_installed ccache; then update-ccache-symlinks; fi

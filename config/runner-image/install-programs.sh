#!/usr/bin/env bash
# Installs yq and Gradle. The distributions' yq is another program, and their Gradle is version 4.
# shellcheck source-path=SCRIPTDIR
source report.sh
source download.sh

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

step_for_all_tools 'installing yq and Gradle'
install_download yq "$GITHUB_URL" install_yq || true
install_download Gradle "$GRADLE_URL" install_gradle || true

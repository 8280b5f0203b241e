# The image of jobs with `runs-on: ubuntu-latest` and GitHub's other labels. docs/reference/runner-image.md describes it.
#
# Nodes build it with Docker's classic builder, from files without modes. With the containerd image store, that builder
# compares the whole file system after each instruction. So as few as possible come after the installs.
ARG BASE
FROM $BASE
# The base may end with another user.
USER root
ENV LANG=C.UTF-8 DEBIAN_FRONTEND=noninteractive
CMD ["/bin/bash"]
LABEL troupe.runner=1

ARG TOOLS=all
ARG IMAGE_OS
ARG IMAGE_VERSION
ARG PACKAGES=
# The line for /etc/troupe/missing with which a node says why it builds on the fallback base.
ARG FALLBACK=
ARG APT_MIRROR=
ARG NPM_REGISTRY=
ARG PIP_INDEX=
# An empty URL skips its download.
ARG NODE_URL=
ARG GO_URL=
ARG RUSTUP_URL=
ARG GITHUB_URL=
ARG GRADLE_URL=
ARG CHROME_URL=
ARG CHROMEDRIVER_URL=
ARG CHROMEDRIVER_VERSIONS_URL=
ARG KUBECTL_URL=
ARG HELM_URL=
ARG AWS_URL=
ARG AZURE_CLI_URL=
ARG GCLOUD_URL=
ARG PACKER_URL=

WORKDIR /usr/src/runner-image
# A node fills private-cas.pem from network.ca_file.
COPY . ./
RUN bash install-base.sh && \
    bash install-packages.sh tools && \
    bash install-packages.sh browsers && \
    bash install-languages.sh && \
    bash install-servers.sh && \
    bash install-node.sh && \
    bash install-go.sh && \
    bash install-rust.sh && \
    bash install-programs.sh && \
    bash install-browser.sh && \
    bash install-kubernetes.sh && bash install-aws.sh && bash install-launchers.sh && \
    bash install-extra.sh

# These are GitHub's variables and values, but for the last three. A job cannot make the namespaces of Chrome's sandbox,
# and rustup cannot rename a folder of an image's layer.
ENV USER=runner \
    HOME=/home/runner \
    SHELL=/bin/bash \
    PATH=/snap/bin:/home/runner/.local/bin:/opt/pipx_bin:/home/runner/.cargo/bin:/home/runner/.config/composer/vendor/bin:/usr/local/.ghcup/bin:/home/runner/.dotnet/tools:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/usr/games:/usr/local/games \
    XDG_CONFIG_HOME=/home/runner/.config \
    XDG_RUNTIME_DIR=/run/user/1001 \
    ACCEPT_EULA=Y \
    AGENT_TOOLSDIRECTORY=/opt/hostedtoolcache \
    RUNNER_TOOL_CACHE=/opt/hostedtoolcache \
    PIPX_HOME=/opt/pipx \
    PIPX_BIN_DIR=/opt/pipx_bin \
    JAVA_HOME=/usr/lib/jvm/default-java \
    ANT_HOME=/usr/share/ant \
    GRADLE_HOME=/usr/share/gradle \
    CHROME_BIN=/usr/bin/google-chrome \
    CHROMEWEBDRIVER=/usr/local/share/chromedriver-linux64 \
    DOTNET_NOLOGO=1 \
    DOTNET_MULTILEVEL_LOOKUP=0 \
    DOTNET_SKIP_FIRST_TIME_EXPERIENCE=1 \
    BOOTSTRAP_HASKELL_NONINTERACTIVE=1 \
    GHCUP_INSTALL_BASE_PREFIX=/usr/local \
    ImageOS=$IMAGE_OS \
    ImageVersion=$IMAGE_VERSION \
    PUPPETEER_DANGEROUS_NO_SANDBOX=true \
    RUSTUP_PERMIT_COPY_RENAME=1 \
    COREPACK_NPM_REGISTRY=$NPM_REGISTRY
RUN bash configure.sh

WORKDIR /home/runner
USER runner

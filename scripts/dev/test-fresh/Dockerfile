# The images of the comparison's jobs. `few` is quick enough to build for .ci/run.
FROM troupe/runner-small:local AS few
USER root
RUN apt-get update && apt-get install -y --no-install-recommends nodejs python3-pip python3-venv \
    && pip install --quiet --no-cache-dir --break-system-packages uv==0.8.22 \
    && rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb
COPY node /usr/local
# Jobs know only the archive of their history.
RUN : >/etc/apt/sources.list
USER runner

FROM few AS all
USER root
COPY --from=troupe/runner-small:local /etc/apt/sources.list /etc/apt/
RUN apt-get update && apt-get install -y --no-install-recommends cargo ccache gcc golang-go libc6-dev maven \
    && rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb && : >/etc/apt/sources.list
USER runner

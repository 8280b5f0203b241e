# The image of scripts/bench/again.sh. It holds the packages that its jobs install, so that they need no network.
FROM troupe/debian:local
RUN apt-get update && apt-get install -y --download-only --no-install-recommends jq sqlite3 rsync
COPY node /usr/local
COPY tarballs /srv/npm

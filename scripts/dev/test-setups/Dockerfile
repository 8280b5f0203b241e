# The image of scripts/dev/test-setups.sh. It holds the packages that its jobs install, so that they need no network.
FROM troupe/runner-small:local
COPY node /usr/local
COPY python /opt/python
COPY python/bin/uv /usr/local/bin/
COPY packages /srv/packages
ENV PIP_NO_INDEX=1 PIP_FIND_LINKS=/srv/packages UV_PYTHON_DOWNLOADS=never

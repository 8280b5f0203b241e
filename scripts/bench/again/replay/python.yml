# For pallets/itsdangerous. The image has python3-venv, and in /srv/wheels the packages of all commits.
on: push
env: { PIP_NO_INDEX: 1, PIP_FIND_LINKS: /srv/wheels }
jobs:
  test:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: python3 -m venv /opt/venv
      - if: hashFiles('requirements/tests.txt') != ''
        run: /opt/venv/bin/pip install -r requirements/tests.txt
      - run: /opt/venv/bin/pip install . pytest freezegun
      - run: | # The excluded files hold times, or the workspace's name or its digest.
          echo installed $(tar -c --sort=name --mtime=@0 --exclude={*.pyc,direct_url.json,RECORD} /opt/venv | sha256sum)
      - run: /opt/venv/bin/pytest

# For expressjs/morgan. The image has Node.js, and in /srv/npm-cache the packages of all commits.
on: push
jobs:
  test:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: npm install --offline --cache /srv/npm-cache --no-audit --no-fund
      - run: |
          rm node_modules/.package-lock.json # It names the workspace.
          echo installed $(tar -c --sort=name --mtime=@0 node_modules | sha256sum)
      - run: npm test

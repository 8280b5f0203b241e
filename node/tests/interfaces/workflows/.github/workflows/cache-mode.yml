on: push
cache-mode: read
jobs:
  seed:
    runs-on: linux
    cache-mode: write-only
    steps:
      - run: "true"

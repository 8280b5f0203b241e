on: workflow_dispatch
jobs:
  board:
    runs-on: [self-hosted, linux, ARM64]
    steps:
      - uses: actions/checkout@v4
      - run: echo $(uname -m) ${{ runner.arch }} ${{ hashFiles('**/*.yml') }} >facts
      - uses: actions/upload-artifact@v4
        with: { name: facts, path: facts }
      - run: mkdir /kept mounted && touch /kept/file && mount --bind /kept mounted
  after-a-mount:
    needs: board
    runs-on: board
    steps:
      - run: test -e /kept/file && ! grep mounted /proc/mounts
  container:
    needs: board
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with: { name: facts }
      - run: grep -x "aarch64 ARM64 ${{ hashFiles('**/*.yml') }}" facts

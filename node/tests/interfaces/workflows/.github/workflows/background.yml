on: push
jobs:
  beside:
    runs-on: linux
    steps:
      - id: server
        background: true
        run: ./serve
      - id: build
        background: true
        run: make
      - parallel:
          - run: make lint
          - run: make docs
      - wait: build
      - cancel: server
      - wait-all:

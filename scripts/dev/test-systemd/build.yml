on: workflow_dispatch
jobs:
  build:
    runs-on: ubuntu-latest
    x-troupe: { resources: { memory: 700M } }
    steps:
      - uses: actions/checkout@v4
      - name: build an image and run it
        run: |
          docker build --progress plain --tag app .
          docker run --rm --volume "$PWD:/src" app cp /stamp /src/stamp
          cat stamp
      - name: the cache service answers
        run: curl --silent --show-error --output /dev/null "$ACTIONS_RESULTS_URL"
      - name: containers have the job's memory, and no more
        run: |
          if docker run --rm app dd if=/dev/zero of=/dev/null bs=800M count=1; then exit 1; fi

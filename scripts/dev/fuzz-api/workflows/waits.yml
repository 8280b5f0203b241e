on: workflow_dispatch
jobs:
  to-approve: { runs-on: linux, environment: guarded, steps: [{ run: "true" }] }
  to-reject: { runs-on: linux, environment: guarded, steps: [{ run: "true" }] }

name: flaky
on: workflow_dispatch
jobs:
  test:
    runs-on: linux
    x-troupe: { resources: { cpus: 0.1, memory: 16 }, test-reports: [report.xml] }
    steps:
      - run: |
          test "$GITHUB_RUN_ATTEMPT" = 1 && failure='<failure message="too early"/>'
          echo "<testsuite name='clock'><testcase name='ticks'>$failure</testcase></testsuite>" >report.xml
          test -z "$failure"

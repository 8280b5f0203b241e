on: workflow_dispatch
jobs:
  build:
    runs-on: linux
    steps:
      - run: seq 1000 | tee report.txt
      - uses: actions/upload-artifact@v4
        with: { name: report, path: report.txt }
  test:
    runs-on: linux
    needs: build
    steps:
      - run: echo '::error file=a.c,line=1::broken'; false

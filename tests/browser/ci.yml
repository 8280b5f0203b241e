# The workflow of tests/chaos/tests/browser.rs, which fills in the words between percent signs.
name: CI %HOSTILE%
on:
  push:
  workflow_dispatch:
    inputs:
      greeting: { description: "%HOSTILE%", required: true }
      level: { type: choice, options: [low, high], default: high }
      loud: { type: boolean }
jobs:
  build:
    name: build ${{ matrix.target }}
    if: github.event_name == 'push'
    runs-on: "%RUNNER%"
    strategy:
      matrix:
        target: [x86, "%HOSTILE%"]
    steps:
      - run: |
          printf '## Sizes\n\n| file | bytes |\n|-|-|\n| app | 12 |\n\n%s\n\n[link](javascript:alert(1))\n' '%HOSTILE%' >>"$GITHUB_STEP_SUMMARY"
          echo '::warning file=%HOSTILE%,line=3::%HOSTILE%' | tee app
      - uses: actions/upload-artifact@v4
        with: { name: "app-${{ strategy.job-index }}", path: app }
  test:
    needs: build
    runs-on: "%RUNNER%"
    steps:
      - name: Lint %HOSTILE%
        continue-on-error: true
        run: echo '::error::allowed to fail'; exit 2
      - name: Count
        # Each of these lines has its own number in the log.
        run: |
          gate() { until test -e "%GATES%/$1"; do test -d "%GATES%"; sleep 0.05; done; }
          echo ::group::2; seq 3 99; printf 10
          gate offline; echo 0; seq 101 200
          gate scrolled; seq 201 300
          gate flood; seq 301 5000
          gate moved; seq 5001 5100; echo ::endgroup::
          gate end
      - name: Test
        run: |
          echo ::group::Passed tests; seq 500; echo ::endgroup::
          for hue in 0 1 2 3 4 5 6 7; do printf '\033[3%dm text \033[7m fill \033[m' $hue; done; echo
          printf '10%%\r100%% \377 %0300d\n' 0
          echo 'warning: %HOSTILE%'
          test -e "%GATES%/fixed" && exit
          echo '::error file=sum.c,line=7::expected 4, got 5'
          seq 5; echo ::group::Clean up; seq 30; echo ::endgroup::
          exit 1
      - name: Report
        run: echo done
  deploy:
    needs: test
    runs-on: "%RUNNER%"
    environment: production
    steps:
      - run: echo deployed
  greet:
    if: github.event_name == 'workflow_dispatch'
    runs-on: "%RUNNER%"
    steps:
      - run: echo "$WORDS"
        env:
          WORDS: ${{ inputs.greeting }} ${{ inputs.level }} ${{ inputs.loud }}

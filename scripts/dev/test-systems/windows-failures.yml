# Succeeds if each step with an id fails, and so does their job.
on: workflow_dispatch
jobs:
  fails:
    runs-on: windows-latest
    continue-on-error: true
    outputs:
      outcomes: ${{ join(steps.*.outcome, ' ') }} ${{ job.status }}
    steps:
      - uses: actions/checkout@v4
      - { id: cmd-exit, if: always(), shell: cmd, run: exit /b 256 }
      - { id: cmd-program, if: always(), shell: cmd, run: 'python -c "exit(3)"' }
      - { id: cmd-unknown, if: always(), shell: cmd, run: absent }
      - { id: exit, if: always(), run: exit 3 }
      - { id: throw, if: always(), shell: pwsh, run: throw 'no' }
      - { id: cmdlet, if: always(), run: "Get-Item absent\necho after" }
      - { id: program, if: always(), run: cmd /c exit -1 }
      - { id: python, if: always(), shell: python, run: 1 / 0 }
      - { id: shell, if: always(), shell: 'absent {0}', run: echo }
      - { id: folder, if: always(), working-directory: absent, run: echo a }
      - { id: time, if: always(), timeout-minutes: 0.1, run: Start-Sleep 600 }
      - { id: action, if: always(), uses: ./action, with: { word: '' } }
      - { id: docker, if: always(), uses: 'docker://troupe/busybox:local' }
  check:
    needs: fails
    if: always()
    runs-on: ubuntu-latest
    steps:
      - run: test '${{ needs.fails.outputs.outcomes }}' = "$(yes failure | head -n 14 | xargs)"

on: workflow_dispatch
jobs:
  before:
    runs-on: ubuntu-latest
    steps:
      - run: mkdir -p out/sub && echo from Linux >'out/sub/ä b.txt'
      - uses: actions/upload-artifact@v4
        with: { name: there, path: out }
  first:
    needs: before
    runs-on: windows-latest
    env: { Mixed: job }
    outputs:
      all: ${{ runner.os }} ${{ steps.cmd.outputs.a }} ${{ steps.pwsh.outputs.b }} ${{ steps.action.outputs.answer }}
      hash: ${{ steps.cmd.outputs.hash }}
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with: { name: there, path: '${{ github.workspace }}\in' }
      - &cache
        id: cache
        uses: actions/cache@v4
        with: { key: one, path: "~\\kept\nTools\\bin" }
      - id: cmd
        shell: cmd
        run: |
          mkdir tools\bin "%USERPROFILE%\kept"
          echo @echo tool>tools\bin\tool.cmd
          echo home>"%USERPROFILE%\kept\file"
          echo %CD%\tools\bin>>%GITHUB_PATH%
          echo MIXED=step>>%GITHUB_ENV%
          echo a=%mixed%>>%GITHUB_OUTPUT%
          >>%GITHUB_OUTPUT% echo hash=${{ hashFiles('ACTION\*.js') }}
      - id: action
        uses: ./action
        with: { word: grüße }
      - id: pwsh
        working-directory: in/sub
        run: |
          "b=$(tool) $env:mixed ${{ env.Mixed }} $($env:LINES.Length)" >>$env:GITHUB_OUTPUT
          Add-Content 'ä b.txt' 'from Windows'
      - shell: python
        run: |
          import os
          assert os.getcwd() == os.environ["GITHUB_WORKSPACE"] == r"${{ github.workspace }}"
          open(os.environ["GITHUB_EVENT_PATH"]).close()
      - uses: actions/upload-artifact@v4
        with: { name: back, path: 'in\**\*.TXT' }
  second:
    needs: first
    runs-on: windows-latest
    steps:
      - { shell: cmd, run: 'rmdir /s /q "%USERPROFILE%\kept"' }
      - *cache
      - run: if ("${{ steps.cache.outputs.cache-hit }} $(cat ~/kept/file) $(tools\bin\tool)" -ne 'true home tool') { exit 1 }
  after:
    needs: first
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with: { name: back }
      - run: |
          printf 'from Linux\nfrom Windows\r\n' | cmp - 'sub/ä b.txt'
          test '${{ needs.first.outputs.all }}' = 'Windows job tool step step 7 grüße on win32'
          test ${{ needs.first.outputs.hash }} = ${{ hashFiles('action/*.js') }}

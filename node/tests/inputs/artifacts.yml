# Each job checks that it gets the files that it would get on GitHub, and their modes.
on: push
jobs:
  up:
    runs-on: ubuntu-latest
    outputs: { id: "${{ steps.links.outputs.artifact-id }}" }
    steps:
      - run: mkdir many; for i in $(seq 1001); do echo $i >many/$i; done
      - uses: actions/upload-artifact@v4
        with: { name: many, path: many }
      - run: |
          mkdir -p out/sub; echo code >out/libx.so.1; chmod 750 out/libx.so.1
          ln -s libx.so.1 out/libx.so; ln -s "$PWD/out/libx.so" out/sub/absolute; ln -s /etc/passwd out/users
      - uses: actions/upload-artifact@v4
        id: links
        with: { name: links, path: out }
      - run: echo 1 >"$RUNNER_TEMP/report.txt"
      - uses: actions/upload-artifact@v4
        with: { name: temp, path: "${{ runner.temp }}/report.txt" }
      - run: |
          mkdir -p /tmp/run-1 ~/logs; echo home >~/logs/a; echo hard >/tmp/a.txt; echo soft >/tmp/run-1/b
          ln /tmp/a.txt /tmp/hard.log; ln -s run-1 /tmp/last.log; chmod 700 ~/logs/a
      - uses: actions/upload-artifact@v4
        with: { name: tmp, path: /tmp/*.log }
      - uses: actions/upload-artifact@v4
        with: { name: home, path: ~/logs }
      - uses: actions/upload-artifact@v4
        with: { name: mixed, path: "/tmp/a.txt\nmany/1\n/tmp/absent\n${{ github.event_path }}" }
  down:
    needs: up
    runs-on: ubuntu-latest
    container: { image: "troupe/busybox:local", options: --user 1234 }
    steps:
      - uses: actions/download-artifact@v5
        with: { artifact-ids: "${{ needs.up.outputs.id }}", path: /tmp/new/links }
      - run: |
          test "$(stat -c %a/%u /tmp /tmp/new /tmp/new/links/sub/absolute | xargs)" = "1777/0 755/1234 750/1234"
          rm -r /tmp/new
      - uses: actions/download-artifact@v4
        with: { name: home, path: ~/got }
      - run: test "$(cat ~/got/a)" = home
  all:
    needs: up
    runs-on: ubuntu-latest
    steps:
      - uses: actions/download-artifact@v4
        with: { path: "${{ runner.temp }}" }
      - run: cd "$RUNNER_TEMP"; test "$(ls many | wc -l)/$(cat many/1001)/$(stat -c %a home/a)" = 1001/1001/700

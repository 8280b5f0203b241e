on: workflow_dispatch
jobs:
  first:
    runs-on: qemu
    steps:
      - uses: actions/checkout@v4
      - name: Start a unit, and mount a file system
        run: |
          printf '%s\n' '[Service]' 'ExecStart=/bin/sleep 900' '[Install]' 'WantedBy=multi-user.target' |
            sudo tee /etc/systemd/system/trace.service
          sudo systemctl enable --now trace
          systemctl is-active trace
          sudo mkfs.ext4 -q /trace.img 8M
          sudo mount --mkdir /trace.img /trace
          findmnt /trace
          touch ~/trace && sync
      - name: Reach another server, but neither the node nor a link-local address
        run: |
          reaches() { timeout 10 bash -c ": </dev/tcp/$1/9418"; }
          reaches 192.0.2.2
          for closed in 192.0.2.1 10.0.2.2 10.0.3.2 169.254.0.2; do if reaches $closed; then exit 1; fi; done
  second:
    needs: first
    runs-on: qemu
    steps:
      - run: |
          test "$(systemctl show --value --property LoadState trace)" = not-found
          test -z "$(grep /trace /proc/mounts; ls -d /trace* ~/trace .git 2>/dev/null)"

# For sharkdp/hexyl. The image has Rust and gcc, and in /srv/cargo the packed crates of all commits.
on: push
env: { CARGO_HOME: /srv/cargo, CARGO_NET_OFFLINE: true, CARGO_PROFILE_DEV_DEBUG: false, CARGO_INCREMENTAL: 0 }
jobs:
  test:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: cargo fetch --locked --target x86_64-unknown-linux-gnu
      - run: echo installed $(tar -c --sort=name --mtime=@0 /srv/cargo/registry/src | sha256sum)
      - uses: actions/cache@v4
        with: { path: target, key: "target-${{ hashFiles('Cargo.lock') }}", restore-keys: target- }
      - run: cargo test --locked --lib

name: nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # `make test-kubernetes` is not here, because it needs cgroup v1, and hosted runners have v2.
  slow:
    runs-on: ubuntu-latest
    timeout-minutes: 150
    strategy:
      fail-fast: false
      matrix:
        target: [test-all, test-dist, test-faults]
    # These tests need Debian, and create namespaces and mounts as root.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends iproute2 python3-pip strace systemd
      # etcdtop does not run an etcdutl that another user can change, and keeps no state below a directory of another user.
      - run: chown root:root "$HOME" . .. ../..
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
      - run: rustup target add aarch64-unknown-linux-gnu
        if: matrix.target == 'test-dist'
      - run: make ${{ matrix.target }}

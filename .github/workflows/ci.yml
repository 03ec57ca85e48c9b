name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    # Pull requests get root on the runner, so use only disposable runners, and no secrets.
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: golang:1.26-bookworm # .ci/run installs Debian 12 packages
      # The tests create network namespaces, and cgroups for systemd and podman. --init reaps the
      # daemons that they stop, and Chromium needs the shared memory.
      options: --privileged --cgroupns=host --init --shm-size=1g
      volumes:
        - /tmp # the container's own overlay cannot be the writable layer of another
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the tests build earlier releases
          persist-credentials: false
      - name: Take ownership of the clone, as git requires
        run: chown -R root:root .
      - run: bash .ci/run

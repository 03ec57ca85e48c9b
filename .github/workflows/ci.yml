name: CI

on:
  push:
    branches: [main]
    tags: ["v[0-9]*"]
  pull_request:
  schedule:
    - cron: "41 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    name: ${{ matrix.part }}
    strategy:
      fail-fast: false
      matrix:
        # Changes get the default tier. The schedule, tags and manual runs get the parts of "full".
        part: >-
          ${{ fromJSON(
          (github.event_name == 'pull_request' || (github.event_name == 'push' && github.ref_type == 'branch'))
          && '["default"]' || '["static", "tests", "simulations", "readme", "bench"]') }}
    # Pull requests get root on the runner, so use only disposable runners, and no secrets.
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: golang:1.27-bookworm # .ci/run installs Debian 12 packages
      # The tests create network namespaces, and cgroups for systemd and podman. --init reaps the
      # daemons that they stop, and Chromium needs the shared memory.
      options: --privileged --cgroupns=host --init --shm-size=1g
      volumes:
        - /tmp # the container's own overlay cannot be the writable layer of another
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the tests build earlier releases
          persist-credentials: false
      - name: Take ownership of the clone, as git requires
        run: chown -R root:root .
      # A saved cache never changes, so a weekly key lets it follow the source. The part "readme"
      # builds as another user, and so always starts without one, like a new user.
      - name: Choose the cache key
        id: cache
        run: echo "key=$(go env GOVERSION)-$(date +%G-%V)" >>"$GITHUB_OUTPUT"
      - uses: actions/cache@v5
        if: matrix.part != 'readme'
        with:
          path: |
            ~/.cache/go-build
            ~/.cache/staticcheck
            /go/pkg/mod
            /var/cache/backhand-ci/home/.cache/go-build
          key: ${{ matrix.part }}-${{ steps.cache.outputs.key }}-${{ hashFiles('**/go.sum') }}
      - run: bash .ci/run ${{ matrix.part != 'default' && matrix.part || '' }}

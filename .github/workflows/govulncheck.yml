name: govulncheck

on:
  schedule:
    - cron: "23 5 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  scan:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    container: golang:1.27-bookworm # the toolchain that builds the packages
    env:
      CGO_ENABLED: "0"
      GOFLAGS: -buildvcs=false # git rejects a clone that another user owns
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 ./...

name: Packages

on:
  push:
    tags: ["v[0-9]*"]

# The packages become an artifact of the run. Publishing them is a manual step.
permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container: golang:1.27-bookworm
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Take ownership of the clone, as git requires
        run: chown -R root:root .
      - name: Install rpmbuild
        run: apt-get update && apt-get install -y --no-install-recommends rpm
      - name: Build the packages
        # Name the version, because a release and its last candidate may tag the same commit.
        run: contrib/package/build "$(echo "$GITHUB_REF_NAME" | tr - '~')"
        env:
          MAINTAINER: ${{ vars.MAINTAINER }}
      - uses: actions/upload-artifact@v7
        with:
          name: backhand-${{ github.ref_name }}
          path: |
            dist/backhand*
            dist/SHA256SUMS
          if-no-files-found: error

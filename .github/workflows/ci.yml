# Runs the gate for each push, and all checks each night and before a release.
name: ci

on:
  push:
    branches: ["**"]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      full:
        description: Run all checks instead of the gate
        type: boolean
        default: true
  workflow_call:
    inputs:
      full:
        type: boolean
        required: true

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ (inputs.full || github.event_name == 'schedule') && 180 || 60 }}
    # The script installs Debian's packages. The tests make namespaces, mounts and loop devices.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init --volume /dev:/dev
    env:
      RONDO_RELEASED: /opt/released
      RONDO_ADVISORIES: /opt/advisory-db
    steps:
      - uses: actions/checkout@v4
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$PWD"
      - run: rustup component add clippy rustfmt
      # Without them the gate skips their tests, and the full run fails.
      - name: Fetch the programs and data of the released versions
        if: vars.RELEASED_URL != ''
        env:
          RELEASED_URL: ${{ vars.RELEASED_URL }}
        run: |
          mkdir "$RONDO_RELEASED"
          curl --fail --silent --show-error --location --output released.tar "$RELEASED_URL"
          tar -xf released.tar -C "$RONDO_RELEASED"
          rm released.tar
      - name: Fetch the advisories of RustSec
        if: inputs.full || github.event_name == 'schedule'
        run: git clone --depth 1 https://github.com/rustsec/advisory-db "$RONDO_ADVISORIES"
      - run: .ci/run ${{ (inputs.full || github.event_name == 'schedule') && '--full' || '' }}

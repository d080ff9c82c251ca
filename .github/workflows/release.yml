# Builds and publishes the artifacts of a tag such as v0.6.0. docs/install.md, "Make a release", lists what it needs.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  test:
    uses: ./.github/workflows/ci.yml
    with:
      full: true

  build:
    needs: test
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    # Built on the runner itself, the wheel would need its newer glibc. buildah needs the privileges.
    container:
      image: rust:1.95-bookworm
      options: --privileged
    steps:
      - uses: actions/checkout@v4
      - name: Check that the tag is the version
        run: grep -qx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$PWD"
          rustup component add llvm-tools
          apt-get update
          apt-get install --yes --no-install-recommends buildah python3-venv
          python3 -m venv /opt/maturin
          /opt/maturin/bin/pip install "$(grep '^maturin==' .ci/requirements.txt)"
          echo /opt/maturin/bin >> "$GITHUB_PATH"
      - uses: actions/setup-java@v4
        with:
          distribution: temurin
          java-version: 17
      # The jar is the same on all architectures.
      - run: cargo xtask dist --only archive,deb,image,wheel${{ runner.arch == 'X64' && ',jar' || '' }}
      - name: Check that the wheel needs no glibc after 2.34
        run: ls target/artifacts/*-manylinux_2_34_*.whl
      - name: Try the archive
        run: |
          tar -xzf target/artifacts/*-linux.tar.gz -C "$RUNNER_TEMP" --strip-components 1
          cd "$RUNNER_TEMP"
          ./rondo dev &
          timeout 60 sh -c 'until ./rondo put greeting hello; do sleep 1; done'
          test "$(./rondo get greeting)" = hello
          kill %1
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: |
            target/artifacts/*
            !target/artifacts/SHA256SUMS

  wheels:
    needs: test
    strategy:
      matrix:
        runner: [macos-15, windows-2025]
    runs-on: ${{ matrix.runner }}
    env:
      # The runner for Windows has no assembler for AWS-LC.
      AWS_LC_SYS_PREBUILT_NASM: "1"
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with:
          python-version: "3.11"
      - name: Install the tools
        run: |
          rustup toolchain install 1.95 --profile minimal
          python -m pip install "$(grep '^maturin==' .ci/requirements.txt | tr -d '\r')"
      - run: maturin build --release --manifest-path client/python/Cargo.toml --out target/artifacts
        env:
          RUSTUP_TOOLCHAIN: "1.95"
      # No node runs on these systems, so the calls can only fail. That takes them through the module and the loop.
      - name: Try the wheel
        run: |
          python -m pip install --no-index target/artifacts/*.whl
          python - <<'PYTHON'
          import asyncio, socket, unittest, rondo
          with socket.socket() as closed:
              closed.bind(("127.0.0.1", 0))
              address = f"127.0.0.1:{closed.getsockname()[1]}"
              with unittest.TestCase().assertRaises(rondo.UnavailableError):
                  rondo.Client(address, timeout=1).get("greeting")
              with unittest.TestCase().assertRaises(rondo.UnavailableError):
                  asyncio.run(asyncio.wait_for(rondo.AsyncClient(address, timeout=1).get("greeting"), 60))
          PYTHON
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: target/artifacts/*.whl

  publish:
    needs: [build, wheels]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      - name: Publish the files
        run: |
          sha256sum rondo* > SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag --notes "See CHANGELOG.md." rondo* SHA256SUMS
      - name: Publish the image
        if: vars.IMAGE != ''
        env:
          IMAGE: ${{ vars.IMAGE }}
          USER_NAME: ${{ secrets.IMAGE_USER || github.actor }}
          PASSWORD: ${{ secrets.IMAGE_PASSWORD || github.token }}
        run: |
          buildah login --username "$USER_NAME" --password-stdin "${IMAGE%%/*}" <<< "$PASSWORD"
          buildah manifest create both
          for image in *-image.tar; do buildah manifest add both "docker-archive:$image"; done
          buildah manifest push --all --format v2s2 both "docker://$IMAGE:${GITHUB_REF_NAME#v}"

  publish-wheels:
    needs: publish
    if: vars.PUBLISH_WHEELS == 'true'
    runs-on: ubuntu-24.04
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      - run: mkdir dist && mv ./*.whl dist
      - uses: pypa/gh-action-pypi-publish@release/v1

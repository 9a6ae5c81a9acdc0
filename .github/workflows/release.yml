name: Release
on:
  push: {tags: ['v*']}
permissions: {contents: read}
env:
  TAG: ${{ github.ref_name }}
  OWNER: ${{ github.repository_owner }}
jobs:
  ci:
    uses: ./.github/workflows/ci.yml
  soak:
    uses: ./.github/workflows/soak.yml
  vulnerabilities:
    uses: ./.github/workflows/vulnerabilities.yml
  publish:
    needs: [ci, soak, vulnerabilities]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    permissions: {contents: write, packages: write, id-token: write} # The token is the identity that signs.
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: sudo .github/prepare-runner "$RUNNER_ENVIRONMENT" --disk-only
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x
          check-latest: true
          cache: false # A release is built from the sources alone.
      # `make release` takes cosign from conda-forge.
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: ${{ runner.temp }}/micromamba/micromamba
          init-shell: none
          generate-run-shell: false
          post-cleanup: none
      - run: echo "$RUNNER_TEMP/micromamba" >>"$GITHUB_PATH"
      # Helm and cosign use this login too.
      - run: echo "$GH_TOKEN" | docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
        env:
          GH_TOKEN: ${{ github.token }}
      - run: make release SIGN=keyless VERSION="${TAG#v}" REGISTRY="ghcr.io/${OWNER,,}" URL="https://github.com/$GITHUB_REPOSITORY/releases/download/$TAG"
      - run: |
          prerelease=false
          [[ $TAG != *-* ]] || prerelease=true
          gh release create "$TAG" --verify-tag --prerelease="$prerelease" --notes-file build/release/release-notes.md build/release/*
        env:
          GH_TOKEN: ${{ github.token }}
  # This job is separate so that it can be repeated alone, after a package has been made public.
  pull-without-login:
    needs: [publish]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x
          check-latest: true
          cache: false
      - run: go -C tools run ./release -check-public -version "$TAG" -registry "ghcr.io/${OWNER,,}"

name: Soak
on:
  schedule:
    - cron: '17 1 * * 6'
  workflow_dispatch:
permissions: {contents: read}
jobs:
  soak:
    runs-on: ubuntu-24.04
    timeout-minutes: 360 # GitHub allows no more.
    steps:
      - uses: actions/checkout@v5
        with: {fetch-depth: 0, persist-credentials: false} # Earlier releases are built and compared.
      - run: sudo .github/prepare-runner "$RUNNER_ENVIRONMENT"
      - uses: actions/setup-go@v6
        with:
          go-version: 1.26.x
          check-latest: true
          cache-dependency-path: '**/go.sum'
      # `make neighbours` takes older versions of Kubernetes and Helm from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: ${{ runner.temp }}/micromamba/micromamba
          init-shell: none
          generate-run-shell: false
          post-cleanup: none
      - run: echo "$RUNNER_TEMP/micromamba" >>"$GITHUB_PATH"
      # With OFFLINE, the cluster has the same locally built images as in CI.
      - run: .github/as-root 340m OFFLINE=1 make soak TIME=3h
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: results
          path: |
            build/test
            build/kind/log

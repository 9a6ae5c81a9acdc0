name: CI
on:
  push: {branches: [main]}
  pull_request:
  workflow_call:
permissions: {contents: read}
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true
jobs:
  workflows:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x
          check-latest: true
          cache: false
      - run: go run github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with: {fetch-depth: 0, persist-credentials: false} # Earlier releases are built and compared.
      - run: sudo .github/prepare-runner "$RUNNER_ENVIRONMENT"
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x
          check-latest: true
          cache-dependency-path: '**/go.sum'
      - run: .github/as-root 100m BASE="$BASE" .ci/run
        env:
          # The first push of a branch has nothing before it, and a forced one may have lost it.
          BASE: ${{ github.event.pull_request.base.sha || (!github.event.created && !github.event.forced && github.event.before) || '' }}
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: results
          path: |
            build/test
            build/kind/log

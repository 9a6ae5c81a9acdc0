name: CI
on:
  push: {branches: [main]}
  pull_request:
permissions: {contents: read}
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true
jobs:
  workflows:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with: {go-version-file: go.mod}
      - run: go run github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with: {fetch-depth: 0} # earlier releases are built and compared
      - uses: actions/setup-go@v6
        with: {go-version-file: go.mod}
      - run: sudo --preserve-env=PATH,HOME .ci/run

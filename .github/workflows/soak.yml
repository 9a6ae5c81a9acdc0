name: Soak
on:
  schedule:
    - cron: '17 1 * * 6'
  workflow_dispatch:
permissions: {contents: read}
jobs:
  soak:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with: {fetch-depth: 0} # earlier releases are built and compared
      - uses: actions/setup-go@v6
        with: {go-version-file: go.mod}
      - run: sudo --preserve-env=PATH,HOME make soak TIME=3h
      - uses: actions/upload-artifact@v4
        if: failure()
        with: {name: results, path: build/test}

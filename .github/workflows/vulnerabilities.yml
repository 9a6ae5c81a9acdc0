name: Vulnerabilities
on:
  schedule:
    - cron: '43 5 * * 1'
  workflow_dispatch:
  workflow_call:
permissions: {contents: read}
jobs:
  scan:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x
          check-latest: true # A release is built with this Go too.
          cache: false
      - run: make vulnerabilities

name: Soak
on:
  workflow_dispatch:
  workflow_call:
permissions: {contents: read}
jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x
          check-latest: true
          cache: false
      - id: list
        run: |
          parts=$(make soak-parts)
          echo "parts=$parts" >>"$GITHUB_OUTPUT"
  part:
    needs: [list]
    name: ${{ matrix.part }}
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 100 # With empty caches, Kubernetes is compiled first.
    steps:
      - uses: actions/checkout@v5
        with: {fetch-depth: 0, persist-credentials: false} # Earlier releases are built and compared.
      - run: sudo .github/prepare-runner "$RUNNER_ENVIRONMENT"
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x
          check-latest: true
          cache-dependency-path: '**/go.sum'
      # Tests take cosign, and older versions of Kubernetes and Helm, from conda-forge.
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: ${{ runner.temp }}/micromamba/micromamba
          init-shell: none
          generate-run-shell: false
          post-cleanup: none
      - run: echo "$RUNNER_TEMP/micromamba" >>"$GITHUB_PATH"
      # With OFFLINE, the cluster has the same locally built images as in CI.
      - run: .github/as-root 90m OFFLINE=1 make soak PARTS="$PART"
        env:
          PART: ${{ matrix.part }}
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: results-${{ matrix.part }}
          path: |
            build/test
            build/kind/log

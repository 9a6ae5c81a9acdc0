version: 2
updates:
  # These modules have the programs of a release. All modules use one version of each library: run `make align`
  # on a proposal that `make verify` refuses.
  - package-ecosystem: gomod
    directories: [/, /tools, /kind/programs]
    schedule: {interval: weekly}
    # Go marks a module as indirect if only its programs are built, and Dependabot leaves those out by default.
    allow:
      - {dependency-type: direct}
      - {dependency-type: all, dependency-name: gopkg.in/k8snetworkplumbingwg/multus-cni.v4}
      - {dependency-type: all, dependency-name: github.com/containernetworking/plugins}
    groups:
      kubernetes: {patterns: [k8s.io/*, sigs.k8s.io/*]}
      others: {patterns: ['*'], exclude-patterns: [k8s.io/*, sigs.k8s.io/*]}
  - package-ecosystem: github-actions
    directory: /
    schedule: {interval: weekly}
    groups:
      actions: {patterns: ['*']}

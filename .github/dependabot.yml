version: 2
updates:
  # These modules have the programs of a release. All modules use one version of each library: run `make align`
  # on a proposal that `make verify` refuses.
  - package-ecosystem: gomod
    directories: [/, /tools, /kind/programs]
    schedule: {interval: weekly}
    groups:
      kubernetes: {patterns: [k8s.io/*, sigs.k8s.io/*]}
      others: {patterns: ['*'], exclude-patterns: [k8s.io/*, sigs.k8s.io/*]}
  - package-ecosystem: github-actions
    directory: /
    schedule: {interval: weekly}
    groups:
      actions: {patterns: ['*']}

name: Bug
description: Something does not work as the manual says.
labels: [bug]
body:
  - type: textarea
    id: happened
    attributes:
      label: What happened, and what did you expect?
      description: For a pod that does not start, add the output of `kubectl holdfast why POD`. Look at it first, because it may quote the error of another plugin.
    validations: {required: true}
  - type: textarea
    id: steps
    attributes:
      label: How can it be repeated?
  - type: textarea
    id: report
    attributes:
      label: Report
      description: Attach the file that `kubectl holdfast report` makes. It takes only fields that are known to be safe, and no commands, variables or messages of your applications. It does have your addresses, and the names of your pods, namespaces and nodes, and this issue is public.
    validations: {required: true}
  - type: input
    id: platform
    attributes:
      label: Kubernetes, its distribution, and the other network plugin
      placeholder: 1.37.2, RKE2, Cilium 1.19

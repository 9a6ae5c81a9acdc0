---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: spiderreservedips.spiderpool.spidernet.io
spec:
  group: spiderpool.spidernet.io
  names:
    categories:
    - spiderpool
    - holdfast
    kind: SpiderReservedIP
    listKind: SpiderReservedIPList
    plural: spiderreservedips
    shortNames:
    - sr
    singular: spiderreservedip
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - description: The IP version, 4 or 6.
      jsonPath: .spec.ipVersion
      name: VERSION
      type: string
    - description: The reserved addresses.
      jsonPath: .spec.ips
      name: IPS
      type: string
    name: v2beta1
    schema:
      openAPIV3Schema:
        description: |-
          SpiderReservedIP is a set of addresses that are not assigned to pods, even if
          a pool contains them. A pod that already has such an address keeps it.
        properties:
          apiVersion:
            description: |-
              APIVersion defines the versioned schema of this representation of an object.
              Servers should convert recognized schemas to the latest internal value, and
              may reject unrecognized values.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#resources
            type: string
          kind:
            description: |-
              Kind is a string value representing the REST resource this object represents.
              Servers may infer this from the endpoint the client submits requests to.
              Cannot be updated.
              In CamelCase.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#types-kinds
            type: string
          metadata:
            type: object
          spec:
            description: Spec has the reserved addresses.
            properties:
              ipVersion:
                description: |-
                  IPVersion is the IP version of the addresses, 4 or 6. It is set from ips
                  if it is missing.
                enum:
                - 4
                - 6
                format: int64
                type: integer
              ips:
                description: |-
                  IPs are the reserved addresses: single addresses (10.6.168.101) and
                  inclusive ranges (10.6.168.101-10.6.168.110), all of one IP version.
                items:
                  maxLength: 79
                  type: string
                  x-kubernetes-validations:
                  - message: want an address like 10.6.168.101, or a range like 10.6.168.101-10.6.168.110,
                      without blanks and prefix length
                    rule: 'self.contains(''-'') ? isIP(self.substring(0, self.indexOf(''-'')))
                      && isIP(self.substring(self.indexOf(''-'') + 1)) : isIP(self)'
                  - message: the two ends of the range must both be IPv4 or both be
                      IPv6
                    rule: '!self.contains(''-'') || !isIP(self.substring(0, self.indexOf(''-'')).lowerAscii())
                      || !isIP(self.substring(self.indexOf(''-'') + 1).lowerAscii())
                      || ip(self.substring(0, self.indexOf(''-'')).lowerAscii()).family()
                      == ip(self.substring(self.indexOf(''-'') + 1).lowerAscii()).family()'
                  - message: 'the range ends before it starts: write the lower address
                      first'
                    rule: '!self.contains(''-'') || !isIP(self.substring(0, self.indexOf(''-'')).lowerAscii())
                      || !isIP(self.substring(self.indexOf(''-'') + 1).lowerAscii())
                      || self.contains('':'') || [self.substring(0, self.indexOf(''-'')).lowerAscii().split(''.'')].map(o,
                      int(o[0]) * 16777216 + int(o[1]) * 65536 + int(o[2]) * 256 +
                      int(o[3]))[0] <= [self.substring(self.indexOf(''-'') + 1).lowerAscii().split(''.'')].map(o,
                      int(o[0]) * 16777216 + int(o[1]) * 65536 + int(o[2]) * 256 +
                      int(o[3]))[0]'
                  - message: 'the range ends before it starts: write the lower address
                      first'
                    rule: 'self.contains(''.'') || !self.contains(''-'') || !isIP(self.substring(0,
                      self.indexOf(''-'')).lowerAscii()) || !isIP(self.substring(self.indexOf(''-'')
                      + 1).lowerAscii()) || [[(self.substring(0, self.indexOf(''-'')).lowerAscii().contains(''::'')
                      ? self.substring(0, self.indexOf(''-'')).lowerAscii().substring(0,
                      self.substring(0, self.indexOf(''-'')).lowerAscii().indexOf(''::''))
                      : self.substring(0, self.indexOf(''-'')).lowerAscii()).split('':''),
                      (self.substring(0, self.indexOf(''-'')).lowerAscii().contains(''::'')
                      ? self.substring(0, self.indexOf(''-'')).lowerAscii().substring(self.substring(0,
                      self.indexOf(''-'')).lowerAscii().indexOf(''::'') + 2) : self.substring(0,
                      self.indexOf(''-'')).lowerAscii()).split('':''), (self.substring(self.indexOf(''-'')
                      + 1).lowerAscii().contains(''::'') ? self.substring(self.indexOf(''-'')
                      + 1).lowerAscii().substring(0, self.substring(self.indexOf(''-'')
                      + 1).lowerAscii().indexOf(''::'')) : self.substring(self.indexOf(''-'')
                      + 1).lowerAscii()).split('':''), (self.substring(self.indexOf(''-'')
                      + 1).lowerAscii().contains(''::'') ? self.substring(self.indexOf(''-'')
                      + 1).lowerAscii().substring(self.substring(self.indexOf(''-'')
                      + 1).lowerAscii().indexOf(''::'') + 2) : self.substring(self.indexOf(''-'')
                      + 1).lowerAscii()).split('':'')]].all(p, [[0, 1, 2, 3, 4, 5,
                      6, 7].map(i, [(i < p[0].size() ? p[0][i] : i >= 8 - p[1].size()
                      ? p[1][i - 8 + p[1].size()] : ''0''), (i < p[2].size() ? p[2][i]
                      : i >= 8 - p[3].size() ? p[3][i - 8 + p[3].size()] : ''0'')].map(g,
                      (g.size() > 3 ? ''0123456789abcdef''.indexOf(g.charAt(g.size()
                      - 4)) : 0) * 4096 + (g.size() > 2 ? ''0123456789abcdef''.indexOf(g.charAt(g.size()
                      - 3)) : 0) * 256 + (g.size() > 1 ? ''0123456789abcdef''.indexOf(g.charAt(g.size()
                      - 2)) : 0) * 16 + (g.size() > 0 ? ''0123456789abcdef''.indexOf(g.charAt(g.size()
                      - 1)) : 0))).map(d, d[0] - d[1]).filter(d, d != 0)].all(d, d.size()
                      == 0 || d[0] < 0))'
                maxItems: 2048
                type: array
                x-kubernetes-list-type: atomic
            type: object
            x-kubernetes-validations:
            - fieldPath: .ips
              message: 'ips is empty: name at least one address'
              rule: has(self.ips) && self.ips.size() > 0
            - fieldPath: .ips
              message: 'ips has IPv4 and IPv6: create one SpiderReservedIP for each'
              rule: '!has(self.ips) || self.ips.size() == 0 || !isIP((self.ips[0].contains(''-'')
                ? self.ips[0].substring(0, self.ips[0].indexOf(''-'')) : self.ips[0]))
                || self.ips.all(r, !isIP((r.contains(''-'') ? r.substring(0, r.indexOf(''-''))
                : r)) || ip((r.contains(''-'') ? r.substring(0, r.indexOf(''-''))
                : r)).family() == ip((self.ips[0].contains(''-'') ? self.ips[0].substring(0,
                self.ips[0].indexOf(''-'')) : self.ips[0])).family())'
            - fieldPath: .ipVersion
              message: 'ipVersion does not match ips: leave ipVersion out, it follows
                from ips; IPv4 cannot be changed to IPv6'
              rule: '!has(self.ipVersion) || !has(self.ips) || self.ips.size() ==
                0 || !isIP((self.ips[0].contains(''-'') ? self.ips[0].substring(0,
                self.ips[0].indexOf(''-'')) : self.ips[0])) || ip((self.ips[0].contains(''-'')
                ? self.ips[0].substring(0, self.ips[0].indexOf(''-'')) : self.ips[0])).family()
                == self.ipVersion'
            - fieldPath: .ipVersion
              message: 'ipVersion cannot be changed: create another SpiderReservedIP
                for the other one'
              rule: '!has(oldSelf.ipVersion) || !has(self.ipVersion) || self.ipVersion
                == oldSelf.ipVersion'
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources: {}

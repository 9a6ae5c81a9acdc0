{{- /*
The settings for SpiderSubnets, as JSON with the keys of subnets.yml. The values of an earlier
release, which `helm upgrade --reuse-values` passes on, lack them.
*/ -}}
{{- define "holdfast.subnets" -}}
{{- $values := .Values.ipam.spiderSubnet | default dict }}
{{- $enabled := dig "enable" true $values }}
{{- toJson (dict
  "enableSpiderSubnet" $enabled
  "enableAutoPoolForApplication" (and $enabled (dig "autoPool" "enable" true $values))
  "clusterSubnetAutoPoolDefaultRedundantIPNumber" (dig "autoPool" "defaultRedundantIPNumber" 1 $values | int)
  "autoPoolOwners" (dig "autoPool" "owners" list $values | default list)
) }}
{{- end }}

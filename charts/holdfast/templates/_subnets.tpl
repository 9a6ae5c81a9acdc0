{{- /*
The settings for SpiderSubnets, as JSON with the keys of subnets.yml.

Spiderpool's charts before 1.0 have other names for two values. Subnets are off if the value of either name
is false. An older name gives the number of spare addresses only while today's has its default.
internal/feature/takeover/settings.go reads the values by the same rules.
*/ -}}
{{- define "holdfast.subnets" -}}
{{- $values := .Values.ipam.spiderSubnet }}
{{- $enabled := and $values.enable (dig "enableSpiderSubnet" true .Values.ipam) }}
{{- $spare := int $values.autoPool.defaultRedundantIPNumber }}
{{- range list .Values.ipam .Values.clusterDefaultPool }}
{{- if eq $spare 1 }}{{ $spare = dig "subnetDefaultFlexibleIPNumber" 1 . | int }}{{ end }}
{{- end }}
{{- toJson (dict
  "enableSpiderSubnet" $enabled
  "enableAutoPoolForApplication" (and $enabled $values.autoPool.enable)
  "clusterSubnetAutoPoolDefaultRedundantIPNumber" $spare
  "autoPoolOwners" ($values.autoPool.owners | default list)
) }}
{{- end }}

{{- /* The name of the SpiderSubnet that the values ask for around the default pool, or nothing. Argument: a dict
of `context` and `version`. */ -}}
{{- define "holdfast.defaultSubnetName" -}}
{{- $pool := .context.Values.clusterDefaultPool -}}
{{- if and (include "holdfast.subnets" .context | fromJson).enableSpiderSubnet (get $pool (printf "installIPv%dIPPool" .version)) -}}
{{- get $pool (printf "ipv%dSubnetName" .version) | default "" -}}
{{- end -}}
{{- end }}

{{- /* "true" if this release has that SpiderSubnet, or may create it. The chart creates one only for a network that
has neither pools nor a SpiderSubnet: these may have addresses that the values lack, and the webhook would then
refuse the new object. Argument: as for holdfast.defaultSubnetName. */ -}}
{{- define "holdfast.ownsDefaultSubnet" -}}
{{- $name := include "holdfast.defaultSubnetName" . -}}
{{- if and $name (include "holdfast.owns" (dict "context" .context "kind" "SpiderSubnet" "name" $name)) -}}
{{- $network := get .context.Values.clusterDefaultPool (printf "ipv%dSubnet" .version) -}}
{{- $exists := false -}}
{{- $isDivided := false -}}
{{- range $kind := list "SpiderSubnet" "SpiderIPPool" -}}
{{- if $.context.Capabilities.APIVersions.Has (print "spiderpool.spidernet.io/v2beta1/" $kind) -}}
{{- range (lookup "spiderpool.spidernet.io/v2beta1" $kind "" "").items -}}
{{- if and (eq $kind "SpiderSubnet") (eq .metadata.name $name) }}{{ $exists = true }}{{ end -}}
{{- if eq (dig "spec" "subnet" "" .) $network }}{{ $isDivided = true }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- if or $exists (not $isDivided) }}true{{ end -}}
{{- end -}}
{{- end }}

{{- /*
Keeps the webhook from seeing how the controller creates and deletes automatic pools. The controller
has just read all that the webhook would read, and a new application waits for the answer.
*/ -}}
{{- define "holdfast.skipAutomaticPools" -}}
matchConditions:
  - name: not-the-controllers-own
    expression: >-
      request.operation == 'UPDATE' || request.userInfo.username != 'system:serviceaccount:{{ .Release.Namespace }}:holdfast-controller'
      || !(request.operation == 'CREATE' ? object : oldObject).metadata.?labels[?'ipam.spidernet.io/owner-application-name'].hasValue()
{{- end }}

package manifest

import (
	"slices"
	"strings"
)

// FindWorkloadKind returns the kind of Kubernetes' own workloads that kubectl means by a word, such as "deploy".
func FindWorkloadKind(word string) (Kind, bool) {
	shortNames := map[string]string{"Deployment": "deploy", "StatefulSet": "sts", "DaemonSet": "ds", "ReplicaSet": "rs", "ReplicationController": "rc", "CronJob": "cj"}
	for _, k := range knownKinds() {
		name := strings.TrimSuffix(strings.ToLower(word), "."+k.Group)
		isMeant := name != "" && slices.Contains([]string{strings.ToLower(k.Kind), k.Resource, shortNames[k.Kind]}, name)
		if _, makesPods := podSourceOf(k.newValue()); isMeant && makesPods && k.Kind != "Pod" {
			return k, true
		}
	}
	return Kind{}, false
}

// FromStored returns files that have only the cluster's version of an object. stored is the API server's response.
func FromStored(o *Object, stored []byte) (*Files, error) {
	if err := o.Adopt(stored); err != nil {
		return nil, err
	}
	o.Stored, o.place = o.Value, "the cluster"
	return &Files{Objects: []*Object{o}, IsStored: true, namespace: o.Namespace, byID: map[objectID]*Object{o.id(): o}}, nil
}

package dns

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

func exceededLimit(what string, limit int, remedy string) []problem {
	message := fmt.Sprintf("this Service is not published, because the limit for %s is %d: %s", what, limit, remedy)
	return []problem{{"EndpointsLimitExceeded", message, 0}}
}

func checkSize(service *corev1.Service) []problem {
	for _, key := range []string{sourceAnnotation, interfaceAnnotation, poolAnnotation} {
		if len(service.Annotations[key]) > bounded.ServiceAnnotationBytes {
			return exceededLimit("the bytes of annotation "+key, bounded.ServiceAnnotationBytes, "shorten it")
		}
	}
	if len(service.Labels) > bounded.ServiceLabels {
		return exceededLimit("its labels", bounded.ServiceLabels, "remove some")
	}
	return checkPortCount(service)
}

func checkPortCount(service *corev1.Service) []problem {
	if len(service.Spec.Ports) > bounded.ServicePorts {
		return exceededLimit("the ports of Service "+service.Name, bounded.ServicePorts, "spread them over several Services")
	}
	return nil
}

// applicant is a Service that asks for slices.
type applicant struct {
	created int64
	name    string
}

func (a applicant) compare(b applicant) int {
	return cmp.Or(cmp.Compare(a.created, b.created), cmp.Compare(a.name, b.name))
}

// applicants lists the Services of a namespace that ask for slices, the oldest first. So each leader admits the same ones.
type applicants []applicant

// set adds or removes a Service. It returns the name of another Service that has thereby crossed the limit, or "".
func (all *applicants) set(a applicant, asks bool) (crossed string) {
	i, found := slices.BinarySearchFunc(*all, a, applicant.compare)
	border := bounded.Services
	switch {
	case asks == found:
		return ""
	case asks:
		*all = slices.Insert(*all, i, a)
	default:
		*all, border = slices.Delete(*all, i, i+1), border-1
	}
	if i < bounded.Services && border < len(*all) {
		return (*all)[border].name
	}
	return ""
}

// admits reports whether a Service is within the limit of its namespace.
func (all applicants) admits(a applicant) bool {
	i, _ := slices.BinarySearchFunc(all, a, applicant.compare)
	return i < bounded.Services
}

func applicantOf(service metav1.Object) applicant {
	return applicant{service.GetCreationTimestamp().Unix(), service.GetName()}
}

// Package bandwidth enforces the ingress and egress bandwidth annotations of pods on the built-in network.
//
// A limit is a token bucket filter on the host end of the pod's veth pair, where the pod cannot remove it. The pod's
// egress is redirected through an ifb device, because only traffic leaving a link can be queued. The only state is the
// pod's UID in the alias of both links. docs/decisions/0022 explains why the CNI bandwidth plugin is not used.
package bandwidth

import (
	"cmp"
	"fmt"
	"regexp"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

const (
	ingressAnnotation = "kubernetes.io/ingress-bandwidth"
	egressAnnotation  = "kubernetes.io/egress-bandwidth"
)

// minRate and maxRate are the limits that container runtimes accept.
var minRate, maxRate = resource.MustParse("1k"), resource.MustParse("1P")

// bandwidthLimits holds a pod's ingress and egress rates in bytes per second. 0 means unlimited.
type bandwidthLimits struct{ ingress, egress uint64 }

// Check validates a pod's bandwidth annotations.
func Check(pod *v1.Pod) error {
	_, err := parsePodLimits(pod)
	return err
}

func parsePodLimits(pod *v1.Pod) (bandwidthLimits, error) {
	if pod.Spec.HostNetwork {
		return bandwidthLimits{}, nil
	}
	in, inErr := parseRateAnnotation(pod, ingressAnnotation)
	out, outErr := parseRateAnnotation(pod, egressAnnotation)
	return bandwidthLimits{in, out}, cmp.Or(inErr, outErr)
}

func parseRateAnnotation(pod *v1.Pod, annotation string) (uint64, error) {
	text, ok := pod.Annotations[annotation]
	if !ok {
		return 0, nil
	}
	if ratePattern.MatchString(text) {
		if q, err := resource.ParseQuantity(text); err == nil && q.Cmp(minRate) >= 0 && q.Cmp(maxRate) <= 0 {
			return uint64(q.Value()) / 8, nil
		}
	}
	return 0, fmt.Errorf("annotation %s is %.40q: set it to a rate from 1k to 1P bits per second, such as 10M", annotation, text)
}

// ratePattern rejects numbers such as 1e999999999, which take minutes to compare. The API server does not validate
// annotations.
var ratePattern = regexp.MustCompile(`^[+0-9.]{1,32}([a-zA-Z]{0,2}|[eE][+-]?[0-9]{1,2})$`)

// Package bandwidth holds pods of the built-in network to the rates of their annotations.
//
// A limit is a token bucket on the host's end of the pod's link, where the pod cannot remove it. What the pod sends is
// led through an ifb device for that, since only what leaves a link can be queued. Both links carry the pod's UID in
// their alias: that is all the state there is. Why not the CNI plugin: docs/decisions/0022.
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

// The range that runtimes accept.
var least, most = resource.MustParse("1k"), resource.MustParse("1P")

// limits are bytes a second to and from a pod; 0: none.
type limits struct{ in, out uint64 }

// Check says what is wrong with a pod's annotations.
func Check(pod *v1.Pod) error {
	_, err := limitsOf(pod)
	return err
}

func limitsOf(pod *v1.Pod) (limits, error) {
	if pod.Spec.HostNetwork {
		return limits{}, nil
	}
	in, inErr := rateOf(pod, ingressAnnotation)
	out, outErr := rateOf(pod, egressAnnotation)
	return limits{in, out}, cmp.Or(inErr, outErr)
}

func rateOf(pod *v1.Pod, annotation string) (uint64, error) {
	text, ok := pod.Annotations[annotation]
	if !ok {
		return 0, nil
	}
	if plausible.MatchString(text) {
		if q, err := resource.ParseQuantity(text); err == nil && q.Cmp(least) >= 0 && q.Cmp(most) <= 0 {
			return uint64(q.Value()) / 8, nil
		}
	}
	return 0, fmt.Errorf("annotation %s is %.40q: make it bits a second from 1k to 1P, such as 10M", annotation, text)
}

// plausible keeps out numbers such as 1e999999999, which take minutes to compare: the API does not look at annotations.
var plausible = regexp.MustCompile(`^[+0-9.]{1,32}([a-zA-Z]{0,2}|[eE][+-]?[0-9]{1,2})$`)

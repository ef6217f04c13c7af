package tainteviction

import (
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/controllers/runtime"
)

// verdict is what is to become of a pod.
type verdict int

const (
	stay  verdict = iota // for as long as things are as they are
	wait                 // evict at a time
	evict                // now
)

// judge decides about a pod on a node with the given taints. since gives when it
// was first seen that the pod meets a taint. judged is when the state of every node
// is known anew: until then a taint that says how a node was evicts nobody.
func judge(pod *corev1.Pod, taints []corev1.Taint, since func(*corev1.Taint) time.Time, judged, now time.Time) (verdict, time.Time) {
	var at time.Time
	limited := false
	for i := range taints {
		t := &taints[i]
		if t.Effect != corev1.TaintEffectNoExecute {
			continue
		}
		d, ok := tolerated(pod.Spec.Tolerations, t)
		if !ok {
			d = 0
		}
		if d < 0 {
			continue
		}
		met := since(t)
		end := met.Add(d)
		if ofState(t) && met.Before(judged) && end.Before(judged) {
			end = judged
		}
		if !limited || end.Before(at) {
			limited, at = true, end
		}
	}
	switch {
	case !limited:
		return stay, time.Time{}
	case !at.After(now):
		return evict, now
	}
	return wait, at
}

// ofState reports whether a taint follows from what is known of the node.
func ofState(t *corev1.Taint) bool {
	return t.Key == corev1.TaintNodeNotReady || t.Key == corev1.TaintNodeUnreachable
}

// tolerated returns how long the taint is tolerated: for ever when negative. As upstream,
// the first toleration that matches counts. ok is false when there is none.
func tolerated(tolerations []corev1.Toleration, t *corev1.Taint) (d time.Duration, ok bool) {
	for i := range tolerations {
		switch tol := &tolerations[i]; {
		case !matches(tol, t):
		case tol.TolerationSeconds == nil:
			return -1, true
		default:
			return runtime.Seconds(*tol.TolerationSeconds), true
		}
	}
	return -1, false
}

// matches follows the API's definition of a toleration.
func matches(tol *corev1.Toleration, t *corev1.Taint) bool {
	if tol.Effect != "" && tol.Effect != t.Effect || tol.Key != "" && tol.Key != t.Key {
		return false
	}
	switch tol.Operator {
	case corev1.TolerationOpExists:
		return true
	case "", corev1.TolerationOpEqual:
		return tol.Key != "" && tol.Value == t.Value
	case corev1.TolerationOpGt, corev1.TolerationOpLt:
		have, err1 := strconv.ParseInt(t.Value, 10, 64)
		bound, err2 := strconv.ParseInt(tol.Value, 10, 64)
		if err1 != nil || err2 != nil {
			return false
		}
		return tol.Operator == corev1.TolerationOpGt && have > bound || tol.Operator == corev1.TolerationOpLt && have < bound
	}
	return false
}

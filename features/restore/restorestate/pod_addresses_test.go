package restorestate

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/store"
)

const addressedPodKey = podPrefix + "shop/p"

// addressedPod returns a running pod with two addresses, after the change.
func addressedPod(change func(*corev1.Pod)) *corev1.Pod {
	pod := &corev1.Pod{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "Pod"},
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "p", UID: "first"},
		Spec:       corev1.PodSpec{NodeName: "n1"},
		Status:     corev1.PodStatus{Phase: corev1.PodRunning, PodIP: "10.244.1.2", PodIPs: []corev1.PodIP{{IP: "10.244.1.2"}, {IP: "fd00::2"}}},
	}
	if change != nil {
		change(pod)
	}
	return pod
}

// stateWithPod returns a state of the cluster whose revision is raised by bump before the pod is written. The pod may be nil.
func stateWithPod(t *testing.T, cluster string, bump int64, pod *corev1.Pod) *store.Store {
	t.Helper()
	s := newStoreWithValues(t, map[string][]byte{
		systemNamespaceKey: fmt.Appendf(nil, `{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"kube-system","uid":%q}}`, cluster),
	})
	if err := s.Rebase(bump, false); err != nil {
		t.Fatal(err)
	}
	if pod == nil {
		return s
	}
	data, err := json.Marshal(pod)
	if err == nil {
		err = put(s, []byte(addressedPodKey), data)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestUpdatePodAddresses_FollowsTheReplacedState(t *testing.T) {
	later := func(change func(*corev1.Pod)) *store.Store { return stateWithPod(t, "a", 20, addressedPod(change)) }
	deleted, unchanged := stateWithPod(t, "a", 20, nil), addressedPod(nil).Status.PodIPs
	moved := []corev1.PodIP{{IP: "10.244.1.7"}, {IP: "fd00::7"}}
	fail := func(p *corev1.Pod) { p.Status.Phase = corev1.PodFailed }
	for name, c := range map[string]struct {
		inSnapshot func(*corev1.Pod)
		replaced   *store.Store
		want       []corev1.PodIP
	}{
		"same addresses":           {nil, later(nil), unchanged},
		"new addresses":            {nil, later(func(p *corev1.Pod) { p.Status.PodIP, p.Status.PodIPs = moved[0].IP, moved }), moved},
		"deleted":                  {nil, deleted, nil},
		"finished":                 {nil, later(fail), nil},
		"recreated":                {nil, later(func(p *corev1.Pod) { p.UID = "second" }), nil},
		"on another node":          {nil, later(func(p *corev1.Pod) { p.Spec.NodeName = "n2" }), nil},
		"host network":             {func(p *corev1.Pod) { p.Spec.HostNetwork = true }, deleted, unchanged},
		"finished in the snapshot": {fail, deleted, unchanged},
		"lost state":               {nil, nil, nil},
		"empty state":              {nil, newStoreWithValues(t, nil), nil},
		"another cluster":          {nil, stateWithPod(t, "b", 20, addressedPod(nil)), nil},
	} {
		t.Run(name, func(t *testing.T) {
			restored, got := stateWithPod(t, "a", 10, addressedPod(c.inSnapshot)), &corev1.Pod{}
			if err := restored.Rebase(1_000_000_000, true); err != nil {
				t.Fatal(err)
			}
			if err := UpdatePodAddresses(t.Context(), restored, c.replaced, ""); err != nil {
				t.Fatal(err)
			}
			if !(&storageCodec{}).get(t.Context(), restored, podResource, addressedPodKey, got) {
				t.Fatal("the restored pod cannot be read")
			}
			wantPrimary := ""
			if len(c.want) > 0 {
				wantPrimary = c.want[0].IP
			}
			if !slices.Equal(got.Status.PodIPs, c.want) || got.Status.PodIP != wantPrimary {
				t.Errorf("got the addresses %q and %v, want %v", got.Status.PodIP, got.Status.PodIPs, c.want)
			}
		})
	}
}

func TestUpdatePodAddresses_ContinuesAfterAnUnreadablePod(t *testing.T) {
	const damagedKey = podPrefix + "a/damaged"
	readable := []byte(`{"apiVersion":"v1","kind":"Pod"}`)
	for name, c := range map[string]struct{ old, latest []byte }{
		"in the snapshot":       {[]byte("damaged"), readable},
		"in the replaced state": {readable, []byte("damaged")},
	} {
		t.Run(name, func(t *testing.T) {
			restored, replaced, got := stateWithPod(t, "a", 0, addressedPod(nil)), stateWithPod(t, "a", 20, nil), &corev1.Pod{}
			if err := errors.Join(put(restored, []byte(damagedKey), c.old), put(replaced, []byte(damagedKey), c.latest)); err != nil {
				t.Fatal(err)
			}
			if err := UpdatePodAddresses(t.Context(), restored, replaced, ""); err == nil || !strings.Contains(err.Error(), damagedKey) {
				t.Errorf("got the error %v, want one that names the unreadable pod", err)
			}
			if !(&storageCodec{}).get(t.Context(), restored, podResource, addressedPodKey, got) || len(got.Status.PodIPs) > 0 {
				t.Errorf("got the addresses %v for the other pod, want none", got.Status.PodIPs)
			}
		})
	}
}

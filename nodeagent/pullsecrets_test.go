package nodeagent

import (
	"errors"
	"slices"
	"testing"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
)

// A Secret that is temporarily unavailable is distinguished from one that is missing or forbidden.
func TestPullSecrets_DistinguishesUnavailableFromMissing(t *testing.T) {
	n, c := agentOn(t, newHost(t), t.TempDir()), fake.NewClientset()
	c.PrependReactor("get", "secrets", func(a clienttesting.Action) (bool, runtime.Object, error) {
		switch name := a.(clienttesting.GetAction).GetName(); name {
		case "unreachable":
			return true, nil, errors.New("connection refused")
		case "starting":
			return true, nil, apierrors.NewServiceUnavailable("the store has no leader")
		case "forbidden":
			return true, nil, apierrors.NewForbidden(v1.Resource("secrets"), name, errors.New("no"))
		}
		return false, nil, nil
	})
	n.cfg.Client = c
	n.rewire()
	p := podOf("p", "-/-/-/-")
	for _, name := range []string{"unreachable", "gone", "forbidden", "starting"} {
		p.Spec.ImagePullSecrets = append(p.Spec.ImagePullSecrets, v1.LocalObjectReference{Name: name})
	}
	n.watch.onPodAddedOrChanged(p)
	got := n.images.pullSecrets(t.Context(), p)
	if want := []types.NamespacedName{{Namespace: p.Namespace, Name: "unreachable"}, {Namespace: p.Namespace, Name: "starting"}}; !slices.Equal(got.Away, want) || len(got.Read) > 0 {
		t.Errorf("got %+v, want only %v, as unavailable", got, want)
	}
}

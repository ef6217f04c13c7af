package diskprovisioner

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

func TestAttributesClassChange_IsInfeasibleUntilReverted(t *testing.T) {
	claim, v := newTestPVC("1", "pvc-1"), newPVOnNode("a", "pvc-1", "1")
	claim.Status.Phase = corev1.ClaimBound
	v.Spec.ClaimRef.Namespace, v.Spec.ClaimRef.Name, v.Status.Phase = claim.Namespace, claim.Name, corev1.VolumeBound
	k := runtimetest.New(t, claim, v)
	k.Run(t, map[string]runtime.Builder{"diskprovisioner": func(q runtime.Queue) (runtime.Controller, error) { return New(k.Deps(), q, &fixture{}, nil) }})
	claims := k.CoreV1().PersistentVolumeClaims(claim.Namespace)
	for _, step := range []struct {
		class, want string
		warnings    int
	}{
		{class: "fast", want: "fast Infeasible ModifyVolumeError", warnings: 1},
		{class: "faster", want: "faster Infeasible ModifyVolumeError", warnings: 2},
		{class: "", want: "", warnings: 2},
		{class: "faster", want: "faster Infeasible ModifyVolumeError", warnings: 3},
	} {
		current, err := claims.Get(t.Context(), claim.Name, metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		current.Spec.VolumeAttributesClassName = &step.class
		if _, err := claims.Update(t.Context(), current, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		runtimetest.Eventually(t, func() string {
			current, err := claims.Get(t.Context(), claim.Name, metav1.GetOptions{})
			if err != nil {
				return err.Error()
			}
			got := ""
			if status := current.Status.ModifyVolumeStatus; status != nil {
				got = status.TargetVolumeAttributesClassName + " " + string(status.Status)
			}
			for _, condition := range current.Status.Conditions {
				got += " " + string(condition.Type)
			}
			warnings := slices.DeleteFunc(k.Events.All(), func(event string) bool { return !strings.HasPrefix(event, "VolumeModifyFailed") })
			if got != step.want || len(warnings) != step.warnings {
				return fmt.Sprintf("got the status %q and the warnings %q, want %q and %d warnings", got, warnings, step.want, step.warnings)
			}
			return ""
		})
	}
}

func TestAttributesClassChange_IsLeftToAnotherDriver(t *testing.T) {
	f := newFixture(t, nil)
	claim, v := newTestPVC("1", "pvc-1"), newPVOnNode("", "pvc-1", "1")
	claim.Spec.VolumeAttributesClassName, claim.Status.Phase = new("fast"), corev1.ClaimBound
	v.Spec.CSI.Driver = "csi.example.com"
	f.addToCaches(claim, v)
	f.reconcile("default/" + claim.Name)
	for _, action := range f.cluster.Actions() {
		t.Errorf("got the request %s %s, want none", action.GetVerb(), action.GetResource().Resource)
	}
}

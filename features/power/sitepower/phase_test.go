package sitepower

import (
	"encoding/json"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestPhaseOf_FollowsDependencies(t *testing.T) {
	const claim, daemonSet = `"volumes":[{"persistentVolumeClaim":{}}]`, `"ownerReferences":[{"kind":"DaemonSet","controller":true}]`
	for _, c := range []struct {
		metadata, spec string
		want           Phase
	}{
		{"", "", Applications},
		{"", claim, Databases},
		{`"ownerReferences":[{"kind":"StatefulSet","controller":true}]`, "", Databases},
		{daemonSet, "", Storage},
		{daemonSet, `"volumes":[{"csi":{}}]`, Databases},
		{daemonSet, claim, Databases},
		{`"namespace":"kube-system"`, "", Storage},
		{"", claim + `,"priority":2000001000`, Storage},
		{`"annotations":{"tripod.dev/poweroff-phase":"applications"}`, claim, Applications},
		{`"annotations":{"tripod.dev/poweroff-phase":"peers"}`, claim, Databases},
	} {
		var pod corev1.Pod
		if err := json.Unmarshal([]byte(`{"metadata":{`+c.metadata+`},"spec":{`+c.spec+`}}`), &pod); err != nil {
			t.Fatal(err)
		}
		if got := PhaseOf(&pod); got != c.want {
			t.Errorf("{%s} {%s}: got %v, want %v", c.metadata, c.spec, got, c.want)
		}
	}
}

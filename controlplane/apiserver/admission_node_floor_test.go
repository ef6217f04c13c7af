package apiserver

import (
	"fmt"
	"strings"
	"testing"

	"k8s.io/apiserver/pkg/admission"
	"k8s.io/kubernetes/pkg/apis/core"
)

func TestValidate_RefusesOnlyANodedBelowTheFloor(t *testing.T) {
	for version, wantRefused := range map[string]bool{
		"v1.37.3+tripod.0.1.0-2203":              true,
		"v1.37.3+tripod.0.2.0.git20270104222146": false,
		"v1.37.0":                                false,
		"":                                       false,
	} {
		node := &core.Node{Status: core.NodeStatus{NodeInfo: core.NodeSystemInfo{KubeletVersion: version}}}
		request := admission.NewAttributesRecord(node, nil, core.Kind("Node").WithVersion("v1"), "", "n",
			core.Resource("nodes").WithVersion("v1"), "", admission.Create, nil, false, nil)
		err := nodeFloorValidator{}.Validate(t.Context(), request, nil)
		if (err != nil) != wantRefused || strings.Contains(fmt.Sprint(err), "upgrade to 0.2.0 first") != wantRefused {
			t.Errorf("%q: got %v, want refused=%t", version, err, wantRefused)
		}
	}
}

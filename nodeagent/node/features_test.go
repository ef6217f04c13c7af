package node

import (
	"encoding/json"
	"testing"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

func TestSetRuntimeFeatures(t *testing.T) {
	for name, c := range map[string]struct {
		st   *runtimeapi.StatusResponse
		want string
	}{
		"containerd 1": {&runtimeapi.StatusResponse{}, `{"features":{"supplementalGroupsPolicy":false}}`},
		"containerd 2": {&runtimeapi.StatusResponse{Features: &runtimeapi.RuntimeFeatures{SupplementalGroupsPolicy: true}, RuntimeHandlers: []*runtimeapi.RuntimeHandler{
			{Name: "runc", Features: &runtimeapi.RuntimeHandlerFeatures{RecursiveReadOnlyMounts: true, UserNamespaces: true}}, {Name: ""}}},
			`{"runtimeHandlers":[{"name":"","features":{"recursiveReadOnlyMounts":false,"userNamespaces":false}},{"name":"runc","features":{"recursiveReadOnlyMounts":true,"userNamespaces":true}}],"features":{"supplementalGroupsPolicy":true}}`},
	} {
		s := &v1.NodeStatus{RuntimeHandlers: []v1.NodeRuntimeHandler{{Name: "former"}}}
		setRuntimeFeatures(c.st, s)
		b, err := json.Marshal(struct {
			Handlers []v1.NodeRuntimeHandler `json:"runtimeHandlers,omitempty"`
			Features *v1.NodeFeatures        `json:"features,omitempty"`
		}{s.RuntimeHandlers, s.Features})
		if err != nil || string(b) != c.want {
			t.Errorf("%s: %s, %v", name, b, err)
		}
	}
}

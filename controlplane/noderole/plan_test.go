package noderole

import (
	"maps"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

func TestLabelChanges_FollowMembership(t *testing.T) {
	type table = map[string]string
	managed, optOut := table{roleLabel: "", managedLabel: "", kubenode.PeerLabel: "a"}, table{optOutAnnotation: "false"}
	set, remove := map[string]any{roleLabel: "", managedLabel: "", kubenode.PeerLabel: "a"}, map[string]any{roleLabel: nil, managedLabel: nil, kubenode.PeerLabel: nil}
	for name, c := range map[string]struct {
		labels, annotations, nodeByPeer table
		want                            map[string]any
	}{
		"a worker":                          {nodeByPeer: table{"a": "other", "b": ""}},
		"a new peer":                        {nodeByPeer: table{"a": "n"}, want: set},
		"already labeled":                   {labels: managed, nodeByPeer: table{"a": "n"}},
		"the host is down":                  {labels: managed, nodeByPeer: table{"a": ""}},
		"the peer was removed":              {labels: managed, nodeByPeer: table{"b": ""}, want: remove},
		"the host has another node":         {labels: managed, nodeByPeer: table{"a": "other"}, want: remove},
		"the peer has a new ID":             {labels: table{roleLabel: "", managedLabel: "", kubenode.PeerLabel: "old"}, nodeByPeer: table{"a": "n"}, want: map[string]any{kubenode.PeerLabel: "a"}},
		"the role was deleted":              {labels: table{kubenode.PeerLabel: "a"}, nodeByPeer: table{"a": ""}, want: map[string]any{roleLabel: "", managedLabel: ""}},
		"an operator's label on a worker":   {labels: table{roleLabel: ""}, nodeByPeer: table{"a": ""}},
		"an operator's label on a peer":     {labels: table{roleLabel: ""}, nodeByPeer: table{"a": "n"}, want: map[string]any{kubenode.PeerLabel: "a"}},
		"an operator's value":               {labels: table{roleLabel: "true", managedLabel: "", kubenode.PeerLabel: "a"}, want: map[string]any{managedLabel: nil, kubenode.PeerLabel: nil}},
		"opted out in advance":              {annotations: optOut, nodeByPeer: table{"a": "n"}, want: map[string]any{kubenode.PeerLabel: "a"}},
		"opted out later":                   {labels: managed, annotations: optOut, nodeByPeer: table{"a": "n"}, want: map[string]any{roleLabel: nil, managedLabel: nil}},
		"opted out with an operator's role": {labels: table{roleLabel: ""}, annotations: optOut, nodeByPeer: table{"a": "n"}, want: map[string]any{kubenode.PeerLabel: "a"}},
		"a worker cannot opt in":            {annotations: table{optOutAnnotation: "true"}, nodeByPeer: table{"a": ""}},
	} {
		node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n", Labels: c.labels, Annotations: c.annotations}}
		if got := labelChanges(node, c.nodeByPeer); !maps.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

package diagnosis

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/disks"
)

func apiWithVolume(t *testing.T, volume corev1.PersistentVolume) *API {
	t.Helper()
	mux := http.NewServeMux()
	mux.HandleFunc("GET /api/v1/persistentvolumes", func(w http.ResponseWriter, _ *http.Request) {
		if err := json.NewEncoder(w).Encode(corev1.PersistentVolumeList{Items: []corev1.PersistentVolume{volume}}); err != nil {
			t.Error(err)
		}
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return &API{Client: kubernetes.NewForConfigOrDie(&rest.Config{Host: server.URL})}
}

func TestCheckVolumeNodes_ReportsOnlyPVCsOfDeletedNodes(t *testing.T) {
	nodes := newFakeCluster(2).hosts.Nodes
	nodes[1].Node.Labels = map[string]string{corev1.LabelHostname: "alias"}
	on := func(key string, values ...string) *corev1.VolumeNodeAffinity {
		selector := &corev1.NodeSelector{}
		for _, value := range values {
			selector.NodeSelectorTerms = append(selector.NodeSelectorTerms, corev1.NodeSelectorTerm{
				MatchExpressions: []corev1.NodeSelectorRequirement{{Key: key, Operator: corev1.NodeSelectorOpIn, Values: []string{value}}},
			})
		}
		return &corev1.VolumeNodeAffinity{Required: selector}
	}
	for name, test := range map[string]struct {
		affinity *corev1.VolumeNodeAffinity
		phase    corev1.PersistentVolumePhase
		want     int
	}{
		"deleted node":        {on(disks.TopologyKey, "h9"), corev1.VolumeBound, 1},
		"static volume":       {on(corev1.LabelHostname, "h9"), corev1.VolumeBound, 1},
		"deleted PVC":         {on(disks.TopologyKey, "h9"), corev1.VolumeReleased, 0},
		"node without labels": {on(disks.TopologyKey, "h0"), corev1.VolumeBound, 0},
		"different host name": {on(corev1.LabelHostname, "alias"), corev1.VolumeBound, 0},
		"one node remains":    {on(corev1.LabelHostname, "h9", "h0"), corev1.VolumeBound, 0},
		"zonal volume":        {on(corev1.LabelTopologyZone, "a"), corev1.VolumeBound, 0},
		"network volume":      {nil, corev1.VolumeBound, 0},
	} {
		t.Run(name, func(t *testing.T) {
			results := apiWithVolume(t, corev1.PersistentVolume{
				Spec:   corev1.PersistentVolumeSpec{NodeAffinity: test.affinity, ClaimRef: &corev1.ObjectReference{Namespace: "shop", Name: "data-db-0"}},
				Status: corev1.PersistentVolumeStatus{Phase: test.phase},
			}).checkVolumeNodes(t.Context(), nodes)
			if len(results) != test.want {
				t.Fatalf("got %+v, want %d findings", results, test.want)
			}
			for _, result := range results {
				w := result.Warning
				if w == nil || w.Subject != "shop/data-db-0" || !strings.Contains(w.Message, "node h9") || !strings.Contains(w.NextStep, "kubectl -n shop delete pvc data-db-0") {
					t.Errorf("got %+v, want a warning with the PVC, its node and the command that deletes it", w)
				}
			}
		})
	}
}

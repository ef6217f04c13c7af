package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/sitebackup"
)

func TestMissingVolumeCheck_OnlyTheNodesConfirmationCounts(t *testing.T) {
	onNode := corev1.NodeSelectorRequirement{Key: disks.TopologyKey, Operator: corev1.NodeSelectorOpIn, Values: []string{"a"}}
	pv := &corev1.PersistentVolume{}
	pv.Spec.CSI = &corev1.CSIPersistentVolumeSource{Driver: disks.Driver, VolumeHandle: "data"}
	pv.Spec.NodeAffinity = &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{
		NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchExpressions: []corev1.NodeSelectorRequirement{onNode}}},
	}}
	for name, c := range map[string]struct {
		nodeStatus, listStatus int
		list, want             string
	}{
		"volume exists":  {nodeStatus: http.StatusOK, listStatus: http.StatusOK, list: `{"volumes": [{"handle": "data"}]}`},
		"volume missing": {nodeStatus: http.StatusOK, listStatus: http.StatusOK, list: `{}`, want: "missing from its node"},
		"node down":      {nodeStatus: http.StatusOK, listStatus: http.StatusBadGateway, want: "does not confirm"},
		"damaged answer": {nodeStatus: http.StatusOK, listStatus: http.StatusOK, list: `{`, want: "does not confirm"},
		"Node deleted":   {nodeStatus: http.StatusNotFound, listStatus: http.StatusNotFound, want: "no longer in the cluster"},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				status, body := c.nodeStatus, `{"apiVersion": "v1", "kind": "Node"}`
				if strings.Contains(r.URL.Path, "/proxy") {
					status, body = c.listStatus, c.list
				}
				w.Header().Set("Content-Type", "application/json")
				w.WriteHeader(status)
				_, _ = io.WriteString(w, body) // The client reports a failure.
			}))
			defer server.Close()
			command, restore := &cobra.Command{}, &volumeRestore{client: kubernetes.NewForConfigOrDie(&rest.Config{Host: server.URL})}
			command.SetContext(t.Context())
			err := missingVolumeCheck(command, restore.listVolumes)(pv)
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}

func TestNewestSetWithData_SkipsFailedAndDamagedSets(t *testing.T) {
	claim := sitebackup.Claim{Namespace: "shop", Name: "data"}
	set := func(id string, day int, outcome sitebackup.Outcome, damage map[string]string) sitebackup.SetInfo {
		volume := sitebackup.Volume{Claim: claim, VolumeResult: sitebackup.VolumeResult{Outcome: outcome}}
		started := time.Date(2027, 1, day, 0, 0, 0, 0, time.UTC)
		return sitebackup.SetInfo{Set: sitebackup.Set{ID: id, Started: started, Volumes: []sitebackup.Volume{volume}}, Damage: damage}
	}
	sets := []sitebackup.SetInfo{
		set("failed", 4, sitebackup.Failed, nil),
		set("damaged", 3, sitebackup.Saved, map[string]string{"shop": "a pack is missing"}),
		set("good", 2, sitebackup.Saved, nil),
		set("older", 1, sitebackup.Saved, nil),
	}
	if got := newestSetWithData(sets, claim); got != "good" {
		t.Errorf("got %q, want good", got)
	}
	if got := newestSetWithData(sets[:2], claim); got != "" {
		t.Errorf("got %q, want no set", got)
	}
}

func TestCheckNode_RefusesANodeThatIsNotReady(t *testing.T) {
	for _, status := range []corev1.ConditionStatus{corev1.ConditionTrue, corev1.ConditionFalse, corev1.ConditionUnknown} {
		node := &corev1.Node{Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: status}}}}
		node.Name = "a"
		restore := volumeRestore{client: fake.NewClientset(node), node: "a"}
		if err := restore.checkNode(t.Context()); (err == nil) != (status == corev1.ConditionTrue) {
			t.Errorf("Ready is %s: got the error %v", status, err)
		}
	}
}

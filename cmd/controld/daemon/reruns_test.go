package daemon

import (
	"fmt"
	"io"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/tripod-cluster/tripod/features/restore/restorestate/amend"
	"github.com/tripod-cluster/tripod/store"
)

// putObject stores an object of the namespace shop as JSON. fields follow its metadata.
func putObject(t *testing.T, s *store.Store, kind, name, uid, fields string) {
	t.Helper()
	apiVersion := "batch/v1"
	if kind == "Pod" {
		apiVersion = "v1"
	}
	key := "/registry/" + strings.ToLower(kind) + "s/shop/" + name
	value := fmt.Sprintf(`{"apiVersion":%q,"kind":%q,"metadata":{"namespace":"shop","name":%q,"uid":%q},%s}`, apiVersion, kind, name, uid, fields)
	if err := s.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(key), Value: []byte(value)}}).Err; err != nil {
		t.Fatal(err)
	}
}

func podFieldsJSON(restartPolicy, node, phase string) string {
	return fmt.Sprintf(`"spec":{"restartPolicy":%q,"nodeName":%q},"status":{"phase":%q}`, restartPolicy, node, phase)
}

// phaseAndNode describes the pod shop/p.
func phaseAndNode(t *testing.T, s *store.Store) string {
	t.Helper()
	found, err := s.Range(&pb.RangeRequest{Key: []byte("/registry/pods/shop/p")})
	if err != nil {
		t.Fatal(err)
	}
	pod := &corev1.Pod{}
	if _, _, err := scheme.Codecs.UniversalDeserializer().Decode(found.Kvs[0].Value, nil, pod); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(pod.Status.Phase, " on ", pod.Spec.NodeName)
}

func TestRestore_UnscheduledPodHasRunSince(t *testing.T) {
	for name, c := range map[string]struct{ restartPolicy, uid, node, phase, want string }{
		"it has succeeded":         {"Never", "u", "n1", "Succeeded", "Succeeded on n1"},
		"it has failed":            {"Never", "u", "n1", "Failed", "Failed on n1"},
		"it restarts on failure":   {"OnFailure", "u", "n1", "Succeeded", "Succeeded on n1"},
		"it still runs":            {"Never", "u", "n1", "Running", "Pending on "},
		"it failed without a node": {"Never", "u", "", "Failed", "Pending on "},
		"another pod has its name": {"Never", "other", "n1", "Succeeded", "Pending on "},
		"a server pod was evicted": {"Always", "u", "n1", "Failed", "Pending on "},
	} {
		restored, replaced := store.New(store.Options{}), store.New(store.Options{})
		putObject(t, restored, "Pod", "p", "u", podFieldsJSON(c.restartPolicy, "", "Pending"))
		putObject(t, replaced, "Pod", "p", c.uid, podFieldsJSON(c.restartPolicy, c.node, c.phase))
		amend.State(t.Context(), restored, replaced, "", io.Discard)
		if got := phaseAndNode(t, restored); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// The node's own record of the pod is gone if the node was reset in between.
func TestRestore_ScheduledPodHasFinishedSince(t *testing.T) {
	for _, c := range []struct{ restartPolicy, inSnapshot, latest, want string }{
		{"Never", "Pending", "Succeeded", "Succeeded on n1"},
		{"OnFailure", "Running", "Succeeded", "Succeeded on n1"},
		{"Never", "Pending", "Running", "Pending on n1"},
		{"Always", "Running", "Failed", "Running on n1"},
	} {
		restored, replaced := store.New(store.Options{}), store.New(store.Options{})
		putObject(t, restored, "Pod", "p", "u", podFieldsJSON(c.restartPolicy, "n1", c.inSnapshot))
		putObject(t, replaced, "Pod", "p", "u", podFieldsJSON(c.restartPolicy, "n1", c.latest))
		amend.State(t.Context(), restored, replaced, "", io.Discard)
		if got := phaseAndNode(t, restored); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

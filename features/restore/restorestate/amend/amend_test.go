package amend

import (
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/strategicpatch"

	"github.com/tripod-cluster/tripod/features/restore/restorestate"
	"github.com/tripod-cluster/tripod/store"
)

func TestState_IsIncompleteIfAnObjectCannotBeChecked(t *testing.T) {
	for key, want := range map[string]bool{
		"/registry/configmaps/shop/a":   true,
		"/registry/persistentvolumes/a": false,
		"/registry/jobs/shop/a":         false,
		"/registry/pods/shop/a":         false,
	} {
		restored, out := store.New(store.Options{}), &strings.Builder{}
		if err := restored.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(key), Value: []byte("damaged")}}).Err; err != nil {
			t.Fatal(err)
		}
		if got := State(t.Context(), restored, nil, "", out); got != want || strings.Contains(out.String(), "Warning") == want {
			t.Errorf("%s: got %v and the output %q, want %v", key, got, out, want)
		}
	}
}

func TestUngatePatch_LeavesOtherGates(t *testing.T) {
	const pod = `{"spec":{"schedulingGates":[{"name":"` + restorestate.SuspendedLabel + `"},{"name":"other"}]}}`
	got, err := strategicpatch.StrategicMergePatch([]byte(pod), []byte(ungatePatch), corev1.Pod{})
	if want := `{"spec":{"schedulingGates":[{"name":"other"}]}}`; err != nil || string(got) != want {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}

//go:build cluster

package e2e

import (
	"encoding/json"
	"strings"
	"testing"
)

// TestSnapshot_VerifyAndList checks that verifying a manual snapshot counts its objects, and that the list shows each
// snapshot's cluster.
func TestSnapshot_VerifyAndList(t *testing.T) {
	enter(t, stageOneHost) // It counts the Nodes, and there is a fourth one in stageSteady.
	ns := namespace(t)
	kubectl(t, "-n", ns, "create", "configmap", "kept", "--from-literal=k=v")
	const file = "/root/verified.db"
	in(t, 1, "rm -f "+file+" && controld snapshot save "+file)
	var report struct {
		Kinds      map[string]int64
		Keys       int64
		Unreadable int64
		Verified   bool
	}
	if err := json.Unmarshal([]byte(in(t, 1, "controld snapshot verify -o json "+file)), &report); err != nil {
		t.Fatal(err)
	}
	if report.Kinds["configmaps"] < 1 || report.Kinds["nodes"] != hosts || report.Keys < 100 || report.Unreadable != 0 || !report.Verified {
		t.Errorf("%+v", report)
	}
	if out := in(t, 1, "controld snapshot verify "+file); !strings.Contains(out, "sealed document") {
		t.Errorf("got\n%s", out)
	}
	in(t, 1, "truncate -s -1 "+file)
	if out, err := tryIn(1, "controld snapshot verify "+file); err == nil || !strings.Contains(err.Error(), "byte") {
		t.Errorf("verifying a truncated snapshot: got %v, want an error about its bytes\n%s", err, out)
	}
	st, err := status(1)
	if err != nil {
		t.Fatal(err)
	}
	if out := in(t, 1, "rm "+file+"; controld snapshot save >/dev/null; controld snapshot list"); !strings.Contains(out, st.ClusterID+" (this one)") {
		t.Errorf("the list names no cluster %s:\n%s", st.ClusterID, out)
	}
}

//go:build system

package differential

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"k8s.io/client-go/util/workqueue"

	"github.com/tripod-cluster/tripod/test/fleet"
)

// fault is a change to the file plan.go of a controller. It acts only in the namespaces whose names begin with the
// controller's, so one build has all faults, and a history meets only one.
type fault struct {
	controller, effect string
	family             string // of the histories that should find it
	old, new           string
}

var faults = []fault{
	{
		controller: "deployment", family: "Deployment", effect: "a rollout exceeds maxSurge by one pod",
		old: "room := want + surge(r.d) - total(r.all())",
		new: "room := want + surge(r.d) - total(r.all())\nif faulty(r.d.Namespace) { room++ }",
	},
	{
		controller: "statefulset", family: "StatefulSet", effect: "OrderedReady does not wait for an unavailable pod",
		old: "case !s.available(n.pod):",
		new: "case !s.available(n.pod) && !faulty(s.set.Namespace):",
	},
	{
		controller: "daemonset", family: "DaemonSet", effect: "a NoSchedule taint removes a running pod",
		old: "if !n.stay {",
		new: "if !n.stay || !n.run && faulty(s.ds.Namespace) {",
	},
	{
		controller: "job", family: "Job", effect: "a Job fails one pod before it exceeds backoffLimit",
		old: "t.failed > int(*spec.BackoffLimit) ||",
		new: "t.failed > int(*spec.BackoffLimit) || t.failed > 0 && t.failed == int(*spec.BackoffLimit) && faulty(s.job.Namespace) ||",
	},
	{
		controller: "disruption", family: "Deployment", effect: "a terminating pod counts as healthy",
		old: "if p.DeletionTimestamp != nil {",
		new: "if p.DeletionTimestamp != nil && !faulty(s.pdb.Namespace) {",
	},
}

// historiesPerFault is the number of histories in which a fault must show. They are the first ones of its family.
const historiesPerFault = 10

func TestFaults_AreFound(t *testing.T) {
	l := startLab(t, writeOverlay(t))
	// Each history also runs where no fault acts. Its difference counts only if that control passes the same comparison.
	results := make([]result, 2*len(faults)*historiesPerFault)
	workqueue.ParallelizeUntil(t.Context(), concurrency, len(results), func(i int) {
		f := faults[i/2/historiesPerFault]
		results[i] = l.run(nthOfFamily(f.family, i/2%historiesPerFault), []string{f.controller, "control"}[i%2])
	})
	for i, f := range faults {
		var found []result
		for pair := range slices.Chunk(results[2*i*historiesPerFault:][:2*historiesPerFault], 2) {
			if faulty, control := pair[0], pair[1]; faulty.differs() && (control.ending() == completed || len(control.actions) > len(faulty.actions)) {
				found = append(found, faulty)
			}
		}
		if len(found) == 0 {
			t.Errorf("none of %d histories found the fault in %s, by which %s", historiesPerFault, f.controller, f.effect)
			continue
		}
		t.Logf("differential: %d of %d histories found the fault in %s, by which %s", len(found), historiesPerFault, f.controller, f.effect)
		r := found[0]
		if i == 0 {
			r = l.shrink(r, f.controller)
			if got, before := len(r.executed().steps), len(found[0].executed().steps); got >= before {
				t.Errorf("got %d steps after shrinking, want fewer than %d", got, before)
			}
		}
		t.Log(r)
	}
}

// The short form runs this test, so that a change to a controller does not break the faults until the next release.
func TestOverlay_MatchesTheSource(t *testing.T) { writeOverlay(t) }

func nthOfFamily(family string, n int) history {
	for seed := 1; ; seed++ {
		if h := generate(seed); h.family == family {
			if n == 0 {
				return h
			}
			n--
		}
	}
}

// writeOverlay writes the faulty sources, and returns a file for the flag -overlay of go build.
func writeOverlay(t *testing.T) string {
	dir := t.TempDir()
	overlay := struct{ Replace map[string]string }{map[string]string{}}
	for _, f := range faults {
		path := filepath.Join(fleet.Top(), "controllers", f.controller, "plan.go")
		source, err := os.ReadFile(path)
		must(t, err)
		if n := strings.Count(string(source), f.old); n != 1 {
			t.Fatalf("%s contains %q %d times, want once: adapt the fault to the source", path, f.old, n)
		}
		changed := strings.Replace(string(source), f.old, f.new, 1) +
			fmt.Sprintf("\nfunc faulty(namespace string) bool { return namespace[:min(len(namespace), %d)] == %q }\n", len(f.controller), f.controller)
		overlay.Replace[path] = filepath.Join(dir, f.controller+".go")
		must(t, os.WriteFile(overlay.Replace[path], []byte(changed), 0o600))
	}
	encoded, err := json.Marshal(overlay)
	must(t, err)
	path := filepath.Join(dir, "overlay.json")
	must(t, os.WriteFile(path, encoded, 0o600))
	return path
}

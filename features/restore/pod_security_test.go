package restore

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"k8s.io/client-go/dynamic/fake"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/api/security/podsecurity"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/store"
)

const hostAgent = `{apiVersion: apps/v1, kind: Deployment, metadata: {name: agent}, spec: {template: {spec: {hostPID: true, containers: [{name: c, image: agent}]}}}}`

func TestReadSnapshot_ExemptsOnlyANamespaceFromBeforeTheBaseline(t *testing.T) {
	const oldReport = security.PeerReportsPrefix + "a"
	for name, tc := range map[string]struct {
		keys []string
		want bool
	}{
		"0.2.0":            {keys: []string{oldReport}, want: true},
		"after an upgrade": {keys: []string{oldReport, podsecurity.BaselineKey}},
		"after a rollback": {keys: []string{podsecurity.BaselineKey, oldReport}, want: true},
	} {
		s := store.New(store.Options{})
		put := func(key string, value []byte) {
			must(t, s.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(key), Value: value}}).Err)
		}
		for key, source := range map[string]string{"namespaces/shop": shop, "deployments/shop/agent": hostAgent} {
			value, err := parseObject(t, source).MarshalJSON()
			must(t, err)
			put("/registry/"+key, value)
		}
		for _, key := range tc.keys {
			put(key, []byte(`{"format":1}`))
		}
		source := Source{Path: filepath.Join(t.TempDir(), "snapshot.db"), NewDecrypt: func([]byte) Decrypt { return nil }}
		snapshot := s.Snapshot()
		must(t, etcddb.Write(source.Path, snapshot, etcddb.Origin{Cluster: 1}))
		snapshot.Close()
		saved, err := ReadSnapshot(t.Context(), source, "shop")
		must(t, err)
		plan, err := NewPlan(saved, stateOf(t), Options{})
		must(t, err)
		step := plan.step(Ref{kindNamespace, "shop"})
		if podsecurity.IsExempt(step.toCreate) != tc.want || strings.Contains(step.Warning, "exempted from Pod Security for deployment.apps/agent") != tc.want {
			t.Errorf("%s: got the labels %v and the warning %q, want an exemption: %t", name, step.toCreate.GetLabels(), step.Warning, tc.want)
		}
	}
}

func TestNewPlan_AnnouncesNoExemptionThatItWithholds(t *testing.T) {
	for _, labels := range []string{"", "team: a"} { // With another label, the Namespace is still reverted.
		saved := stateOf(t, shop, hostAgent)
		saved.exemptSavedNamespace()
		plan := planFor(t, saved, stateOf(t, source("v1 Namespace", "shop, labels: {"+labels+"}", "")))
		step := plan.step(Ref{kindNamespace, "shop"})
		if podsecurity.IsExempt(plan.planner.result(step.Ref)) || strings.Contains(step.Warning, "it is exempted") || !strings.Contains(step.Warning, podsecurity.ExemptCommand("shop")) {
			t.Errorf("with the labels %q: got the warning %q, want no exemption, and the command for one", labels, step.Warning)
		}
	}
}

func TestImport_ExemptsOnlyANamespaceThatItCreatesForAPrivilegedWorkload(t *testing.T) {
	for name, tc := range map[string]struct {
		exists      bool
		exclude     []string
		wantWarning string
	}{
		"new namespace":      {wantWarning: "exempted from Pod Security"},
		"existing namespace": {exists: true, wantWarning: podsecurity.ExemptCommand("logs")},
		"excluded workload":  {exclude: []string{"deployment/agent"}},
	} {
		r := newImportRig(t)
		namespace, agent := parseObject(t, "{apiVersion: v1, kind: Namespace, metadata: {name: logs}}"), parseObject(t, hostAgent)
		agent.SetNamespace("logs")
		old := r.old.Client.(*fake.FakeDynamicClient).Tracker()
		must(t, old.Add(namespace))
		must(t, old.Add(agent))
		if tc.exists {
			must(t, r.api.Tracker().Add(namespace))
		}
		r.options.Namespaces, r.options.Exclude, r.options.KeepVolumes = []string{"logs"}, tc.exclude, nil
		plan, err := r.target.PlanImport(t.Context(), r.old, r.options)
		must(t, err)
		steps := plan.Namespaces[0].Steps
		step := steps[slices.IndexFunc(steps, func(s *Step) bool { return s.Kind == kindNamespace })]
		exempts := step.writes() && podsecurity.IsExempt(step.saved)
		if exempts != (name == "new namespace") || !strings.Contains(step.Warning, tc.wantWarning) {
			t.Errorf("%s: got an exemption %t and the warning %q, want %q", name, exempts, step.Warning, tc.wantWarning)
		}
	}
}

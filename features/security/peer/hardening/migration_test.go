package hardening

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/fake"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/api/security/podsecurity"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// runOldRelease gives peer i the report of 0.2.0.
func (c *fakeCluster) runOldRelease(i int) {
	report := peerReport{Format: 1, Version: "0.2.0", Settings: c.managers[i].Active()}
	must(c.t, c.records.Write(c.t.Context(), map[string]any{security.PeerReportsPrefix + c.peers[i].Member.ID.String(): report}))
}

func (c *fakeCluster) isEnforced() bool {
	enforcement, err := podsecurity.ReadEnforcement(c.records.Local)
	must(c.t, err)
	return enforcement.IsOn()
}

func (c *fakeCluster) checkDefaults() (peer.SecurityStatus, []string) {
	status, err := c.managers[0].Status()
	must(c.t, err)
	warnings, err := c.managers[0].checkDefaults(c.t.Context(), &status)
	must(c.t, err)
	return status, health.Messages(warnings)
}

// addNamespace adds a namespace with one workload, and reports whether that workload will create pods again.
func (c *fakeCluster) addNamespace(name, level, kind string, hostPID bool) (createsPods bool) {
	namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name}}
	if level != "" {
		namespace.Labels = map[string]string{podsecurity.EnforceLabel: level}
	}
	tracker := c.kube.(*fake.Clientset).Tracker()
	must(c.t, tracker.Add(namespace))
	meta := metav1.ObjectMeta{Namespace: name, Name: "w", UID: types.UID(name)}
	template := corev1.PodTemplateSpec{Spec: corev1.PodSpec{HostPID: hostPID, Containers: []corev1.Container{{Name: "c"}}}}
	pod, job := &corev1.Pod{ObjectMeta: meta, Spec: template.Spec}, batchv1.JobSpec{Template: template}
	switch kind {
	case "DaemonSet":
		must(c.t, tracker.Add(&appsv1.DaemonSet{ObjectMeta: meta, Spec: appsv1.DaemonSetSpec{Template: template}}))
	case "CronJob":
		must(c.t, tracker.Add(&batchv1.CronJob{ObjectMeta: meta, Spec: batchv1.CronJobSpec{JobTemplate: batchv1.JobTemplateSpec{Spec: job}}}))
	case "hook":
		fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&batchv1.Job{TypeMeta: metav1.TypeMeta{APIVersion: "batch/v1", Kind: "Job"}, ObjectMeta: meta, Spec: job})
		must(c.t, err)
		c.manifests = append(c.manifests, &unstructured.Unstructured{Object: fields})
	case "finished pod of an operator":
		pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "example.com/v1", Kind: "Run", UID: "run", Controller: new(true)}}
		fallthrough
	case "finished pod":
		pod.Status.Phase = corev1.PodSucceeded
		fallthrough
	case "pod":
		c.pods = append(c.pods, podtable.FromPod(pod))
	}
	return kind != "finished pod"
}

func TestProperty_Migration_ExemptsExactlyTheNamespacesThatNeedIt(t *testing.T) {
	kinds := []string{"DaemonSet", "CronJob", "hook", "pod", "finished pod", "finished pod of an operator"}
	property.Check(t, 60, func(rt *rapid.T) {
		c := newFakeCluster(t, 3)
		c.kube = fake.NewSimpleClientset()
		profile := rapid.SampledFrom([]security.Profile{security.Legacy, security.Standard, security.CIS}).Draw(rt, "profile")
		if profile != security.Legacy {
			must(t, c.records.Write(t.Context(), map[string]any{security.Key: security.NewRecord(security.Settings{Profile: profile})}))
		}
		c.addNamespace("kube-system", "", "DaemonSet", true)
		var want []string
		// The second round is an upgrade that follows a rollback.
		for round := range rapid.IntRange(1, 2).Draw(rt, "upgrades") {
			for i := range c.peers {
				c.runOldRelease(i)
			}
			for _, i := range rapid.Permutation([]int{0, 1, 2}).Draw(rt, "order") {
				must(t, c.managers[0].enforceBaseline(t.Context()))
				if status, _ := c.checkDefaults(); profile != security.CIS && (c.isEnforced() || !slices.Contains(status.PodSecurityWaitsFor, c.peers[i].Member.Name)) {
					rt.Fatalf("got enforcement or the status %+v while peer %d runs 0.2.0", status, i)
				}
				name, level := fmt.Sprintf("n%d%d", round, i), rapid.SampledFrom([]string{"", "", "baseline", "privileged"}).Draw(rt, "level")
				hostPID := rapid.Bool().Draw(rt, "hostPID")
				createsPods := c.addNamespace(name, level, rapid.SampledFrom(kinds).Draw(rt, "kind"), hostPID)
				if level == "privileged" || level == "" && hostPID && createsPods && profile != security.CIS {
					want = append(want, name)
				}
				c.start(i, t.TempDir(), peer.PhaseMember)
			}
			must(t, c.managers[0].enforceBaseline(t.Context()))
		}
		// A workload that is rejected from now on gains nothing from a restart.
		c.addNamespace("late", "", "DaemonSet", true)
		c.start(0, t.TempDir(), peer.PhaseMember)
		must(t, c.managers[0].enforceBaseline(t.Context()))
		slices.Sort(want)
		if status, _ := c.checkDefaults(); !c.isEnforced() || !slices.Equal(status.ExemptNamespaces, want) {
			rt.Fatalf("got enforcement %t and the exempt namespaces %q, want %q", c.isEnforced(), status.ExemptNamespaces, want)
		}
	})
}

func TestMigration_RespectsTheOperatorsOwnDefault(t *testing.T) {
	c := newFakeCluster(t, 1)
	c.addNamespace("shop", "", "DaemonSet", true)
	path := filepath.Join(t.TempDir(), "admission.yaml")
	must(t, os.WriteFile(path, []byte("plugins: [{name: PodSecurity, configuration: {defaults: {enforce: restricted}}}]"), 0o600))
	c.managers[0].deps.AdmissionConfig = path
	must(t, c.managers[0].enforceBaseline(t.Context()))
	if status, _ := c.checkDefaults(); len(status.ExemptNamespaces) > 0 {
		t.Errorf("got the exempt namespaces %q, want none", status.ExemptNamespaces)
	}
}

func TestFinishUpgrade_NamesExemptNamespacesAndExternalIPs(t *testing.T) {
	c := newFakeCluster(t, 1)
	c.kube = fake.NewSimpleClientset(&corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web"}, Spec: corev1.ServiceSpec{ExternalIPs: []string{"192.0.2.7"}}})
	c.addNamespace("logs", "", "DaemonSet", true)
	got := strings.Join(c.managers[0].FinishUpgrade(t.Context()), "\n")
	for _, want := range []string{"root on the nodes: logs", "shop/web (192.0.2.7)", "gets the standard profile within minutes", "a recovery key from 0.2.0", "peer tokens from 0.2.0"} {
		if !strings.Contains(got, want) {
			t.Errorf("got the notes %q, want %q", got, want)
		}
	}
}

func TestMigration_HardensALegacyClusterUnlessThatBreaksSomething(t *testing.T) {
	for name, tc := range map[string]struct {
		arrange     func(*fakeCluster)
		wantWarning string
		stays       bool
	}{
		"ready":           {arrange: func(*fakeCluster) {}},
		"a peer of 0.2.0": {arrange: func(c *fakeCluster) { c.runOldRelease(1) }, stays: true},
		"an open upgrade": {stays: true, wantWarning: "within minutes", arrange: func(c *fakeCluster) {
			c.managers[0].deps.Operations.Sources[operation.Upgrade] = func(context.Context) ([]operation.Status, error) {
				return []operation.Status{{Kind: operation.Upgrade, State: operation.Running}}, nil
			}
		}},
		"no recovery key": {stays: true, wantWarning: "controld recovery-key", arrange: func(c *fakeCluster) {
			c.managers[0].deps.HasRecoveryKey = func() bool { return false }
		}},
		"stale tokens": {stays: true, wantWarning: "peer b has seen a pod", arrange: func(c *fakeCluster) {
			counter, registry := prometheus.NewCounter(prometheus.CounterOpts{Name: staleTokensMetric}), prometheus.NewRegistry()
			must(c.t, registry.Register(counter))
			c.managers[1].deps.APIMetrics = registry
			for _, want := range []bool{false, true} {
				if got, err := c.managers[1].recordStaleTokens(c.t.Context()); err != nil || got != want {
					c.t.Errorf("got %t, %v; want recorded: %t", got, err, want)
				}
				counter.Inc()
			}
		}},
		"the admins' group is in use": {stays: true, wantWarning: "RoleBinding shop/team", arrange: func(c *fakeCluster) {
			c.kube = fake.NewSimpleClientset(&rbacv1.RoleBinding{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "team"}, Subjects: []rbacv1.Subject{{Kind: "Group", Name: "tripod:admins"}}})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newFakeCluster(t, 3)
			tc.arrange(c)
			var readySince time.Time
			must(t, c.managers[0].migrateStep(t.Context(), &readySince))
			if c.recordForNodes().Hardened() {
				t.Fatal("got the standard profile before the delay")
			}
			readySince = time.Now().Add(-hardeningDelay)
			err := c.managers[0].migrateStep(t.Context(), &readySince)
			if got := c.recordForNodes(); got.Hardened() == tc.stays {
				t.Errorf("got %s and the error %v, want the legacy profile: %t", got, err, tc.stays)
			}
			if _, warnings := c.checkDefaults(); (len(warnings) > 0) != (tc.wantWarning != "") || !strings.Contains(strings.Join(warnings, "\n"), tc.wantWarning) {
				t.Errorf("got the warnings %q, want %q", warnings, tc.wantWarning)
			}
		})
	}
}

func TestSettle_EnforcesTheBaselineInANewClusterAtOnce(t *testing.T) {
	c, dir := newFakeCluster(t, 1), t.TempDir()
	must(t, security.Save(dir, standard))
	c.start(0, dir, peer.PhaseInit)
	if !c.isEnforced() || !c.managers[0].isMigrated() {
		t.Error("got a cluster that waits for a migration")
	}
}

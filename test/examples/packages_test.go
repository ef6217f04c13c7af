//go:build cluster

package examples

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/cluster"
)

// packages lists the example packages. Each installs into a namespace of the same name.
const packages = "tripod-ingress tripod-prometheus"

const aptGetCommand = "DEBIAN_FRONTEND=noninteractive apt-get -y -qq -o Dpkg::Use-Pty=0 "

// exampleCluster is the cluster under test.
type exampleCluster struct{ cluster.Cluster }

func TestExamples(t *testing.T) {
	c, err := cluster.FromEnv()
	if err != nil {
		t.Fatal(err)
	}
	s := exampleCluster{c}
	cluster.Eventually(t, 2*time.Minute, "the cluster is healthy", s.Whole)
	s.addBundle(t)
	t.Cleanup(func() {
		s.runOnHost(t, 1, aptGetCommand+"purge "+packages)
		s.kubectl(t, "delete namespace --ignore-not-found "+packages)
	})
	s.runOnHost(t, 1, aptGetCommand+"update; "+aptGetCommand+"install "+packages)
	s.kubectl(t, "-n tripod-ingress rollout status deployment/ingress --timeout=4m")
	s.kubectl(t, "-n tripod-prometheus rollout status deployment/prometheus --timeout=4m")

	t.Run("an Ingress answers from outside with its certificate", s.checkIngressResponds)
	t.Run("all peers and nodes are scraped", s.checkAllTargetsScraped)
	t.Run("the series of the rules exist", s.checkRuleSeriesExist)
	t.Run("no alert fires at rest", s.checkNoAlertsWhenIdle)
	t.Run("a stopped noded triggers an alert", s.checkAlertFiresWhenNodedStops)
	t.Run("removal prunes all but the data", s.checkRemovalPrunesObjects)
}

func (s exampleCluster) addBundle(t *testing.T) {
	found, err := filepath.Glob(filepath.Join(s.State, "tripod-examples-*.tar"))
	if err != nil || len(found) != 1 {
		t.Fatalf("bundles of the examples in %s: %q, %v: run `make examples`", s.State, found, err)
	}
	bundle, err := os.Open(found[0])
	if err != nil {
		t.Fatal(err)
	}
	defer bundle.Close()
	add := s.Command(t.Context(), "in", "1", "sh", "-euc", `trap 'rm -f "$0"' EXIT; cat >"$0"; timeout 300 controld supply add "$0"`, "/var/tmp/examples.tar")
	add.Stdin = bundle
	if out, err := add.CombinedOutput(); err != nil {
		t.Fatalf("controld supply add: %v\n%s", err, out)
	}
}

func (s exampleCluster) checkRemovalPrunesObjects(t *testing.T) {
	s.runOnHost(t, 1, aptGetCommand+"remove "+packages)
	cluster.Eventually(t, 2*time.Minute, "the packages' objects are deleted", func() error {
		const kinds = "deployments,pods,services,configmaps,serviceaccounts,networkpolicies,poddisruptionbudgets,clusterroles,clusterrolebindings,ingressclasses"
		all, err := s.Kubectl("get", kinds, "-A", "-o", `jsonpath={range .items[*]}{.kind} {.metadata.namespace} {.metadata.name} {"\n"}{end}`)
		for line := range strings.Lines(all) {
			ours := strings.Contains(line, " tripod-ingress ") || strings.Contains(line, " tripod-prometheus ") || strings.Contains(line, " traefik ")
			inEveryNamespace := strings.HasSuffix(line, " default \n") || strings.HasSuffix(line, " kube-root-ca.crt \n")
			if ours && !inEveryNamespace {
				return fmt.Errorf("left: %s", line)
			}
		}
		return err
	})
	if phase := s.kubectl(t, "-n tripod-prometheus get pvc prometheus -o jsonpath={.status.phase}"); phase != "Bound" {
		t.Errorf("the claim of Prometheus is %q, want it Bound still", phase)
	}
}

// kubectl runs kubectl with space-separated arguments.
func (s exampleCluster) kubectl(t *testing.T, words string) string {
	t.Helper()
	out, err := s.Kubectl(strings.Fields(words)...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// apply applies a manifest, and deletes the objects in names when the test ends.
func (s exampleCluster) apply(t *testing.T, namespace, names, manifest string) {
	t.Helper()
	t.Cleanup(func() { s.kubectl(t, "-n "+namespace+" delete --ignore-not-found "+names) })
	if _, err := s.Apply(namespace, manifest); err != nil {
		t.Fatal(err)
	}
}

func (s exampleCluster) runOnHost(t *testing.T, host int, script string) {
	t.Helper()
	if _, err := s.Script(host, script); err != nil {
		t.Fatal(err)
	}
}

//go:build cluster

package examples

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// packages lists the example packages. Each installs into a namespace of the same name.
const packages = "tripod-ingress tripod-prometheus"

const aptGetCommand = "apt-get -y -qq -o Dpkg::Use-Pty=0 "

// exampleCluster is the cluster under test.
type exampleCluster struct{ *testbed.Testbed }

func TestExamples(t *testing.T) {
	s := exampleCluster{testbed.New(t, testbed.Spec{Name: "examples", Attach: true})}
	testbed.Eventually(t, 2*time.Minute, "the cluster is healthy", s.CheckHealthy)
	s.addBundle(t)
	t.Cleanup(func() {
		s.Host(1).Run(t, aptGetCommand+"purge "+packages)
		s.Host(1).Run(t, "kubectl delete namespace --ignore-not-found "+packages)
	})
	s.Host(1).Run(t, aptGetCommand+"update; "+aptGetCommand+"install "+packages)
	s.Host(1).Run(t, "kubectl -n tripod-ingress rollout status deployment/ingress --timeout=4m")
	s.Host(1).Run(t, "kubectl -n tripod-prometheus rollout status deployment/prometheus --timeout=4m")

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
	s.Host(1).CopyFile(t, found[0], "/var/tmp/examples.tar")
	s.Host(1).Run(t, "trap 'rm -f /var/tmp/examples.tar' EXIT; timeout 300 controld supply add /var/tmp/examples.tar")
}

func (s exampleCluster) checkRemovalPrunesObjects(t *testing.T) {
	s.Host(1).Run(t, aptGetCommand+"remove "+packages)
	testbed.Eventually(t, 2*time.Minute, "the packages' objects are deleted", func() error {
		const kinds = "deployments,pods,services,configmaps,serviceaccounts,networkpolicies,poddisruptionbudgets,clusterroles,clusterrolebindings,ingressclasses"
		all, err := s.TryKubectl("get", kinds, "-A", "-o", `jsonpath={range .items[*]}{.kind} {.metadata.namespace} {.metadata.name} {"\n"}{end}`)
		for line := range strings.Lines(all + " \n") { // TryKubectl trims the end of the last line.
			ours := strings.Contains(line, " tripod-ingress ") || strings.Contains(line, " tripod-prometheus ") || strings.Contains(line, " traefik ")
			inEveryNamespace := strings.HasSuffix(line, " default \n") || strings.HasSuffix(line, " kube-root-ca.crt \n")
			if ours && !inEveryNamespace {
				return fmt.Errorf("left: %s", line)
			}
		}
		return err
	})
	if phase := s.Host(1).Run(t, "kubectl -n tripod-prometheus get pvc prometheus -o jsonpath={.status.phase}"); phase != "Bound" {
		t.Errorf("the claim of Prometheus is %q, want it Bound still", phase)
	}
}

// apply applies a manifest, and deletes the objects in names when the test ends.
func (s exampleCluster) apply(t *testing.T, namespace, names, manifest string) {
	t.Helper()
	t.Cleanup(func() { s.Host(1).Run(t, "kubectl -n "+namespace+" delete --ignore-not-found "+names) })
	s.Apply(t, namespace, manifest)
}

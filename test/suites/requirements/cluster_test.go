//go:build cluster

package requirements

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/fleet"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const image = "tripod.local/pause:1"

var (
	bed         *testbed.Testbed
	first, last testbed.Host
)

const waitLimit = 3 * time.Minute

func TestMain(m *testing.M) {
	testbed.Main(m, testbed.Spec{Name: "requirements", WaitLimit: waitLimit, Peers: 5}, func(b *testbed.Testbed) {
		bed, first, last = b, b.Host(1), b.Host(5)
	})
}

// apply creates objects, and deletes them at the end of the test.
func apply(t *testing.T, manifest string) {
	t.Helper()
	t.Cleanup(func() { first.Run(t, withInput("kubectl delete --ignore-not-found --wait=false -f -", manifest)) })
	first.Run(t, withInput("kubectl apply -f -", manifest))
}

func withInput(command, input string) string { return command + " <<'INPUT'\n" + input + "\nINPUT\n" }

// manualBlock returns the first code block of a page of the manual that contains text.
func manualBlock(t *testing.T, page, text string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(fleet.Top(), "docs", page))
	testbed.Must(t, err)
	for _, block := range regexp.MustCompile("(?s)( *)```[a-z]+(\n.*?)```").FindAllStringSubmatch(string(content), -1) {
		if strings.Contains(block[2], text) {
			return strings.ReplaceAll(block[2], "\n"+block[1], "\n")
		}
	}
	t.Fatalf("%s has no code block with %q", page, text)
	return ""
}

// deployment returns a Deployment whose pods have the label app=NAME and request size millicores and MiB. podSpec holds
// more fields, in YAML flow style.
func deployment(name string, replicas, size int, podSpec string) string {
	return fmt.Sprintf(`
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s}
spec:
  replicas: %[2]d
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec: {terminationGracePeriodSeconds: 0, containers: [{name: c, image: %[3]q, resources: {requests: {cpu: %[4]dm, memory: %[4]dMi}}}], %[5]s}
`, name, replicas, image, size, podSpec)
}

// awaitScheduled waits until count pods of a Deployment are bound, and returns the names of their nodes.
func awaitScheduled(t *testing.T, name string, count int) []string {
	t.Helper()
	nodes := "kubectl get pods -l app=" + name + " -o 'jsonpath={.items[*].spec.nodeName}'"
	first.AwaitEqual(t, nodes+" | wc -w", fmt.Sprint(count))
	return strings.Fields(first.Run(t, nodes))
}

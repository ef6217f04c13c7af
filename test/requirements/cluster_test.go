//go:build cluster

package requirements

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/poll"
	"github.com/tripod-cluster/tripod/test/fleet"
)

// host is the number of a fleet host.
type host int

const (
	first host = 1
	last  host = 5

	timeout = 3 * time.Minute
	image   = "tripod.local/pause:1"
)

var (
	hosts    = fleet.Fleet{Dir: os.Getenv("FLEET_DIR"), Net: os.Getenv("FLEET_NET"), Prefix: os.Getenv("FLEET_PREFIX")}
	allHosts = []host{1, 2, 3, 4, 5}
)

func TestMain(m *testing.M) {
	if err := install(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	m.Run()
}

// install creates the cluster, unless a run with KEEP has left one.
func install() error {
	if os.Getenv("TRIPOD_REQUIREMENTS_TEST") == "" {
		return errors.New("these tests need their own fleet: run `make requirements-test`")
	}
	if _, err := last.try("systemctl is-enabled noded"); err == nil {
		return nil
	}
	config, err := os.ReadFile("../fleet/noded.yaml")
	if err != nil {
		return err
	}
	if err := onAllHosts("/srv/repo/setup; apt-get install -y -qq -o Dpkg::Options::=--force-unsafe-io controld noded kubectl\n" +
		withInput("cat >/etc/noded/noded.yaml", string(config))); err != nil {
		return err
	}
	if _, err := first.try("controld init --vip " + hosts.VIP()); err != nil {
		return err
	}
	for _, h := range allHosts[1:] {
		if err := h.joinAsPeer(); err != nil {
			return err
		}
	}
	return onAllHosts(`noded join "$(controld token --role node -o token)"`)
}

func onAllHosts(script string) error {
	errs := make([]error, len(allHosts))
	var wg sync.WaitGroup
	for i, h := range allHosts {
		wg.Go(func() { _, errs[i] = h.try(script) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (h host) joinAsPeer() error {
	token, err := first.try("controld token --role peer -o token")
	if err == nil {
		_, err = h.try("controld join " + token)
	}
	return err
}

func (h host) name() string { return hosts.Host(int(h)) }

// try runs a shell script as the cluster's administrator, and returns its standard output.
func (h host) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	out, err := hosts.Sh(ctx, int(h), "export DEBIAN_FRONTEND=noninteractive KUBECONFIG=/etc/controld/admin.kubeconfig; cd /root\n"+script)
	return strings.TrimSpace(out), err
}

func (h host) run(t *testing.T, script string) string {
	t.Helper()
	out, err := h.try(script)
	must(t, err)
	return out
}

// await repeats a script until it succeeds and prints exactly want.
func (h host) await(t *testing.T, script, want string) {
	t.Helper()
	poll.UntilNoError(t, timeout, script, func() error {
		got, err := h.try(script)
		if err == nil && got != want {
			err = fmt.Errorf("host %d: got %q, want %q", h, got, want)
		}
		return err
	}, poll.Every(time.Second))
}

// apply creates objects, and deletes them at the end of the test.
func apply(t *testing.T, manifest string) {
	t.Helper()
	t.Cleanup(func() { first.run(t, withInput("kubectl delete --ignore-not-found --wait=false -f -", manifest)) })
	first.run(t, withInput("kubectl apply -f -", manifest))
}

func withInput(command, input string) string { return command + " <<'INPUT'\n" + input + "\nINPUT\n" }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// awaitHealthy waits until all five peers serve and vote and their nodes are Ready. It returns the leader.
func awaitHealthy(t *testing.T) (leader host) {
	t.Helper()
	for _, h := range allHosts {
		poll.UntilNoError(t, timeout, "five voters and a leader", func() error {
			out, err := h.try("controld status -o json || test $? = 2")
			var status struct {
				Leader string
				Peers  []struct{ Voter, Reachable bool }
			}
			if err := errors.Join(err, json.Unmarshal([]byte(out), &status)); err != nil {
				return err
			}
			voters := 0
			for _, p := range status.Peers {
				if p.Voter && p.Reachable {
					voters++
				}
			}
			if leader = hostNamed(status.Leader); leader == 0 || voters != len(allHosts) {
				return fmt.Errorf("host %d reports %s", h, out)
			}
			return nil
		}, poll.Every(time.Second))
	}
	first.await(t, "kubectl get nodes | grep -cw Ready", "5")
	return leader
}

// hostNamed returns 0 for an unknown name.
func hostNamed(name string) host {
	for _, h := range allHosts {
		if h.name() == name {
			return h
		}
	}
	return 0
}

// manualBlock returns the first code block of a page of the manual that contains text.
func manualBlock(t *testing.T, page, text string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(fleet.Top(), "docs", page))
	must(t, err)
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
	first.await(t, nodes+" | wc -w", fmt.Sprint(count))
	return strings.Fields(first.run(t, nodes))
}

//go:build cluster

package upgrade

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/poll"
	"github.com/tripod-cluster/tripod/test/cluster"
)

// firstRelease has no local volumes, load balancers, network policies, applications or supply.
const firstRelease = "0.1.0~362"

// A applicationFixture is application.yaml, installed from the supply, and the load balancer of the Service hello.
type applicationFixture struct {
	t                      *testing.T
	cluster                cluster.Cluster
	inventoryBeforeUpgrade string // as the release reported it
	writtenVolumeRecords   string // what has been written to the volume
}

// installApplicationFixture adds both versions of the application to the supply, installs the first, and checks that it works.
func installApplicationFixture(t *testing.T, c cluster.Cluster) *applicationFixture {
	t.Helper()
	s := &applicationFixture{t: t, cluster: c}
	s.runOnHost("controld supply add --unsigned /srv/site/*.deb")
	s.installApplication(1)
	s.checkWorking("before the upgrade", 1)
	s.waitUntil("the inventory before the upgrade", func() (err error) { s.inventoryBeforeUpgrade, err = s.readInventory(); return err })
	t.Logf("before the upgrade:\n%s", s.inventoryBeforeUpgrade)
	return s
}

// checkUnchanged checks that everything works, and that nothing was replaced, restarted or moved to another address.
func (s *applicationFixture) checkUnchanged(when string) {
	s.t.Helper()
	s.checkWorking(when, 1)
	s.waitUntil(when+": the inventory is unchanged", func() error {
		got, err := s.readInventory()
		if err == nil && got != s.inventoryBeforeUpgrade {
			return fmt.Errorf("got\n%s\nwant\n%s", got, s.inventoryBeforeUpgrade)
		}
		return err
	})
}

// checkChangesWork has the new version use what the release stored: it mounts the volume again, installs a package
// and pulls an image from the supply, and updates the application.
func (s *applicationFixture) checkChangesWork() {
	s.t.Helper()
	if _, err := s.kubectl("delete", "pod", "records-0"); err != nil {
		s.t.Fatal(err)
	}
	s.installApplication(2)
	s.checkWorking("after the application's update", 2)
}

func (s *applicationFixture) installApplication(version int) {
	s.t.Helper()
	s.waitUntil("apt finds the application", func() error {
		_, err := s.cluster.Script(1, fmt.Sprintf("apt-get update -qq; apt-cache show catalog=%d | grep -q ^Package", version))
		return err
	})
	s.runOnHost(fmt.Sprintf("DEBIAN_FRONTEND=noninteractive apt-get install -y -qq catalog=%d", version))
}

// checkWorking checks the application's version, its network policy, its volume and the load balancer.
func (s *applicationFixture) checkWorking(when string, version int) {
	s.t.Helper()
	const page = "Tripod serves this page"
	get := func(pod, url string) (string, error) { return s.kubectl("exec", pod, "--", "/web", "get", url) }
	s.waitUntilContains(when+": the allowed pod reaches the application", fmt.Sprintf("who=version-%d", version), func() (string, error) {
		return get("allowed", "http://server/")
	})
	s.waitUntilContains(when+": the denied pod reaches a Service without a policy", page, func() (string, error) {
		return get("denied", "http://hello.default/")
	})
	if out, err := get("denied", "http://server/"); err == nil || !strings.Contains(out+err.Error(), "Client.Timeout") {
		s.t.Errorf("%s: the denied pod got %q (%v) from the application, want a timeout", when, out, err)
	}
	s.waitUntilContains(when+": the load balancer answers", page, func() (string, error) {
		address, err := s.loadBalancerAddress()
		if err != nil {
			return "", err
		}
		return s.cluster.Run(s.t.Context(), "curl", "-sS", "--max-time", "5", "http://"+address+"/")
	})

	s.waitUntil(when+": the volume has all records", func() error {
		got, err := s.kubectl("exec", "records-0", "--", "sh", "-c", "touch /data/records && cat /data/records")
		if err == nil && strings.TrimSpace(got) != strings.TrimSpace(s.writtenVolumeRecords) {
			return fmt.Errorf("got %q, want %q", got, s.writtenVolumeRecords)
		}
		return err
	})
	if _, err := s.kubectl("exec", "records-0", "--", "sh", "-c", `echo "$0" >>/data/records`, when); err != nil {
		s.t.Fatalf("%s: write to the volume: %v", when, err)
	}
	s.writtenVolumeRecords += when + "\n"
}

// readInventory lists the load balancer's address, the application's objects and containers, and the supply's items
// and the applications as each peer reports them.
func (s *applicationFixture) readInventory() (string, error) {
	address, err := s.loadBalancerAddress()
	if err != nil {
		return "", err
	}
	objects, err := s.kubectl("get", "deployments,statefulsets,services,networkpolicies,pvc,pods", "-o",
		`jsonpath={range .items[*]}{.kind} {.metadata.name} {.metadata.uid} {.spec.volumeName}{.status.containerStatuses[*].containerID}{"\n"}{end}`)
	if err != nil {
		return "", err
	}
	lines := append(strings.Split(strings.TrimSpace(objects), "\n"), "load balancer "+address)
	for host := 1; host <= cluster.Hosts; host++ {
		var report struct {
			Supply struct {
				Items []struct {
					Name string
					Size int64
				}
			}
			Applications []struct {
				Name, State string
				Objects     int
			}
		}
		out, err := s.cluster.Script(host, `printf '{"supply": %s, "applications": %s}' "$(controld supply -o json)" "$(controld applications -o json)"`)
		if err != nil {
			return "", err
		}
		if err := json.Unmarshal([]byte(out), &report); err != nil {
			return "", fmt.Errorf("host %d printed %q: %w", host, out, err)
		}
		if len(report.Supply.Items) < 3 || len(report.Applications) != 1 {
			return "", fmt.Errorf("host %d: got %+v, want two packages, an image and one application", host, report)
		}
		for _, item := range report.Supply.Items {
			lines = append(lines, fmt.Sprintf("host %d: supply item %+v", host, item))
		}
		lines = append(lines, fmt.Sprintf("host %d: application %+v", host, report.Applications[0]))
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n"), nil
}

func (s *applicationFixture) loadBalancerAddress() (string, error) {
	address, err := s.cluster.Kubectl("get", "service", "hello", "-o", "jsonpath={.status.loadBalancer.ingress[0].ip}")
	return strings.TrimSpace(address), err
}

func (s *applicationFixture) kubectl(args ...string) (string, error) {
	return s.cluster.Kubectl(append([]string{"-n", "catalog"}, args...)...)
}

func (s *applicationFixture) runOnHost(script string) {
	s.t.Helper()
	if _, err := s.cluster.Script(1, script); err != nil {
		s.t.Fatal(err)
	}
}

func (s *applicationFixture) waitUntil(what string, check func() error) {
	s.t.Helper()
	poll.UntilNoError(s.t, stepTimeout, what, check, poll.Every(time.Second))
}

func (s *applicationFixture) waitUntilContains(what, want string, get func() (string, error)) {
	s.t.Helper()
	s.waitUntil(what, func() error {
		got, err := get()
		if err == nil && !strings.Contains(got, want) {
			return fmt.Errorf("got %q, want a text with %q", got, want)
		}
		return err
	})
}

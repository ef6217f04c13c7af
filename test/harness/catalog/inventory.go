package catalog

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// Inventory describes everything that an upgrade must leave as it is.
type Inventory string

// Inventory returns the current inventory.
func (a Application) Inventory(t *testing.T) (inventory Inventory) {
	t.Helper()
	testbed.Await(t, "read the inventory", func() (err error) {
		inventory, err = a.readInventory()
		return err
	})
	return inventory
}

// CheckUnchanged checks that nothing was replaced, restarted or moved to another address.
func (a Application) CheckUnchanged(t *testing.T, want Inventory) {
	t.Helper()
	testbed.Await(t, "the inventory is unchanged", func() error {
		got, err := a.readInventory()
		if err == nil && got != want {
			return fmt.Errorf("got\n%s\nwant\n%s", got, want)
		}
		return err
	})
}

type peerReport struct {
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

// readInventory lists the load balancer's address, the application's objects and containers, and the supply's items
// and the applications as each peer reports them.
func (a Application) readInventory() (Inventory, error) {
	address, err := a.loadBalancerAddress()
	if err != nil {
		return "", err
	}
	objects, err := a.kubectl("get", "deployments,statefulsets,services,networkpolicies,pvc,pods", "-o",
		`jsonpath={range .items[*]}{.kind} {.metadata.name} {.metadata.uid} {.spec.volumeName}{.status.containerStatuses[*].containerID}{"\n"}{end}`)
	if err != nil {
		return "", err
	}
	lines := append(strings.Split(objects, "\n"), "load balancer "+address)
	for _, host := range a.bed.Peers() {
		report, err := testbed.Decode[peerReport](host, `printf '{"supply": %s, "applications": %s}' "$(controld supply -o json)" "$(controld applications -o json)"`)
		if err != nil {
			return "", err
		}
		if len(report.Supply.Items) < 3 || len(report.Applications) != 1 {
			return "", fmt.Errorf("%s: got %+v, want two packages, an image and one application", host, report)
		}
		for _, item := range report.Supply.Items {
			lines = append(lines, fmt.Sprintf("%s: supply item %+v", host, item))
		}
		lines = append(lines, fmt.Sprintf("%s: application %+v", host, report.Applications[0]))
	}
	slices.Sort(lines)
	return Inventory(strings.Join(lines, "\n")), nil
}

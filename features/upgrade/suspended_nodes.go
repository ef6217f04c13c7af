package upgrade

import (
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/machine"
)

// hostStartAllowance is how long the wait for suspended nodes does not count against a stage's timeout.
const hostStartAllowance = 20 * time.Minute

// awaitSuspendedNodes returns an error while the autoscaler is still starting hosts, which it does for every open plan.
func awaitSuspendedNodes(p Plan, nodes []*v1.Node, t *stageState) error {
	var names []string
	for _, n := range nodes {
		if autoscaling.Startable(n) && !slices.Contains(p.Skip, n.Name) {
			names = append(names, n.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	if t.awaitingStartSince.IsZero() {
		t.awaitingStartSince = time.Now()
	}
	if time.Since(t.awaitingStartSince) < hostStartAllowance {
		t.startedAt = time.Now()
	}
	slices.Sort(names)
	return fmt.Errorf("the autoscaler is starting hosts that were switched off: %s", strings.Join(names[:min(len(names), maxListedProblems)], ", "))
}

// describeUnreadyNode returns Member.Unwell for a node that is not Ready.
func describeUnreadyNode(n *v1.Node) string {
	if machine.OffOnPurpose(n) {
		return fmt.Sprintf("is switched off (see `controld why node %[1]s`): run `controld node power on %[1]s`, or --skip it", n.Name)
	}
	return "is not ready: fix it, or --skip it"
}

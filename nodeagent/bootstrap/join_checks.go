package bootstrap

import (
	"context"
	"errors"
	"slices"
	"time"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/preflight"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

// lastingProblemTimeout is how long Join waits for a problem that usually needs the operator.
const lastingProblemTimeout = 20 * time.Second

// Cluster is what the preflight checks know about the cluster. A field is empty if it is unknown.
type Cluster struct {
	Peers    []string // as HOST:PORT
	Networks networks.Networks
}

// SavedCluster returns what the state directory records about the cluster.
func (p Paths) SavedCluster() (c Cluster) {
	if set, err := peers.Open(p.Peers()); err == nil {
		c.Peers = set.Candidates()
	}
	c.Networks, _ = p.LoadNetworks() // A host that has not joined has no such file.
	return c
}

// CheckPeer is the preflight check that a peer (HOST:PORT) answers and that its clock agrees with this host's. It tries
// the servers in order.
func CheckPeer(ctx context.Context, servers []string) health.Report {
	const timeout = 5 * time.Second
	var report health.Report
	for _, server := range servers {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		remote, local, err := serverTime(ctx, server)
		cancel()
		if err == nil {
			return health.Report{health.CheckPeer.Pass(server + " answers"), preflight.ClockOffset(local, remote, server)}
		}
		report = health.Report{health.CheckPeer.Fail("cannot reach the cluster at "+server+": "+err.Error(), "check that controld runs there and that no firewall blocks the port")}
	}
	return report
}

// cloneError returns an error if this host has the certificate of a node that it was copied from.
func (j *joiner) cloneError() error {
	if _, err := LoadPair(j.paths.ClientCert()); err != nil {
		return nil
	}
	return health.Report{j.paths.checkIdentity(identityOf(j.Host))}.Err()
}

func (j *joiner) checkHost(ctx context.Context, cluster Cluster) error {
	if j.CheckHost == nil {
		return nil
	}
	if !slices.Contains(cluster.Peers, j.Server) {
		cluster.Peers = append(slices.Clone(cluster.Peers), j.Server)
	}
	return j.CheckHost(ctx, cluster)
}

// usabilityCheck decides when a registered node can run pods, and when waiting longer is pointless.
type usabilityCheck struct {
	tolerated    []v1.NodeConditionType
	problemSince time.Time
}

// observe has the results of a callback of joiner.await. problem is Running.Problem.
func (u *usabilityCheck) observe(node *v1.Node, problem string) (usable bool, state string, err error) {
	state = "registered, no status yet"
	for _, c := range node.Status.Conditions {
		switch c.Type {
		case v1.NodeReady:
			usable, state = c.Status == v1.ConditionTrue, c.Reason+": "+c.Message
		case v1.NodeDiskPressure, v1.NodeMemoryPressure, v1.NodePIDPressure:
			if c.Status == v1.ConditionTrue && problem == "" && !slices.Contains(u.tolerated, c.Type) {
				problem = "the node rejects new pods because of " + string(c.Type) + " (" + c.Message + "): free that resource, or lower evictionHard in noded.yaml"
			}
		}
	}
	switch {
	case problem == "":
		u.problemSince = time.Time{}
		return usable, state, nil
	case u.problemSince.IsZero():
		u.problemSince = time.Now()
	case time.Since(u.problemSince) >= lastingProblemTimeout:
		err = errors.New(problem)
	}
	return false, problem, err
}

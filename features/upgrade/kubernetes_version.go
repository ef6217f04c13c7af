package upgrade

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/controlplane/clusterversion"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/internal/kube/apisupport"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
	"github.com/tripod-cluster/tripod/internal/records"
)

// PlanVersion returns the version of the stored plan. It guards a write that must not overlap the start of a rollback.
func (k *Coordinator) PlanVersion() (records.Version, error) { return k.Records.Get(planKey, nil) }

// checkKubernetesVersion returns the reasons why the cluster is not ready for the Kubernetes version of a package.
func (k *Coordinator) checkKubernetesVersion(ctx context.Context, control apt.Paragraph) (health.Report, error) {
	cluster, _, err := clusterversion.Read(k.Records)
	if err != nil {
		return nil, err
	}
	target, err := apisupport.ParseSupport(control.Get)
	if err != nil {
		return nil, err
	}
	switch {
	case target.Version < cluster.Minor:
		return health.Report{health.CheckVersions.Fail(fmt.Sprintf("the cluster has Kubernetes %s, which is newer than the target's %s", cluster.Minor, target.Version),
			"choose another version with --to")}, nil
	case target.Version > cluster.Minor+1, target.Version > cluster.Minor && cluster.Finishing:
		return health.Report{health.CheckVersions.Fail(fmt.Sprintf("Kubernetes %s needs a finished upgrade to %s", target.Version, target.Version-1),
			"upgrade one minor version at a time, and run `controld upgrade finish` after each")}, nil
	case k.Removals == nil:
		return nil, nil
	}
	return k.Removals.CheckRemovals(ctx, target)
}

// withEmulationNote tells the operator if the plan's packages are for a later Kubernetes version than the cluster has.
func (k *Coordinator) withEmulationNote(p Plan, c *supply.Catalog) (Plan, error) {
	if p.System {
		return p, nil
	}
	cluster, _, err := clusterversion.Read(k.Records)
	if err != nil {
		return p, err
	}
	control, _ := targetPackageControlFields(c, p.To)
	if target, err := kubeversion.Parse(control.Get(kubernetesVersionControlField)); err == nil && target == cluster.Minor+1 {
		p.Notes = append(p.Notes, fmt.Sprintf("the cluster keeps serving Kubernetes %s until `controld upgrade finish` moves it to %s", cluster.Minor, target))
	}
	return p, nil
}

// refuseRollbackSkew returns an error if a rollback would give a peer a release that cannot serve the cluster or its
// nodes. The returned version must guard the write of the plan.
func (k *Coordinator) refuseRollbackSkew(p Plan) (records.Version, error) {
	if p.Then == "back" {
		p = p.rollbackPlan()
	}
	if !p.Back || !p.Runs() || p.System || p.Then == "pause" {
		return k.Records.Get(clusterversion.Key, nil)
	}
	cluster, version, err := clusterversion.Read(k.Records)
	if err != nil {
		return version, err
	}
	c, err := k.Supply.Catalog()
	if err != nil {
		return version, err
	}
	_, nodes, _, _ := k.Cluster.Kube() // A rollback must be possible while this peer's API server is down.
	for _, h := range p.Hosts {
		before := h.Before[Peer.daemonName()]
		if h.Role != Peer || before == "" {
			continue
		}
		control, _ := targetPackageControlFields(c, before)
		earlier, err := apisupport.ParseSupport(control.Get)
		switch {
		case err != nil && version.Revision == 0: // The cluster's version has never changed.
			earlier.Version = cluster.Minor
		case err != nil:
			return version, fmt.Errorf("cannot roll back: the Kubernetes version of controld %s is unknown: add its bundle with `controld supply add`", before)
		case earlier.Version < cluster.Minor:
			return version, fmt.Errorf("cannot roll back: the upgrade to Kubernetes %s is finished, and controld %s is for %s: first restore the snapshot that `controld upgrade finish` took", cluster.Minor, before, earlier.Version)
		}
		if name := p.nodeLeftAhead(nodes, earlier.Version); name != "" {
			return version, fmt.Errorf("cannot roll back: node %s would stay newer than the peers' Kubernetes %s: first install noded=%s there with apt, or remove the node", name, earlier.Version, before)
		}
	}
	return version, nil
}

// nodeLeftAhead returns a node that a rollback does not change and that is newer than the given version, or "".
func (p Plan) nodeLeftAhead(nodes []*corev1.Node, peers kubeversion.Minor) string {
	for _, n := range nodes {
		running, err := kubeversion.Parse(n.Status.NodeInfo.KubeletVersion)
		if err == nil && running > peers && !slices.ContainsFunc(p.Hosts, func(h Host) bool { return h.Role == Node && h.Name == n.Name && !p.skipsHost(h) }) {
			return n.Name
		}
	}
	return ""
}

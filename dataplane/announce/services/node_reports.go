package services

import (
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/pool"
)

func reportChanged(a, b *corev1.Node) bool {
	return a.Annotations[pool.NodeReportKey] != b.Annotations[pool.NodeReportKey] || a.Status.NodeInfo.BootID != b.Status.NodeInfo.BootID ||
		!slices.Equal(a.Status.DeclaredFeatures, b.Status.DeclaredFeatures)
}

// nodeReports indexes what the nodes publish about themselves.
type nodeReports struct {
	reportByNode map[*corev1.Node]*pool.NodeReport // by the cache's object, which changes with every update

	byMAC                   map[string]*nodeInfo
	byIP                    map[netip.Addr]*nodeInfo // by InternalIP
	nodeNameByHostAddr      map[netip.Addr]string    // the nodes whose hosts have an address as their own
	addrsUsedOutsideCluster map[netip.Addr]bool      // addresses that a Ready node found in use outside the cluster
}

// update attaches the report of nodes[i] to infos[i] and rebuilds the indexes.
func (r *nodeReports) update(nodes []*corev1.Node, infos []nodeInfo) {
	was := r.reportByNode
	*r = nodeReports{reportByNode: make(map[*corev1.Node]*pool.NodeReport, len(nodes)), byMAC: map[string]*nodeInfo{}, byIP: map[netip.Addr]*nodeInfo{},
		nodeNameByHostAddr: map[netip.Addr]string{}, addrsUsedOutsideCluster: map[netip.Addr]bool{}}
	for i, n := range nodes {
		m := &infos[i]
		report, ok := was[n]
		if !ok {
			report = pool.ReadNodeReport(n.Annotations[pool.NodeReportKey], n.Status.DeclaredFeatures, n.Status.NodeInfo.BootID)
		}
		m.report, r.reportByNode[n] = report, report
		// A host that joined again under another name has two Nodes, of which one is Ready.
		for _, a := range m.internalIPs {
			if a.IsValid() && (m.ready || r.byIP[a] == nil) {
				r.byIP[a] = m
			}
		}
		if report == nil {
			continue
		}
		for _, mac := range report.MACs {
			if m.ready || r.byMAC[mac] == nil {
				r.byMAC[mac] = m
			}
		}
		for _, a := range report.Addresses {
			r.nodeNameByHostAddr[a] = m.name
		}
		for a := range report.Conflicts {
			r.addrsUsedOutsideCluster[a] = r.addrsUsedOutsideCluster[a] || m.ready
		}
	}
}

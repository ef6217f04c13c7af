package pool

import (
	"encoding/json"
	"net/netip"
	"slices"
)

// NodeReportKey is the annotation of a Node that has its NodeReport, as JSON.
const NodeReportKey = Group + "/node-report"

// NodeReportFeature is in status.declaredFeatures of a Node whose noded publishes its report and reads those of other
// nodes. Nodes of 0.2.0 ignore a report without it, and kubelet overwrites that list, which voids a stale annotation.
const NodeReportFeature = "TripodNodeReport"

// NodeReport is what a node publishes about its host's networks. Nodes use the reports to choose who announces an
// address. The control plane uses them to keep the hosts' own addresses out of the pools, and to explain why an address
// is not announced.
type NodeReport struct {
	// BootID is the host's boot ID at the time of the report.
	BootID string `json:"bootID"`
	// Serving is false after a boot, until the node can handle connections to Services.
	Serving bool `json:"serving"`
	// Networks are the connected subnets of interfaces that have a carrier. Down are those of interfaces without one.
	Networks []netip.Prefix `json:"networks,omitempty"`
	Down     []netip.Prefix `json:"down,omitempty"`
	// Addresses are the host's own, on any interface.
	Addresses []netip.Addr `json:"addresses,omitempty"`
	// MACs are the Ethernet addresses of the interfaces with those networks.
	MACs []string `json:"macs,omitempty"`
	// Conflicts maps load balancer addresses to the Ethernet address of a machine outside the cluster that uses them.
	Conflicts map[netip.Addr]string `json:"conflicts,omitempty"`
}

// ReadNodeReport parses the annotation of a Node with the given declared features and boot ID. It returns nil if the node
// publishes no valid report. A report from another boot is returned with Serving false.
func ReadNodeReport(annotation string, features []string, bootID string) *NodeReport {
	r := &NodeReport{}
	if !slices.Contains(features, NodeReportFeature) || json.Unmarshal([]byte(annotation), r) != nil {
		return nil
	}
	r.Serving = r.Serving && r.BootID == bootID
	return r
}

// Reaches reports whether the most specific of the host's networks that contain an address has a link.
func (r *NodeReport) Reaches(a netip.Addr) bool {
	up := longestMatch(r.Networks, a)
	return up >= 0 && up >= longestMatch(r.Down, a)
}

// longestMatch is the length of the longest prefix that contains an address, or -1.
func longestMatch(prefixes []netip.Prefix, a netip.Addr) int {
	bits := -1
	for _, p := range prefixes {
		if p.Contains(a) {
			bits = max(bits, p.Bits())
		}
	}
	return bits
}

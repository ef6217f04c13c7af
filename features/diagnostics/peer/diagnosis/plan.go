package diagnosis

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/oci"
)

const (
	// pathsPerNode is how many other nodes each node probes. Up to ten nodes, that is every pair in both directions.
	pathsPerNode = 9
	// maxBlobBytes is below the size at which the registry redirects a download to another node.
	maxBlobBytes = 2 << 20
)

// probeOrder returns the required nodes, and then the others in a random order, so that repeated runs cover a large cluster.
func probeOrder(nodes []hostclient.Host, required []string) []hostclient.Host {
	var first, rest []hostclient.Host
	for _, i := range rand.Perm(len(nodes)) {
		if slices.Contains(required, nodes[i].Name) {
			first = append(first, nodes[i])
		} else {
			rest = append(rest, nodes[i])
		}
	}
	return append(first, rest...)
}

// assignEndpoints makes each node probe its successors in a ring, in each IP family that both have.
func assignEndpoints(nodes []*probedNode) {
	ring := slices.DeleteFunc(slices.Clone(nodes), func(n *probedNode) bool { return len(n.endpoint.Addresses) == 0 })
	for i, from := range ring {
		for step := 1; step < len(ring) && step <= pathsPerNode; step++ {
			addresses := ring[(i+step)%len(ring)].endpoint.Addresses
			for _, own := range from.endpoint.Addresses {
				if k := slices.IndexFunc(addresses, func(a netip.Addr) bool { return a.Is4() == own.Is4() }); k >= 0 {
					from.request.Endpoints = append(from.request.Endpoints, addresses[k])
				}
			}
		}
	}
}

// assignLoadBalancers gives each address to one node. It prefers a node that is on the address's network and does not
// announce the address itself. It returns a result for each address that is left over.
func assignLoadBalancers(nodes []*probedNode, targets []doctor.LoadBalancer, responded []inspectedHost) (skipped []health.Result) {
	announcers := map[netip.Addr]string{}
	for _, h := range responded {
		for _, address := range h.Value.Announced {
			announcers[address] = h.Host.Name
		}
	}
	reports := map[*probedNode]*pool.NodeReport{}
	for _, n := range nodes {
		node := n.host.Node
		reports[n] = pool.ReadNodeReport(node.Annotations[pool.NodeReportKey], node.Status.DeclaredFeatures, node.Status.NodeInfo.BootID)
	}
	available := slices.Clone(nodes)
	for _, target := range targets {
		available = slices.DeleteFunc(available, func(n *probedNode) bool { return len(n.request.LoadBalancers) == doctor.MaxTargets })
		if len(available) == 0 {
			skipped = append(skipped, health.CheckLoadBalancers.Skip("there are more addresses than the nodes can probe in one run"))
			continue
		}
		target.Announcer = announcers[target.Address]
		cost := func(n *probedNode) int {
			if n.host.Name == target.Announcer || reports[n] == nil || !reports[n].Reaches(target.Address) {
				return doctor.MaxTargets + len(n.request.LoadBalancers)
			}
			return len(n.request.LoadBalancers)
		}
		best := slices.MinFunc(available, func(a, b *probedNode) int { return cmp.Compare(cost(a), cost(b)) })
		best.request.LoadBalancers = append(best.request.LoadBalancers, target)
	}
	return skipped
}

// chooseImages returns the newest images, which nodes are the most likely to have, each with its largest small blob.
func chooseImages(items map[string]supply.Item) (images []doctor.Image) {
	newestFirst := func(a, b supply.Item) int {
		return cmp.Or(cmp.Compare(b.Serial, a.Serial), cmp.Compare(a.Name, b.Name))
	}
	for _, item := range slices.SortedFunc(maps.Values(items), newestFirst) {
		if item.IsPackage() || item.Subject != "" || len(images) == doctor.MaxTargets {
			continue
		}
		chosen := item.Root
		for blob, size := range item.Blobs {
			if size <= maxBlobBytes && size > item.Blobs[chosen] {
				chosen = blob
			}
		}
		images = append(images, doctor.Image{Repository: oci.Repository(item.Name), Manifest: item.Root.String(), Blob: chosen.String()})
	}
	return images
}

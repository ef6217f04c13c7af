package upgrade

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/version"

	"github.com/tripod-cluster/tripod/supply"
	"github.com/tripod-cluster/tripod/supply/apt"
)

// Fields of the package controld, by which a version tells the one before it what it is.
const (
	kubernetesField = "Tripod-Kubernetes"
	formatField     = "Tripod-Store-Format"
)

// storeFormat is that of this version: docs/store.md.
const storeFormat = "1"

// nodesBehind is by how many minor versions of Kubernetes a node may be older than the peers.
const nodesBehind = 3

// Member is a peer or a node as the cluster has it.
type Member struct {
	Host
	Addresses []string
	// Kubernetes is the version that it runs, and Package that of its daemon's package.
	Kubernetes, Package string
	Leader              bool
	// Unwell says what is wrong with it.
	Unwell string
}

// target is what the package controld of a version says of itself.
func target(c *supply.Catalog, to string) (apt.Paragraph, bool) {
	for _, i := range c.Items {
		if name, v, _ := i.Package(); i.IsPackage() && name == "controld" && v == to {
			return i.Control, true
		}
	}
	return "", false
}

// onSameHost returns the index of the member with the given role that shares a name or an address with m, or -1.
func onSameHost(members []Member, m Member, role Role) int {
	return slices.IndexFunc(members, func(o Member) bool {
		return o.Role == role && (o.Name == m.Name || slices.ContainsFunc(o.Addresses, func(a string) bool { return slices.Contains(m.Addresses, a) }))
	})
}

// begin makes the plan for a request: followers, the leader, nodes. A peer that is a node has its System's turn as that,
// for its pods.
func begin(id string, q Request, members []Member, c *supply.Catalog) (Plan, error) {
	p := Plan{ID: id, Request: q, Stage: Look}
	switch {
	case c.Packages == 0:
		return p, errors.New("the supply has no packages: `controld supply add` a bundle")
	case q.System && q.To != "":
		return p, errors.New("--system takes the highest versions of the hosts' other packages, and no --to")
	case !q.System:
		p.To = cmp.Or(q.To, c.Newest("controld"))
		control, ok := target(c, p.To)
		if !ok {
			return p, fmt.Errorf("the supply has no controld %s: `controld supply add` the bundle", p.To)
		}
		if f := control.Get(formatField); f != "" && f != storeFormat {
			p.OneWay = fmt.Sprintf("controld %s stores in format %s, which this one cannot read: the only way back is the snapshot, by `controld snapshot restore` with the earlier packages", p.To, f)
			p.Notes = append(p.Notes, p.OneWay)
		}
	}
	for _, name := range q.Skip {
		if !slices.ContainsFunc(members, func(m Member) bool { return m.Role == Node && m.Name == name }) {
			return p, fmt.Errorf("--skip: the cluster has no node %s", name)
		}
	}
	var turns [3][]Host
	for _, m := range slices.SortedFunc(slices.Values(members), func(a, b Member) int { return strings.Compare(a.Name, b.Name) }) {
		peer, rank := onSameHost(members, m, Peer), 2
		if p.skips(m.Host) || q.System && m.Role == Peer && onSameHost(members, m, Node) >= 0 {
			continue
		}
		if m.Role == Peer || q.System && peer >= 0 {
			if rank = 0; members[peer].Leader {
				rank = 1
			}
		}
		turns[rank] = append(turns[rank], m.Host)
	}
	p.Hosts = slices.Concat(turns[:]...)
	return p, nil
}

// skew says who may not work beside the version that a plan goes to. kubernetes is the one that it has.
func skew(p Plan, kubernetes *version.Version, members []Member) (stops []string) {
	for _, m := range members {
		runs, err := version.ParseGeneric(m.Kubernetes)
		if err != nil {
			continue // it has never said, and is not well
		}
		behind := int(kubernetes.Minor()) - int(runs.Minor())
		switch {
		case m.Package != "" && apt.Compare(m.Package, p.To) > 0 && !slices.Contains(p.Skip, m.Name):
			stops = append(stops, fmt.Sprintf("%s has %s, which is newer than %s: add its bundle, or undo the last upgrade by `controld upgrade back`", m.Host, m.Package, p.To))
		case m.Role == Peer && behind > 1:
			stops = append(stops, fmt.Sprintf("%s runs Kubernetes %s, and %s is more than one minor version on: upgrade --to one between", m.Host, runs, kubernetes))
		case m.Role == Node && behind > nodesBehind:
			stops = append(stops, fmt.Sprintf("%s runs Kubernetes %s, more than %d minor versions before %s: upgrade --to the peers' version first", m.Host, runs, nodesBehind, kubernetes))
		}
	}
	return stops
}

// removed names the APIs that a peer has been asked for and that a version of Kubernetes has no more, by the peer's metrics.
func removed(peer, metrics string, kubernetes *version.Version) (stops []string) {
	for line := range strings.Lines(metrics) {
		if !strings.HasPrefix(line, "apiserver_requested_deprecated_apis{") {
			continue
		}
		label := func(name string) string {
			_, rest, _ := strings.Cut(strings.ReplaceAll(line, "{", ","), ","+name+`="`)
			value, _, _ := strings.Cut(rest, `"`)
			return value
		}
		if gone, err := version.ParseGeneric(label("removed_release")); err == nil && kubernetes.AtLeast(gone) {
			stops = append(stops, fmt.Sprintf("somebody has asked peer %s for %s of %s/%s, which Kubernetes %s has no more: the audit log says who (k8s.io/removed-release); when they have moved on, restart that peer",
				peer, label("resource"), label("group"), label("version"), gone))
		}
	}
	return stops
}

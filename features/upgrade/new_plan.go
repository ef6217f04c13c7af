package upgrade

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/version"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
)

// kubernetesVersionControlField is the field in which the controld package declares its Kubernetes version.
const kubernetesVersionControlField = "Tripod-Kubernetes"

// maxNodeSkew is the number of Kubernetes minor versions by which a node may be older than the peers.
const maxNodeSkew = kubeversion.MaxNodeSkew

// Member is the current state of a peer or node.
type Member struct {
	Host
	Addresses []string
	// Kubernetes is the Kubernetes version that the member runs. Package is the version of its daemon's package.
	Kubernetes, Package string
	Leader              bool
	// Unwell describes why the member is unhealthy. It is empty for a healthy member.
	Unwell string
}

// targetPackageControlFields returns the control fields of the controld package with the given version.
func targetPackageControlFields(c *supply.Catalog, to string) (apt.Paragraph, bool) {
	for _, i := range c.Items {
		if name, v, _ := i.Package(); i.IsPackage() && name == "controld" && v == to {
			return i.Control, true
		}
	}
	return "", false
}

// indexOfMemberOnSameHost returns the index of the member with the given role that shares a name or an address with m, or -1.
func indexOfMemberOnSameHost(members []Member, m Member, role Role) int {
	return slices.IndexFunc(members, func(o Member) bool {
		return o.Role == role && (o.Name == m.Name || slices.ContainsFunc(o.Addresses, func(a string) bool { return slices.Contains(m.Addresses, a) }))
	})
}

// newPlan creates the plan for a request, in the order followers, leader, nodes. In a system upgrade, a host that is
// both a peer and a node appears once, as a node, so that it can be drained.
func newPlan(id string, q Request, members []Member, c *supply.Catalog) (Plan, error) {
	p := Plan{ID: id, Request: q, Stage: Preflight}
	switch {
	case c.Packages == 0:
		return p, errors.New("the supply has no packages: add a bundle with `controld supply add`")
	case q.System && q.To != "":
		return p, errors.New("--system cannot be combined with --to: it installs the newest versions of the hosts' other packages")
	case !q.System:
		p.To = cmp.Or(q.To, c.Newest("controld"))
		control, ok := targetPackageControlFields(c, p.To)
		if !ok {
			return p, fmt.Errorf("the supply has no controld %s: add its bundle with `controld supply add`", p.To)
		}
		if q.To == "" {
			if err := p.checkKeepsFIPS(members); err != nil {
				return p, err
			}
		}
		if p.OneWay = oneWayReason(p.To, control); p.OneWay != "" {
			p.Notes = append(p.Notes, p.OneWay)
		}
	}
	for _, name := range q.Skip {
		if !slices.ContainsFunc(members, func(m Member) bool { return m.Role == Node && m.Name == name }) {
			return p, fmt.Errorf("--skip: the cluster has no node %s", name)
		}
	}
	var groups [3][]Host
	for _, m := range slices.SortedFunc(slices.Values(members), func(a, b Member) int { return strings.Compare(a.Name, b.Name) }) {
		peer, rank := indexOfMemberOnSameHost(members, m, Peer), 2
		if p.skipsHost(m.Host) || q.System && m.Role == Peer && indexOfMemberOnSameHost(members, m, Node) >= 0 {
			continue
		}
		if m.Role == Peer || q.System && peer >= 0 {
			if rank = 0; members[peer].Leader {
				rank = 1
			}
		}
		groups[rank] = append(groups[rank], m.Host)
	}
	p.Hosts = slices.Concat(groups[:]...)
	return p, nil
}

// rememberRollback carries the last version that was rolled back from the previous plan to the new plan p. It fails if p
// would install that version only because it is the highest in the supply.
func (p Plan) rememberRollback(previous Plan, q Request) (Plan, error) {
	if p.RolledBack = previous.RolledBack; previous.Back && !previous.System {
		p.RolledBack = previous.To
	}
	switch {
	case q.System || q.Check || p.To != p.RolledBack:
	case q.To == "":
		return p, fmt.Errorf("the highest version in the supply, %[1]s, was rolled back: add a newer bundle, "+
			"or install it again with `controld upgrade --to %[1]s`", p.To)
	default:
		p.RolledBack = ""
	}
	return p, nil
}

// fipsSuffix ends the package versions of `make FIPS=1`.
const fipsSuffix = "+fips"

func isFIPSBuild(packageVersion string) bool { return strings.HasSuffix(packageVersion, fipsSuffix) }

// checkKeepsFIPS fails if the plan would replace a member's FIPS build with an ordinary build.
func (p Plan) checkKeepsFIPS(members []Member) error {
	for _, m := range members {
		if isFIPSBuild(m.Package) && !isFIPSBuild(p.To) && !p.skipsHost(m.Host) {
			return fmt.Errorf("%[1]s has the FIPS build %[2]s, but the highest version in the supply, %[3]s, is not a FIPS build: "+
				"choose a FIPS build with --to, or leave FIPS mode with `controld upgrade --to %[3]s`", m.Host, m.Package, p.To)
		}
	}
	return nil
}

// checkSkew returns the members' version conflicts with the plan's target, whose Kubernetes version is kubernetes.
func checkSkew(p Plan, kubernetes *version.Version, members []Member) (problems health.Report) {
	for _, m := range members {
		running, err := version.ParseGeneric(m.Kubernetes)
		if err != nil {
			continue // the member has never reported a version, and fails the health check
		}
		behind := int(kubernetes.Minor()) - int(running.Minor())
		switch {
		case m.Package != "" && apt.Compare(m.Package, p.To) > 0 && !slices.Contains(p.Skip, m.Name):
			problems = append(problems, health.CheckVersions.Fail(fmt.Sprintf("%s has %s, which is newer than %s", m.Host, m.Package, p.To),
				"add its bundle, or roll back the last upgrade with `controld upgrade back`"))
		case m.Role == Peer && behind > 1:
			problems = append(problems, health.CheckVersions.Fail(fmt.Sprintf("%s runs Kubernetes %s, and %s is more than one minor version newer", m.Host, running, kubernetes),
				"first upgrade to an intermediate version with --to"))
		case m.Role == Node && behind > maxNodeSkew:
			problems = append(problems, health.CheckVersions.Fail(fmt.Sprintf("%s runs Kubernetes %s, more than %d minor versions older than %s", m.Host, running, maxNodeSkew, kubernetes),
				"first upgrade to the peers' version with --to"))
		}
	}
	return problems
}

package upgrade

import (
	"fmt"
	"slices"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/internal/release"
)

func isBelowFloor(packageVersion string) bool {
	return packageVersion != "" && apt.Compare(packageVersion, release.Floor) < 0
}

// versionsToInstall returns the versions of controld and noded that a plan is going to install.
func (p Plan) versionsToInstall() (versions []string) {
	if p.Then == "back" {
		p = p.rollbackPlan()
	}
	switch {
	case !p.Runs() || p.System:
		return nil
	case !p.Back:
		return []string{p.To}
	}
	for _, h := range p.Hosts {
		versions = append(versions, h.Before[h.Role.daemonName()])
	}
	return versions
}

// refuseBelowFloor returns an error if the plan would install a release that cannot run beside this one.
func (p Plan) refuseBelowFloor() error {
	versions := p.versionsToInstall()
	if i := slices.IndexFunc(versions, isBelowFloor); i >= 0 {
		return fmt.Errorf("cannot go back to version %s: choose %s or later", versions[i], release.Floor)
	}
	return nil
}

// checkFloor fails for each member that is below the floor. Skipping a node does not help, because it stays in the cluster.
func checkFloor(members []Member) (problems health.Report) {
	for _, m := range members {
		if isBelowFloor(m.Package) || release.IsBelowFloor(m.Kubernetes) {
			problems = append(problems, health.CheckVersions.Fail(fmt.Sprintf("%s has a version before %s", m.Host, release.Floor),
				fmt.Sprintf("upgrade to %s first, with apt on that host, or remove the host from the cluster", release.Floor)))
		}
	}
	return problems
}

package upgrade

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/internal/records"
)

// VersionNotes describes hosts that have different versions of Tripod, or a version that the supply lacks. A restore of a
// snapshot from before an upgrade causes both. It returns nothing during an upgrade.
func (k *Coordinator) VersionNotes(hosts []Host) ([]string, error) {
	if plan, err := k.Plan(); err != nil || plan.Open() {
		return nil, err
	}
	reports, err := records.List[upkeepapi.Report](k.Records, hostReportsKeyPrefix)
	if err != nil {
		return nil, err
	}
	catalog, err := k.Supply.Catalog()
	if err != nil {
		return nil, err
	}
	hostsByVersion := map[string][]string{}
	for _, h := range hosts {
		if version := reports[h.String()].Installed[h.Role.daemonName()]; version != "" {
			hostsByVersion[version] = append(hostsByVersion[version], h.String())
		}
	}
	return versionNotes(hostsByVersion, controldVersions(catalog)), nil
}

func controldVersions(c *supply.Catalog) (versions []string) {
	for _, item := range c.Items {
		if name, version, _ := item.Package(); item.IsPackage() && name == "controld" {
			versions = append(versions, version)
		}
	}
	return versions
}

func versionNotes(hostsByVersion map[string][]string, supplied []string) (notes []string) {
	const maxNamedHosts = 3
	installed := slices.SortedFunc(maps.Keys(hostsByVersion), apt.Compare)
	for i, version := range installed {
		if len(supplied) > 0 && !slices.Contains(supplied, version) {
			notes = append(notes, fmt.Sprintf("the supply lacks the installed version %s, which new hosts and rollbacks need: add its bundle with `controld supply add`", version))
		}
		if newest := len(installed) - 1; i < newest {
			hosts := hostsByVersion[version]
			names := strings.Join(hosts[:min(len(hosts), maxNamedHosts)], ", ")
			if len(hosts) > maxNamedHosts {
				names += fmt.Sprintf(" and %d more", len(hosts)-maxNamedHosts)
			}
			notes = append(notes, fmt.Sprintf("%s is installed on %s, but other hosts have %s: run `controld upgrade`", version, names, installed[newest]))
		}
	}
	return notes
}

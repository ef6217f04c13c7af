package upkeep

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
)

// systemUpgradesFile maps NAME=VERSION to the version that a system upgrade replaced it with. It is kept on the host,
// because a restore reverts the cluster's own record.
const systemUpgradesFile = "system-upgrades.json"

func (a Agent) readSystemUpgrades() map[string]string {
	upgrades := map[string]string{}
	_ = readJSON(a.file(systemUpgradesFile), &upgrades) // absent before the first system upgrade
	return upgrades
}

func (a Agent) recordSystemUpgrade(c *packageChange) error {
	upgrades := a.readSystemUpgrades()
	for name, before := range c.Before {
		upgrades[name+"="+before] = c.To[name]
	}
	return writeJSON(a.file(systemUpgradesFile), upgrades, 0o644)
}

// checkRollback returns an error if a task would roll back a package that has been changed again since the upgrade.
func (a Agent) checkRollback(task upkeepapi.Task, installed upkeepapi.Versions) error {
	upgrades := a.readSystemUpgrades()
	for _, name := range slices.Sorted(maps.Keys(task.Packages)) {
		have, want := installed[name], task.Packages[name]
		upgradedTo := upgrades[name+"="+want]
		if name == a.Daemon {
			upgradedTo = task.RollbackFrom
		}
		if upgradedTo != "" && have != "" && have != upgradedTo && have != want {
			return fmt.Errorf("cannot roll back: the upgrade installed %s %s, but this host has %s: run `controld upgrade cancel`, or install %[1]s=%[4]s with apt and resume", name, upgradedTo, have, want)
		}
	}
	return nil
}

package peer

import (
	"fmt"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/cephapi"
)

// phase names the next step of a change. The values are stored. Every step can be repeated, because a leader may fail
// before it has stored the next phase.
type phase string

const (
	// `controld storage enable` either creates the monitors or replaces them.
	phaseInstallDaemons  phase = "install-daemons"
	phaseInstallClients  phase = "install-clients"
	phaseCreateMonitors  phase = "create-monitors"
	phaseReplaceMonitors phase = "replace-monitors"
	phaseStartDaemons    phase = "start-daemons"
	phaseCreatePools     phase = "create-pools"

	// `controld storage disk add`
	phasePrepareHost phase = "prepare-host"
	phaseCreateDisk  phase = "create-disk"
	phaseStartDisk   phase = "start-disk"

	// `controld storage disk remove`
	phaseEmptyDisk phase = "empty-disk"
	phaseMoveData  phase = "move-data"
	phasePurgeDisk phase = "purge-disk"

	phaseDone   phase = "done"
	phaseFailed phase = "failed"
)

const (
	// stepTimeout limits one step. It covers the installation of Ceph's client on many nodes.
	stepTimeout = 90 * time.Minute
	// maxPause is how long a change may stand still. After that, the result of its preflight check is too old to act on.
	maxPause = stepTimeout + 30*time.Minute
)

// changeObservation is all that advance knows about the cluster.
type changeObservation struct {
	now time.Time
	// upgradePlan is the current revision of the upgrade plan.
	upgradePlan int64
	// fsid is empty if the cluster has no connection to Ceph.
	fsid              string
	awaitsFirstQuorum bool
	// step is nil if this leader has not run the step of the change's phase yet.
	step *stepResult
}

// stepResult is what a step has found.
type stepResult struct {
	err error
	// createdDisk is the ID of a new OSD.
	createdDisk int
	// diskHasWeight means that Ceph is to place data on the disk that is being removed.
	diskHasWeight bool
	// diskIsNeeded means that some data would have fewer copies without that disk. disks is empty if Ceph has not listed them.
	diskIsNeeded bool
	disks        []cephapi.Disk
}

func (r ChangeRequest) firstPhase() phase {
	switch {
	case r.Enable != nil:
		return phaseInstallDaemons
	case r.AddDisk != nil:
		return phasePrepareHost
	}
	return phaseEmptyDisk
}

// advance returns the next state of a change. Unless that is finished, the leader stores it and runs the step of its phase.
func (c Change) advance(o changeObservation) Change {
	c = c.checkInterruption(o.now, o.upgradePlan)
	switch {
	case c.isFinished():
		return c
	case o.fsid != c.FSID && (o.fsid != "" || !c.mayLackConnection()):
		return c.fail("the connection to Ceph has changed meanwhile: see `controld storage`")
	case o.step == nil && c.Phase == phaseCreateMonitors && o.fsid != "" && !o.awaitsFirstQuorum:
		return c.enter(phaseStartDaemons) // The previous leader has completed the step, and deleted the monitors' key.
	case o.step == nil:
		return c
	case o.step.diskHasWeight:
		c.Reported = true // The operator has done that.
		return c.fail(fmt.Sprintf("the removal is cancelled, because the disk %d has a weight in Ceph again", c.Disk.ID))
	case c.Phase == phaseMoveData:
		return c.awaitData(*o.step)
	case o.step.err != nil:
		return c.fail(o.step.err.Error())
	case c.Phase == phaseCreateDisk:
		c.Disk.ID = o.step.createdDisk
	}
	return c.enter(c.nextPhase(o))
}

// checkInterruption ends a change that must not be resumed. A rollback is never refused, and 0.2.0 leaves the
// record alone while the operator goes on changing Ceph.
func (c Change) checkInterruption(now time.Time, upgradePlan int64) Change {
	switch {
	case c.isFinished():
	case upgradePlan != c.UpgradePlan:
		return c.fail("an upgrade or a rollback has begun meanwhile: run the command again when it has finished")
	case c.Phase != phaseMoveData && now.Sub(c.Updated) > maxPause: // While data moves, each step asks Ceph anew.
		return c.fail("the change was interrupted for too long: run the command again to continue it")
	}
	return c
}

func (c Change) mayLackConnection() bool {
	return c.NewCluster && slices.Contains([]phase{phaseInstallDaemons, phaseInstallClients, phaseCreateMonitors}, c.Phase)
}

// nextPhase returns the phase that follows a successful step.
func (c Change) nextPhase(o changeObservation) phase {
	switch c.Phase {
	case phaseInstallDaemons:
		return phaseInstallClients
	case phaseInstallClients:
		if o.fsid == "" || o.awaitsFirstQuorum {
			return phaseCreateMonitors
		}
		return phaseReplaceMonitors
	case phaseCreateMonitors, phaseReplaceMonitors:
		return phaseStartDaemons
	case phaseStartDaemons:
		return phaseCreatePools
	case phasePrepareHost:
		return phaseCreateDisk
	case phaseCreateDisk:
		return phaseStartDisk
	case phaseEmptyDisk:
		if c.Disk.Host == "" {
			return phasePurgeDisk
		}
		return phaseMoveData
	}
	return phaseDone
}

// awaitData keeps a removal waiting until Ceph has said that it does not need the disk.
func (c Change) awaitData(r stepResult) Change {
	i := slices.IndexFunc(r.disks, func(d cephapi.Disk) bool { return d.ID == c.Disk.ID && d.Up })
	c.NoAnswer = r.err != nil
	switch {
	case r.err != nil:
		c.Wait = fmt.Sprintf("Waiting for Ceph: %v", r.err)
	case !r.diskIsNeeded:
		return c.enter(phasePurgeDisk)
	case i >= 0:
		c.Wait = fmt.Sprintf("Moving the data of the disk %d: %d placement groups remain.", c.Disk.ID, r.disks[i].PlacementGroups)
	default:
		c.Wait = "Waiting until all data has three copies on the other disks."
	}
	return c
}

func (c Change) enter(next phase) Change {
	c.Phase, c.Wait, c.NoAnswer = next, "", false
	return c
}

func (c Change) fail(reason string) Change {
	c.Error = reason
	return c.enter(phaseFailed)
}

package replacement

import (
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/operation"
)

// Action is a change that the leader makes. Each can be repeated, also after it was interrupted.
type Action int

// The actions.
const (
	NoAction Action = iota

	RevokeNode  // Reject the certificates of the lost node.
	RemovePeer  // Remove the lost peer from Raft.
	DeleteNode  // Delete the lost Node and its pods.
	PrepareNode // Give the new Node its labels and taints. It is created in advance, so that no pod is scheduled without them.
	DiscardNode // Delete that Node, which no host has joined as.

	ReplaceMonitor
	AddDisk
	RemoveOSD
	RemoveCephHost

	StartRestore   // Restore the backup into a staging PVC.
	UseRestored    // Point the PVC's PersistentVolume to the restored volume.
	UseOriginal    // Point it to the original volume, which the new host has.
	DiscardStaging // Delete the staging PVC, and its volume unless the PVC uses that.
)

// Step is what comes next. A Step without a State means that nothing remains, and its Text is then the result.
type Step struct {
	State operation.State `json:"state"`
	Text  string          `json:"text"`

	Action Action `json:"-"`
	// Disk belongs to AddDisk, and OSD to RemoveOSD.
	Disk Disk `json:"-"`
	OSD  OSD  `json:"-"`
}

// IsDone reports whether nothing remains.
func (s Step) IsDone() bool { return s.State == "" }

func act(action Action, format string, args ...any) Step {
	return Step{State: operation.Running, Action: action, Text: fmt.Sprintf(format, args...)}
}

func wait(state operation.State, format string, args ...any) Step {
	return Step{State: state, Text: fmt.Sprintf(format, args...)}
}

// HostState is the observed membership of the two hosts.
type HostState struct {
	// SignOfLife says why the lost host may be running.
	SignOfLife                                string
	NodeRevoked, OldPeerExists, OldNodeExists bool
	NewPeerVotes                              bool
	// NewNodeUID is empty if no Node but the lost one has the new name.
	NewNodeUID                        types.UID
	NewNodeRegistered, NewNodeIsReady bool
}

// IsRetired reports whether the new host can join.
func (r Replacement) IsRetired(o HostState) bool {
	return !o.OldPeerExists && !o.OldNodeExists && (r.Node == nil || o.NodeRevoked && o.NewNodeUID != "" && o.NewNodeUID == r.Progress.NodeUID)
}

// PlanHost returns the next step for the roles peer and node.
func (r Replacement) PlanHost(o HostState) Step {
	if r.Progress.Cancelled {
		if o.NewNodeUID != "" && o.NewNodeUID == r.Progress.NodeUID && !o.NewNodeRegistered {
			return act(DiscardNode, "deleting the Node that was prepared for %s", r.NewName)
		}
		return Step{}
	}
	switch {
	case o.SignOfLife != "":
		return wait(operation.Stopped, "%s is not lost, because %s: power it off, or cancel the replacement", r.Name, o.SignOfLife)
	case o.OldPeerExists: // This comes first, because it is the step that can be refused.
		return act(RemovePeer, "removing the lost peer")
	case r.Node != nil && !o.NodeRevoked:
		return act(RevokeNode, "revoking the lost node's certificates")
	case o.OldNodeExists:
		return act(DeleteNode, "deleting the lost Node and its pods")
	case !r.IsRetired(o):
		return act(PrepareNode, "setting the labels and taints of node %s", r.NewName)
	case r.Peer != nil && !o.NewPeerVotes:
		return wait(operation.Waiting, "waiting for %s to join as a peer", r.NewName)
	case r.Node != nil && !o.NewNodeIsReady:
		return r.awaitNode()
	}
	return Step{}
}

func (r Replacement) awaitNode() Step {
	return wait(operation.Waiting, "waiting for %s to be a ready node", r.NewName)
}

// OSDState is the observed state of an OSD.
type OSDState int

// The states of an OSD.
const (
	OSDAbsent OSDState = iota
	OSDDown
	OSDOnNewHost
	OSDElsewhere
)

// CephState is the observed state of Ceph. OSDs is indexed by UUID, and needed only if the new node is ready.
type CephState struct {
	NewNodeIsReady bool
	OSDs           map[string]OSDState
}

// PlanCeph returns the next step for Ceph's daemons.
func (r Replacement) PlanCeph(o CephState) Step {
	switch {
	case r.Progress.Cancelled, !r.Ceph.Monitor && len(r.Ceph.OSDs) == 0:
		return Step{}
	case !r.Progress.NodeJoined || !o.NewNodeIsReady:
		return wait(operation.Waiting, "Ceph's daemons wait for node %s", r.NewName)
	case r.Ceph.Monitor && !r.Progress.MonitorReplaced:
		return act(ReplaceMonitor, "starting Ceph's monitor, manager and metadata server on %s", r.NewName)
	}
	for _, disk := range r.Ceph.NewDisks {
		switch state := o.OSDs[disk.UUID]; {
		case state == OSDAbsent && o.OSDs[disk.Replaces] == OSDOnNewHost: // The old disk has moved to the new host.
		case state == OSDAbsent:
			step := act(AddDisk, "adding the disk %s to Ceph", disk.Device)
			step.Disk = disk
			return step
		case state == OSDDown:
			return wait(operation.Stopped, "the new OSD on %s is down: see `controld storage`, and `journalctl -u 'ceph-osd@*'` on %s", disk.Device, r.NewName)
		}
	}
	for _, osd := range r.Ceph.OSDs {
		switch state := o.OSDs[osd.UUID]; {
		case state == OSDElsewhere:
			return wait(operation.Stopped, "the OSD %d is up, but not on the new host: power the old host off", osd.ID)
		case state == OSDDown && !r.hasDiskFor(osd):
			return wait(operation.Stopped, "no disk replaces the OSD %d: run `controld node replace %s --disk DEVICE`, or `controld storage disk remove %[1]d`", osd.ID, r.Name)
		case state == OSDDown:
			step := act(RemoveOSD, "removing the OSD %d once its data has three copies elsewhere", osd.ID)
			step.OSD = osd
			return step
		}
	}
	if r.NewName != r.Node.Name && !r.Progress.CephHostRemoved {
		return act(RemoveCephHost, "removing %s from Ceph's CRUSH map", r.Node.Name)
	}
	return Step{}
}

func (r Replacement) hasDiskFor(osd OSD) bool {
	return slices.ContainsFunc(r.Ceph.NewDisks, func(d Disk) bool { return d.Replaces == "" || d.Replaces == osd.UUID })
}

// PVState says what has the name of a lost volume's PersistentVolume.
type PVState int

// The states of a PersistentVolume.
const (
	PVOriginal PVState = iota
	PVAbsent           // It may also be terminating.
	PVExchanged
)

// StagingState is the state of the PVC into which a volume is restored.
type StagingState int

// The states of a staging PVC.
const (
	StagingAbsent StagingState = iota
	StagingFilling
	StagingComplete
	StagingTerminating
)

// VolumeState is the observed state of a volume.
type VolumeState struct {
	ClaimExists bool
	PV          PVState
	Staging     StagingState
	// RestoreProblem says why the staging PVC is not being filled, and what to do.
	RestoreProblem string
	NewNodeIsReady bool
	// PoolWorks means that the new node has listed the volumes of the pool. HasOriginal means that the lost one is among them,
	// or, after an exchange, that the PVC uses it.
	PoolWorks, HasOriginal bool
}

// PlanVolume returns the next step for a local volume.
func (r Replacement) PlanVolume(v Volume, o VolumeState) Step {
	finish := func(result string) Step {
		if o.Staging == StagingFilling || o.Staging == StagingComplete {
			return act(DiscardStaging, "deleting the staging PVC of PVC %s", v.Key())
		}
		return Step{Text: result}
	}
	useOriginal, useRestored := act(UseOriginal, "moving PVC %s to its volume on %s", v.Key(), r.NewName), act(UseRestored, "giving PVC %s its restored volume", v.Key())
	switch {
	case !o.ClaimExists:
		return finish("its PVC was deleted")
	case o.PV == PVExchanged && o.HasOriginal:
		return finish("it has kept its data")
	case o.PV == PVExchanged:
		return finish("it has a new volume")
	// An exchange that has begun is completed in any case, because the PVC has no PersistentVolume meanwhile.
	case o.PV == PVAbsent && o.HasOriginal:
		return useOriginal
	case o.PV == PVAbsent && o.Staging == StagingComplete && o.PoolWorks:
		return useRestored
	case r.Progress.Cancelled && (o.PV == PVOriginal || o.PoolWorks || !r.Progress.NodeJoined):
		return finish("it was not restored")
	case !r.Progress.NodeJoined || !o.NewNodeIsReady:
		return wait(operation.Waiting, "PVC %s waits for node %s", v.Key(), r.NewName)
	case !o.PoolWorks:
		return wait(operation.Stopped, "PVC %s needs a working storage pool %s on %s: add it to /etc/noded/noded.yaml there, and restart noded", v.Key(), v.Pool, r.NewName)
	case o.HasOriginal && r.NewName == r.Node.Name:
		return finish("it has kept its data")
	case o.HasOriginal:
		return useOriginal
	case o.Staging == StagingComplete:
		return useRestored
	case o.Staging == StagingFilling && o.RestoreProblem != "":
		return wait(operation.Stopped, "PVC %s is not being restored: %s", v.Key(), o.RestoreProblem)
	case o.Staging != StagingAbsent:
		return wait(operation.Running, "restoring PVC %s from set %s", v.Key(), v.Set)
	case v.Set == "":
		return wait(operation.Stopped, "PVC %s has no backup, because %s: run `controld node replace %s` to search the sets again, bring its disk to %s, "+
			"or give up its data by deleting the PVC and its pods", v.Key(), v.NoBackup, r.Name, r.NewName)
	}
	return act(StartRestore, "restoring PVC %s from set %s", v.Key(), v.Set)
}

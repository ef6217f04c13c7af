// Package action carries out the steps of a schedule on the fleet. Every fault stays inside the namespaces and disks
// of the fleet's hosts.
package action

import (
	"context"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
)

// actionFunc is the start or the healing of an action.
type actionFunc func(r *Runner, ctx context.Context, step schedule.Step) error

// actionHandler carries out one schedule.Kind. heal is nil if there is nothing to undo.
type actionHandler struct {
	start, heal actionFunc
}

var handlersByKind = map[string]actionHandler{
	"power-cut":           {(*Runner).powerOff, (*Runner).powerOn},
	"blackout":            {(*Runner).powerOff, (*Runner).powerOn},
	"partition":           {(*Runner).partitionHost, (*Runner).healPartition},
	"kill":                {(*Runner).killDaemon, nil},
	"pause":               {(*Runner).pauseDaemon, (*Runner).resumeDaemon},
	"full-disk":           {(*Runner).fillDisk, (*Runner).freeDisk},
	"lose-second-link":    {(*Runner).loseSecondLink, (*Runner).restoreSecondLink},
	"rollout":             {(*Runner).restartWorkload, nil},
	"scale":               {(*Runner).scaleDown, (*Runner).scaleUp},
	"force-delete":        {(*Runner).forceDelete, nil},
	"drain":               {(*Runner).drain, (*Runner).uncordon},
	"preempt":             {(*Runner).createHighPriorityPod, (*Runner).deleteHighPriorityPod},
	"grow-volume":         {(*Runner).growVolume, nil},
	"edit-service":        {(*Runner).editService, (*Runner).revertService},
	"edit-manifest":       {(*Runner).editManifest, nil},
	"install-application": {(*Runner).installApplication, nil},
	"snapshot":            {(*Runner).takeSnapshot, nil},
	"restore":             {(*Runner).restoreSnapshot, nil},
	"backup":              {(*Runner).backUp, nil},
	"restore-volume":      {(*Runner).restoreVolume, (*Runner).deleteRestoredVolume},
	"delete-namespace":    {(*Runner).deleteNamespace, (*Runner).bringBackNamespace},
	"delete-pvc":          {(*Runner).deleteClaim, (*Runner).bringBackClaim},
	"rotate-certificates": {(*Runner).rotateCertificates, nil},
	"replace-member":      {(*Runner).moveMemberToWorker, (*Runner).moveMemberBack},
	"rejoin-member":       {(*Runner).removeMember, (*Runner).addMember},
	"rejoin-node":         {(*Runner).resetNode, (*Runner).joinNode},
	"upgrade":             {(*Runner).upgrade, (*Runner).rollBack},
	"freeze":              {(*Runner).freezeHost, (*Runner).thawHost},
	"stop-control-plane":  {(*Runner).stopControlPlane, (*Runner).startControlPlane},
	"restart-fencing":     {(*Runner).restartFencingAgent, nil},
	"disable-fencing":     {(*Runner).disableFencing, (*Runner).enableFencing},
	"failover":            {(*Runner).failOver, nil},
	"power-off":           {(*Runner).switchOff, (*Runner).switchOn},
	"power-cycle":         {(*Runner).cyclePower, nil},
	"poweroff":            {(*Runner).powerSiteOff, (*Runner).powerSiteOn},
	"readdress":           {(*Runner).movePeer, (*Runner).movePeerBack},
	"cancel-readdress":    {(*Runner).movePeerEarly, (*Runner).cancelMove},
	"starve-peers":        {(*Runner).starvePeers, (*Runner).unthrottlePeers},
	"slow-disk":           {(*Runner).slowDisk, (*Runner).unthrottleDisk},
	"hang-webhook":        {(*Runner).addHangingWebhook, (*Runner).removeHangingWebhook},
	"whatif":              {(*Runner).checkWhatif, nil},
}

// Runner carries out a schedule.
type Runner struct {
	driver   *driver.Driver
	recorder *history.Recorder

	// The lock "store" of the schedule keeps steps from using these fields concurrently.
	latestSnapshot snapshotFile
	latestBackup   backupSet

	deleted deletedVolumes // guarded by the lock "archive"
}

// NewRunner returns a Runner that records its steps in the history.
func NewRunner(d *driver.Driver, recorder *history.Recorder) *Runner {
	return &Runner{driver: d, recorder: recorder}
}

// targetHosts returns the step's host, or all hosts if it names none.
func (r *Runner) targetHosts(step schedule.Step) []int {
	if step.Host == 0 {
		return r.driver.AllHosts()
	}
	return []int{step.Host}
}

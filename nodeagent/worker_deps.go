package nodeagent

import (
	"context"
	"log/slog"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/env"
	"github.com/tripod-cluster/tripod/nodeagent/images"
	"github.com/tripod-cluster/tripod/nodeagent/internal/checkpoint"
	"github.com/tripod-cluster/tripod/nodeagent/internal/podfence"
	"github.com/tripod-cluster/tripod/nodeagent/internal/sandboxcheck"
	"github.com/tripod-cluster/tripod/nodeagent/parts"
	"github.com/tripod-cluster/tripod/nodeagent/probes"
	"github.com/tripod-cluster/tripod/nodeagent/status"
	"github.com/tripod-cluster/tripod/nodeagent/userns"
)

// workerDeps lists everything that a pod worker may use. All workers share one value, which does not change after New.
type workerDeps struct {
	// Creating and running sandboxes and containers.
	runtime                                          *cri.Client
	sandboxCreationLimiter, containerCreationLimiter callLimiter
	teardownLimiter                                  callLimiter

	sandboxFailures     sandboxcheck.FailureTracker
	cgroups             podCgroups
	parts               parts.List
	volumes             podVolumes
	images              podImages
	env                 podEnvironment
	network             *podNetwork
	logs                *containerLogs
	probes              *probes.Manager
	userNamespaceRanges *userns.Ranges
	limits              *limitCalculator
	security            *securityProfiles
	defaultSysctls      map[string]string
	maxRestartDelay     time.Duration

	// Node-wide decisions. podWithAllocatedResources and predecessors lock other workers, so the caller
	// must not hold worker.mu.
	podWithAllocatedResources func(*v1.Pod) (*v1.Pod, status.Resize) // see admitter.granted
	predecessors              *predecessorFinder
	checkFeatures             func(*v1.Pod) *refusal
	shuttingDown              func() bool
	diskPressure              func() bool
	fencing                   *podfence.Manager

	// State that survives a restart of noded.
	allocations  *allocations
	checkpoints  *checkpoint.Store
	outcomes     *outcomeStore
	terminations *terminationStore

	// Reporting.
	status  *statusReporter
	onWake  func() // called whenever a worker is woken; must not block
	events  *eventRecorder
	metrics *metrics
	log     *slog.Logger
	now     func() time.Time // see Config.Now
}

// podCgroups is the subset of cgroups.Manager that the agent uses.
type podCgroups interface {
	Parent(types.UID, v1.PodQOSClass) string
	Ensure(types.UID, v1.PodQOSClass, cgroups.Limits) error
	EnsureClasses(cgroups.Classes) error
	WorkingSet(types.UID, v1.PodQOSClass) (int64, error)
	Tasks(types.UID, v1.PodQOSClass) (int64, error)
	Remove(types.UID) error
	Pods() []types.UID
}

// podVolumes is the subset of volumes.Manager that a worker uses in addition to parts.Part.
type podVolumes interface {
	PodDir(types.UID) string
	MountRestrictions(*v1.Pod, *v1.Container) map[string][]string
	SupplementalGroups(pod *v1.Pod, groups []int64) []int64
	UnmountStorage(context.Context, types.UID) error
	ResizeMemoryVolume(*v1.Pod, *v1.Volume) error
}

// podImages is the subset of imageManager that a worker uses.
type podImages interface {
	pullSecrets(context.Context, *v1.Pod) images.Secrets
	ensure(
		ctx context.Context, pod *v1.Pod, container string, im v1.ImageVolumeSource, secrets images.Secrets,
		sandbox func() *runtimeapi.PodSandboxConfig, awaitsTagCheck bool,
	) (images.Outcome, error)
	completeTagCheck(ctx context.Context, pod *v1.Pod, use containerImage, cached images.Outcome, sandbox func() *runtimeapi.PodSandboxConfig)
}

// podEnvironment is the subset of envResolver that a worker uses.
type podEnvironment interface {
	facts(*v1.Pod) env.Facts
	linkedServices(pod *v1.Pod, all []*v1.Service) ([]*v1.Service, error)
	runtimeHandler(context.Context, *v1.Pod) (string, error)
}

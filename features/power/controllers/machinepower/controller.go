package machinepower

import (
	"context"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/features/power"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const (
	// maxPolls is high, because a BMC that does not answer occupies a worker for several seconds. The other workers are
	// reserved for requests, which would expire in a queue behind hundreds of polls.
	maxPolls       = 32
	workers        = 2 * maxPolls
	pollRetryDelay = 5 * time.Second
)

type reconcileFunc = func(ctx context.Context, name string) (time.Duration, error)

type controller struct {
	deps     runtime.Deps
	queue    runtime.Queue
	machines *machine.Cache
	// inputs identifies the spec and the request with which each Machine was last queued. Only onMachineChange uses it.
	inputs map[string]string
}

// New builds the controller.
func New(d runtime.Deps, q runtime.Queue, hosts *power.Hosts) (runtime.Controller, error) {
	c := &controller{deps: d, queue: q, inputs: map[string]string{}}
	c.machines = machine.NewCache(hosts.Machines, c.onMachineChange)
	reconciler := &power.Reconciler{Hosts: hosts, Since: d.Elapsed.Since, Report: c.report}
	return runtime.Controller{
		Workers:   workers,
		Reconcile: limitPolls(reconciler.Reconcile, c.machines.Get),
		Sources: []runtime.Source{runtime.On(d.Informers.Core().V1().Nodes().Informer(), runtime.Handlers[*corev1.Node]{
			Add: c.enqueueNode,
			Update: func(old, node *corev1.Node) {
				if old.Status.NodeInfo.BootID != node.Status.NodeInfo.BootID ||
					kubenode.ReadyCondition(old).Status != kubenode.ReadyCondition(node).Status {
					c.enqueueNode(node)
				}
			},
		})},
		Background: []func(context.Context) error{func(ctx context.Context) error {
			if err := hosts.Machines.InstallCRD(ctx); err != nil {
				return err
			}
			return c.machines.Run(ctx)
		}},
	}, nil
}

// limitPolls postpones a BMC without an active request while maxPolls such BMCs are being read.
func limitPolls(reconcile reconcileFunc, cached func(name string) *machine.Machine) reconcileFunc {
	polls := make(chan struct{}, maxPolls)
	return func(ctx context.Context, name string) (time.Duration, error) {
		if m := cached(name); m != nil && m.Spec.HasBMC() && !m.Status.Request.Active() {
			select {
			case polls <- struct{}{}:
				defer func() { <-polls }()
			default:
				return wait.Jitter(pollRetryDelay, 1), nil
			}
		}
		return reconcile(ctx, name)
	}
}

func (c *controller) enqueueNode(node *corev1.Node) {
	if machine.OffByOperator(node) || c.machines.Get(node.Name) != nil {
		c.queue.Add(node.Name)
	}
}

// onMachineChange ignores the controller's own status updates, which would defeat the pauses between BMC requests.
func (c *controller) onMachineChange(name string) {
	m := c.machines.Get(name)
	if m == nil {
		delete(c.inputs, name)
		c.queue.Add(name)
		return
	}
	input := fmt.Sprintf("%s/%d/", m.UID, m.Generation)
	if m.Status.Request != nil {
		input += m.Status.Request.ID
	}
	if c.inputs[name] != input {
		c.inputs[name] = input
		c.queue.Add(name)
	}
}

func (c *controller) report(m *machine.Machine) {
	request := m.Status.Request
	kind, reason := corev1.EventTypeNormal, string(request.Phase)
	switch {
	case request.Phase == machine.Pending:
		return
	case request.Phase == machine.Failed:
		kind, reason = corev1.EventTypeWarning, "PowerRequestFailed"
	case request.Phase == machine.Succeeded && request.Action == machine.ActionOff:
		reason = "PoweredOff"
	case request.Phase == machine.Succeeded:
		reason = "PoweredOn"
	}
	c.deps.Log.Info("a power request has entered a new phase", "node", m.Name, "phase", request.Phase, "request", m.Status.Reason)
	// kubectl describe also finds a Node's events if their UID is its name.
	c.deps.Recorder.Event(&corev1.ObjectReference{APIVersion: "v1", Kind: "Node", Name: m.Name, UID: types.UID(m.Name)}, kind, reason, m.Status.Reason)
}

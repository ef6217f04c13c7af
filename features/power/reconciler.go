package power

import (
	"context"
	"errors"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/retry"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/features/power/bmc"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const (
	// commandInterval is the pause between the steps of a request. Some BMCs fail when commands come faster.
	commandInterval = 5 * time.Second
	pollInterval    = time.Minute
	// loginRetryInterval is long, because BMCs lock an account after a few failed logins.
	loginRetryInterval = 5 * time.Minute
	// sendTimeout limits the time from the identity check to the end of a command.
	sendTimeout = 30 * time.Second
)

// Reconciler observes hosts and carries out their requests. All progress is in the Machine, so a new leader continues
// where the last one stopped. All fields are required.
type Reconciler struct {
	Hosts *Hosts
	// Since returns the cluster's running time since a stored timestamp.
	Since func(time.Time) time.Duration
	// Report is called after a request has entered a new phase.
	Report func(*machine.Machine)
}

// Reconcile takes one step for a Machine. It returns when to call it again, or 0 if only a change requires that.
func (r *Reconciler) Reconcile(ctx context.Context, name string) (time.Duration, error) {
	m, err := r.Hosts.Machines.Get(ctx, name)
	if apierrors.IsNotFound(err) {
		return 0, r.setPoweredOffTaint(ctx, name, false)
	}
	if err != nil {
		return 0, err
	}
	node, err := r.Hosts.Node(ctx, name)
	if err != nil {
		return 0, err
	}
	c := r.Hosts.connect(ctx, m, node)
	defer c.close()
	if err := r.advance(ctx, m, node, c); err != nil {
		return 0, err
	}
	request := m.Status.Request
	if node != nil {
		if wanted := needsPoweredOffTaint(m.Status, node); wanted != machine.OffByOperator(node) {
			err = r.setPoweredOffTaint(ctx, name, wanted)
		}
	}
	switch {
	case request.Active(), errors.Is(c.readErr, errNoPassword):
		return commandInterval, err
	case errors.Is(c.readErr, errNoMethod):
		return 0, err
	case errors.Is(c.readErr, bmc.ErrLogin):
		return loginRetryInterval, err
	}
	return pollInterval, err
}

func (r *Reconciler) advance(ctx context.Context, m *machine.Machine, node *corev1.Node, c *connection) error {
	status := observedStatus(m, c)
	if status.Request == nil {
		return r.store(ctx, m, status)
	}
	request := *status.Request
	o := observation{
		power: c.power, readErr: c.readErr, identityErr: c.identityErr, hasBMC: m.Spec.HasBMC(),
		foreign: request.Scope != r.Hosts.Machines.Scope(m), rebooted: node != nil && node.Status.NodeInfo.BootID != request.BootID,
		inPhase: r.Since(request.PhaseTime.Time), wallAge: time.Since(request.Time.Time),
	}
	if !request.Active() {
		if request.Phase == machine.Succeeded && !request.Outdated && isOutdated(&request, o) {
			request.Outdated, request.PhaseTime = true, metav1.Now()
		}
		status.Request = &request
		return r.store(ctx, m, status)
	}
	sendCtx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	next := nextStep(&request, o)
	if next.command == bmc.ForceOff || next.command == bmc.Shutdown {
		if err := r.Hosts.Check(sendCtx, m, node, &request); err != nil {
			next = failure("%v", err)
		} else if err := r.Hosts.lock(sendCtx, shutdown{node, &request}); err != nil {
			next = step{phase: machine.Pending, message: err.Error()}
		}
	}
	// The write fails if the Machine has changed, so no power-off is sent for a request that was replaced.
	status.Request = applyStep(request, next)
	if err := r.store(ctx, m, status); err != nil || next.command == "" {
		return err
	}
	if err := c.session.Send(sendCtx, next.command); err != nil {
		status.Request = applyStep(request, stepAfterSendError(next, err))
		return r.store(ctx, m, status)
	}
	return nil
}

func applyStep(request machine.Request, next step) *machine.Request {
	if request.Phase != next.phase {
		request.Phase, request.PhaseTime = next.phase, metav1.Now()
	}
	request.Message = next.message
	return &request
}

func observedStatus(m *machine.Machine, c *connection) machine.Status {
	status := machine.Status{ObservedGeneration: m.Generation, Method: m.Spec.Method(), Power: c.power, Request: m.Status.Request}
	if err := c.problem(); err != nil && status.Method != "" {
		status.Problem, status.ProblemSince = err.Error(), m.Status.ProblemSince
		if status.ProblemSince == nil {
			status.ProblemSince = new(metav1.Now())
		}
	}
	return status
}

// store writes the status if it has changed.
func (r *Reconciler) store(ctx context.Context, m *machine.Machine, status machine.Status) error {
	status.Reason = describe(status.Request)
	if equality.Semantic.DeepEqual(m.Status, status) {
		return nil
	}
	previous := m.Status.Request
	m.Status = status
	if err := r.Hosts.Machines.UpdateStatus(ctx, m); err != nil {
		return err
	}
	if previous != nil && previous.Phase != status.Request.Phase {
		r.Report(m)
	}
	return nil
}

// needsPoweredOffTaint keeps an existing taint until the host is seen to be on, even if a later request has failed.
func needsPoweredOffTaint(status machine.Status, node *corev1.Node) bool {
	if status.Request.KeepsOff() && status.Request.Requester == machine.ByOperator {
		return true
	}
	return machine.OffByOperator(node) && status.Power != machine.PowerOn && !kubenode.IsReady(node)
}

func (r *Reconciler) setPoweredOffTaint(ctx context.Context, name string, wanted bool) error {
	return retry.RetryOnConflict(retry.DefaultBackoff, func() error {
		node, err := r.Hosts.Node(ctx, name)
		if err != nil || node == nil || machine.OffByOperator(node) == wanted {
			return err
		}
		node.Spec.Taints = slices.DeleteFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.Key == machine.PoweredOffTaint })
		if wanted {
			node.Spec.Taints = append(node.Spec.Taints, corev1.Taint{Key: machine.PoweredOffTaint, Effect: corev1.TaintEffectNoSchedule})
		}
		_, err = r.Hosts.Kube.CoreV1().Nodes().Update(ctx, node, metav1.UpdateOptions{})
		return err
	})
}

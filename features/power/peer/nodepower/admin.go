package nodepower

import (
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/features/power"
	"github.com/tripod-cluster/tripod/features/power/powerapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const maxReasonBytes = 256

var actions = map[string]machine.Action{"on": machine.ActionOn, "off": machine.ActionOff, "cycle": machine.ActionCycle}

// Routes returns the routes of `controld node power`.
func (m *Manager) Routes() []hostapi.Handler {
	return []hostapi.Handler{
		hostapi.Handle(powerapi.PowerRoute, func(ctx context.Context, q powerapi.PowerQuery) (powerapi.PowerStatus, error) {
			status, err := m.status(ctx, q.Node, q.Probe)
			if err != nil {
				return powerapi.PowerStatus{}, err
			}
			return *status, nil
		}),
		hostapi.Handle(powerapi.RequestPowerRoute, func(ctx context.Context, q powerapi.PowerRequest) (powerapi.PowerProgress, error) {
			stored, err := m.submit(ctx, q)
			if err != nil {
				return powerapi.PowerProgress{}, err
			}
			return *progress(stored), nil
		}),
	}
}

func (m *Manager) find(ctx context.Context, name string) (*power.Hosts, *machine.Machine, error) {
	hosts, err := m.Hosts()
	if err != nil {
		return nil, nil, err
	}
	found, err := hosts.Machines.Get(ctx, name)
	if apierrors.IsNotFound(err) {
		err = fmt.Errorf("%w %q: list them with `kubectl get machines.tripod.dev`, or create one as `controld node power --help` shows", errNoMachine, name)
	}
	return hosts, found, err
}

func (m *Manager) status(ctx context.Context, name string, probe bool) (*powerapi.PowerStatus, error) {
	hosts, found, err := m.find(ctx, name)
	if err != nil {
		return nil, err
	}
	s := found.Status
	var noProof string
	if probe {
		node, err := hosts.Node(ctx, name)
		if err != nil {
			return nil, err
		}
		s.Problem = ""
		// A BMC without a chassis cannot prove that the host is off, but it can switch the host.
		if s.Power, err = hosts.Probe(ctx, found, node); err != nil && !errors.Is(err, power.ErrNoChassis) {
			s.Problem = err.Error()
		} else if found.Spec.Redfish != nil {
			if err := hosts.CanConfirmOff(ctx, found, node); err != nil {
				noProof = err.Error()
			}
		}
	}
	return &powerapi.PowerStatus{
		Node: name, Method: found.Spec.Method(), Power: string(s.Power), Reason: s.Reason, Problem: s.Problem, NoProofOfOff: noProof,
		Request: progress(s.Request),
	}, nil
}

// submit refuses early what the leader would refuse, so that such a request does not replace the previous one.
func (m *Manager) submit(ctx context.Context, in powerapi.PowerRequest) (*machine.Request, error) {
	request := machine.Request{Action: actions[in.Action], Requester: machine.ByOperator, Reason: in.Reason, Hard: in.Hard, IgnorePods: in.Force}
	if request.Action == "" {
		return nil, fmt.Errorf("the action %q is not known (known: on, off, cycle)", in.Action)
	}
	if len(in.Reason) > maxReasonBytes {
		return nil, fmt.Errorf("the reason is too long: use at most %d bytes", maxReasonBytes)
	}
	hosts, found, err := m.find(ctx, in.Node)
	if err != nil {
		return nil, err
	}
	node, err := hosts.Node(ctx, in.Node)
	if err != nil {
		return nil, err
	}
	if err := hosts.Check(ctx, found, node, &request); err != nil {
		return nil, err
	}
	if node == nil { // A host can be switched on before it has joined.
		node = &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: in.Node}}
	}
	return m.admit(ctx, hosts, node, request)
}

func progress(r *machine.Request) *powerapi.PowerProgress {
	if r == nil {
		return nil
	}
	return &powerapi.PowerProgress{ID: r.ID, Action: string(r.Action), Requester: string(r.Requester), Time: r.Time.UTC(), Phase: string(r.Phase), Message: r.Message}
}

package machine

import (
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/uuid"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/util/retry"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// ErrOperatorRequest means that an automatic request would replace one of the operator. The caller should leave the
// host alone.
var ErrOperatorRequest = errors.New("the operator's power request takes precedence")

// Client reads and writes Machines.
type Client struct {
	Dynamic dynamic.Interface
	// ClusterID is the Raft cluster ID, which every restore changes. Only Submit and Scope need it.
	ClusterID uint64
}

// Get reads a Machine from the API server.
func (c Client) Get(ctx context.Context, name string) (*Machine, error) {
	object, err := c.Dynamic.Resource(Resource).Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return nil, err
	}
	return FromUnstructured(object)
}

// List returns the Machines that the API server has locally, without a quorum read. It returns none if the CRD is not
// installed.
func (c Client) List(ctx context.Context) ([]*Machine, error) {
	list, err := c.Dynamic.Resource(Resource).List(ctx, metav1.ListOptions{ResourceVersion: "0"})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list Machines: %w", err)
	}
	machines := make([]*Machine, len(list.Items))
	for i := range list.Items {
		if machines[i], err = FromUnstructured(&list.Items[i]); err != nil {
			return nil, err
		}
	}
	return machines, nil
}

// UpdateStatus stores the status of m and updates its resource version. It returns a Conflict error if the Machine has
// changed since it was read.
func (c Client) UpdateStatus(ctx context.Context, m *Machine) error {
	object, err := m.ToUnstructured()
	if err == nil {
		object, err = c.Dynamic.Resource(Resource).UpdateStatus(ctx, object, metav1.UpdateOptions{})
	}
	if err != nil {
		return fmt.Errorf("update the status of Machine %s: %w", m.Name, err)
	}
	m.ResourceVersion = object.GetResourceVersion()
	return nil
}

// Scope returns the scope that a valid request for m has.
func (c Client) Scope(m *Machine) string { return fmt.Sprintf("%016x/%s", c.ClusterID, m.UID) }

// Submit stores a request for the host of node in place of the previous one, and returns it as stored. It does not wait.
//
// A power-on that replaces a shutdown in progress waits for the host to go off first, because a BMC still reports On.
func (c Client) Submit(ctx context.Context, node *corev1.Node, request Request) (*Request, error) {
	request.ID, request.Time = string(uuid.NewUUID()), metav1.Now()
	request.Message, request.Outdated = "", false
	err := retry.RetryOnConflict(retry.DefaultBackoff, func() error {
		m, err := c.Get(ctx, node.Name)
		if err != nil {
			return err
		}
		previous := m.Status.Request
		if request.Requester != ByOperator && (previous.Active() || previous.KeepsOff()) && previous.Requester == ByOperator {
			return fmt.Errorf("%w: %s", ErrOperatorRequest, previous)
		}
		// The inferred power stays Off during the boot, so a power-off would succeed without any effect.
		if request.Action == ActionOff && m.Spec.WakeOnLAN != nil && previous.Active() && previous.Phase == PoweringOn {
			return errors.New("the host is being woken, and only noded can shut it down: repeat the request when the node is Ready")
		}
		request.Scope, request.BootID = c.Scope(m), node.Status.NodeInfo.BootID
		request.Phase, request.PhaseTime = Pending, request.Time
		if request.Action == ActionOn && previous.Active() && previous.Phase == PoweringOff && previous.Scope == request.Scope {
			request.Phase, request.PhaseTime, request.BootID = PoweringOff, previous.PhaseTime, previous.BootID
		}
		if hostapi.IsDryRun(ctx) {
			return nil
		}
		m.Status.Request = &request
		return c.UpdateStatus(ctx, m)
	})
	if err != nil {
		return nil, err
	}
	return &request, nil
}

// FromUnstructured converts an object of the dynamic client.
func FromUnstructured(object *unstructured.Unstructured) (*Machine, error) {
	m := &Machine{}
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(object.Object, m); err != nil {
		return nil, fmt.Errorf("decode Machine %s: %w", object.GetName(), err)
	}
	return m, nil
}

// ToUnstructured converts m for the dynamic client, and sets the kind and API version of the result.
func (m *Machine) ToUnstructured() (*unstructured.Unstructured, error) {
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(m)
	if err != nil {
		return nil, fmt.Errorf("encode Machine %s: %w", m.Name, err)
	}
	object := &unstructured.Unstructured{Object: fields}
	object.SetGroupVersionKind(Resource.GroupVersion().WithKind("Machine"))
	return object, nil
}

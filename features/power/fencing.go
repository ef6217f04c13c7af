package power

import (
	"context"
	"errors"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/features/power/bmc"
)

// ErrNoBMC means that a node has no Machine with Redfish or IPMI, so its power state cannot be proven.
var ErrNoBMC = errors.New("the node has no Machine with a BMC")

// ErrNoChassis is returned by Probe together with an Off that is no proof.
var ErrNoChassis = bmc.ErrNoChassis

// ConfirmOff asks the BMC now. It returns true only if the BMC belongs to the node and reports Off.
func (h *Hosts) ConfirmOff(ctx context.Context, name string) (bool, error) {
	m, err := h.Machines.Get(ctx, name)
	if apierrors.IsNotFound(err) || err == nil && !m.Spec.HasBMC() {
		return false, ErrNoBMC
	}
	if err != nil {
		return false, err
	}
	// Fencing asks every few seconds, which would lock the account. The Reconciler retries a rejected login.
	if strings.HasPrefix(m.Status.Problem, bmc.ErrLogin.Error()) {
		return false, errors.New(m.Status.Problem)
	}
	node, err := h.Kube.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return false, err
	}
	state, err := h.Probe(ctx, m, node)
	return err == nil && state == machine.PowerOff, err
}

// CanConfirmOff returns nil if ConfirmOff can succeed once the host is off, and otherwise the reason. It works while the
// host is on. node is nil if the host has not joined.
func (h *Hosts) CanConfirmOff(ctx context.Context, m *machine.Machine, node *corev1.Node) error {
	if !m.Spec.HasBMC() {
		return ErrNoBMC
	}
	c := h.connect(ctx, m, node)
	defer c.close()
	if err := c.problem(); err != nil {
		return err
	}
	return bmc.CanVerifyOff(ctx, c.session)
}

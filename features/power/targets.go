package power

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/features/power/bmc"
)

// Target is all that is needed to switch a host without the store, for a power-off of the whole site.
type Target struct {
	Machine *machine.Machine `json:"machine"`
	// Node is nil for a peer that runs no noded.
	Node     *corev1.Node `json:"node,omitempty"`
	Password string       `json:"password,omitempty"`
}

// Targets returns the hosts that have power control, by name. It needs no quorum.
func (h *Hosts) Targets(ctx context.Context) (map[string]Target, error) {
	machines, err := h.Machines.List(ctx)
	if err != nil || len(machines) == 0 {
		return nil, err
	}
	secret, err := h.Kube.CoreV1().Secrets(metav1.NamespaceSystem).Get(ctx, machine.PasswordSecret, metav1.GetOptions{ResourceVersion: "0"})
	if apierrors.IsNotFound(err) {
		secret = &corev1.Secret{}
	} else if err != nil {
		return nil, fmt.Errorf("read the BMC passwords: %w", err)
	}
	nodes := map[string]*corev1.Node{}
	for _, node := range h.Nodes() {
		nodes[node.Name] = node
	}
	targets := map[string]Target{}
	for _, m := range machines {
		target := Target{Machine: m, Node: nodes[m.Name]}
		if m.Spec.Redfish != nil {
			target.Password = passwordIn(secret, m.Spec.Redfish.PasswordKey)
		} else if m.Spec.IPMI != nil {
			target.Password = passwordIn(secret, m.Spec.IPMI.PasswordKey)
		}
		if target.Password != "" || m.Spec.WakeOnLAN != nil {
			targets[m.Name] = target
		}
	}
	return targets, nil
}

// PowerOn switches the host on if it is off. nodes are the known Nodes, which reveal a BMC that belongs to another
// host. retry is false after an error that lasts until the operator acts, such as a rejected login.
func (t Target) PowerOn(ctx context.Context, nodes []*corev1.Node) (retry bool, err error) {
	hosts := &Hosts{Nodes: func() []*corev1.Node { return nodes }, knownPassword: t.Password}
	c := hosts.connect(ctx, t.Machine, t.Node)
	defer c.close()
	// Without a BMC, the power is inferred from the Node, whose status may be from before the power-off.
	if err = c.readErr; err == nil && (c.power == machine.PowerOff || !t.Machine.Spec.HasBMC()) {
		err = c.session.Send(ctx, bmc.On)
	}
	return !isPermanent(err), err
}

// ShutDown asks a host for a graceful shutdown, unless it is off. It checks the host's identity, but neither its
// workloads nor the quorum.
func (h *Hosts) ShutDown(ctx context.Context, t Target) error {
	if t.Node == nil {
		return fmt.Errorf("there is no Node %s to check the host's identity against", t.Machine.Name)
	}
	withPassword := *h
	withPassword.knownPassword = t.Password
	c := withPassword.connect(ctx, t.Machine, t.Node)
	defer c.close()
	if err := c.problem(); err != nil || c.power == machine.PowerOff {
		return err
	}
	return c.session.Send(ctx, bmc.Shutdown)
}

// NodeOf returns the node on a peer's host, or nil.
func NodeOf(p Peer, nodes []*corev1.Node) *corev1.Node {
	for _, node := range nodes {
		if p.runsOn(node) {
			return node
		}
	}
	return nil
}

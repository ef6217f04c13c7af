package power

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/features/power/bmc"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

var (
	errNoPassword = errors.New("the BMC's password is missing")
	errNoMethod   = errors.New("the Machine has no power control: add redfish, ipmi or wakeOnLAN to its spec")
)

// Hosts reaches the hosts of Machines. It has no state, and all exported fields except LockPeer and Ceph are required.
type Hosts struct {
	Machines machine.Client
	Kube     kubernetes.Interface
	// Nodes returns all Nodes from a cache that has synced.
	Nodes func() []*corev1.Node
	// NodeTarget reaches a node's kubelet API.
	NodeTarget func(*corev1.Node) hostapi.Target
	// Peers returns all peers, including those that do not vote.
	Peers func() []Peer
	// Voters asks the voting peers, and returns by name whether each one can vote now.
	Voters func(context.Context) map[string]bool
	// LockPeer, if it is set, takes the disruption lock before a peer is switched off, or says why that must wait.
	LockPeer func(ctx context.Context, peer, step string) error
	// Ceph, if it is set, is asked before a host is switched off.
	Ceph Ceph

	knownPassword string // replaces the Secret for one Target
}

// connection is an open session and what it has just read.
type connection struct {
	session bmc.Session // nil if it could not be opened
	power   machine.PowerState
	// readErr says why the power is unknown, and identityErr why the BMC may belong to another host.
	readErr, identityErr error
}

func (c *connection) close() {
	if c.session != nil {
		c.session.Close()
	}
}

func (c *connection) problem() error { return errors.Join(c.readErr, c.identityErr) }

// Node reads a Node from the API server. It returns nil if there is none.
func (h *Hosts) Node(ctx context.Context, name string) (*corev1.Node, error) {
	node, err := h.Kube.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	return node, err
}

// Probe reads the power of a host now, and returns what prevents switching it. node is nil if the host has not joined.
// It returns Off without an error only if the chassis agrees, because callers take that as proof.
func (h *Hosts) Probe(ctx context.Context, m *machine.Machine, node *corev1.Node) (machine.PowerState, error) {
	c := h.connect(ctx, m, node)
	defer c.close()
	if c.power == machine.PowerOff && c.problem() == nil {
		if err := bmc.VerifyOff(ctx, c.session); errors.Is(err, bmc.ErrNoChassis) {
			return c.power, err
		} else if err != nil {
			return machine.PowerUnknown, err
		}
	}
	return c.power, c.problem()
}

func (h *Hosts) connect(ctx context.Context, m *machine.Machine, node *corev1.Node) *connection {
	c := &connection{power: machine.PowerUnknown}
	if c.session, c.readErr = h.open(ctx, m, node); c.readErr != nil {
		return c
	}
	var reading bmc.Reading
	if reading, c.readErr = c.session.Read(ctx); c.readErr != nil {
		return c
	}
	c.power = reading.Power
	if !m.Spec.HasBMC() {
		return c
	}
	notJoined := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: m.Name}}
	switch err := verifyIdentity(reading.UUID, cmp.Or(node, notJoined), h.Nodes()); {
	case errors.Is(err, errWrongHost):
		c.power, c.readErr = machine.PowerUnknown, err
	case node != nil: // A power-on stays possible, because a new mainboard has a UUID that no Node has reported yet.
		c.identityErr = err
	}
	return c
}

func (h *Hosts) open(ctx context.Context, m *machine.Machine, node *corev1.Node) (bmc.Session, error) {
	switch spec := m.Spec; {
	case spec.Redfish != nil:
		password, err := h.password(ctx, spec.Redfish.PasswordKey)
		if err != nil {
			return nil, err
		}
		return bmc.OpenRedfish(ctx, *spec.Redfish, password)
	case spec.IPMI != nil:
		password, err := h.password(ctx, spec.IPMI.PasswordKey)
		if err != nil {
			return nil, err
		}
		return bmc.OpenIPMI(ctx, *spec.IPMI, password)
	case spec.WakeOnLAN != nil:
		return openWakeOnLAN(h.NodeTarget, m, node)
	}
	return nil, errNoMethod
}

// passwordIn ignores the byte order mark and the line ending that an editor adds to a file.
func passwordIn(secret *corev1.Secret, key string) string {
	return strings.TrimRight(strings.TrimPrefix(string(secret.Data[key]), "\ufeff"), "\r\n")
}

func (h *Hosts) password(ctx context.Context, key string) (string, error) {
	if h.knownPassword != "" {
		return h.knownPassword, nil
	}
	secret, err := h.Kube.CoreV1().Secrets(metav1.NamespaceSystem).Get(ctx, machine.PasswordSecret, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return "", fmt.Errorf("%w: run `kubectl -n kube-system create secret generic %s --from-file=%s=FILE`", errNoPassword, machine.PasswordSecret, key)
	}
	if err != nil {
		return "", fmt.Errorf("read the BMC's password: %w", err)
	}
	password := passwordIn(secret, key)
	if password == "" {
		return "", fmt.Errorf("%w: add the key %q to the Secret kube-system/%s", errNoPassword, key, machine.PasswordSecret)
	}
	return password, nil
}

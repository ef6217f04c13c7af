package driver

import (
	"context"
	"fmt"
	"net"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// SwitchAddress returns the address at which the hosts reach a port of the switch.
func (d *Driver) SwitchAddress(port int) string { return fmt.Sprintf("%s.1:%d", d.Net, port) }

// ListenOnSwitch opens a TCP port in the network namespace of the switch.
func (d *Driver) ListenOnSwitch(port int) (listener net.Listener, err error) {
	err = d.Inside(d.Switch(), func() (err error) {
		listener, err = net.Listen("tcp4", d.SwitchAddress(port))
		return err
	})
	return listener, err
}

// AwaitNodeAddress waits until a peer serves the API at its current address, and its Node has that address.
func (d *Driver) AwaitNodeAddress(ctx context.Context, peer int) error {
	want := corev1.NodeAddress{Type: corev1.NodeInternalIP, Address: d.Addr(peer)}
	return Retry(ctx, func(ctx context.Context) error {
		node, err := d.PeerAPI[peer-1].CoreV1().Nodes().Get(ctx, d.Host(peer), metav1.GetOptions{})
		if err == nil && !slices.Contains(node.Status.Addresses, want) {
			err = fmt.Errorf("node %s has the addresses %v, want %s", node.Name, node.Status.Addresses, want.Address)
		}
		return err
	})
}

// HostNumber returns the number of a node's host, or 0 if the name is unknown.
func (d *Driver) HostNumber(node string) int {
	return 1 + slices.IndexFunc(d.AllHosts(), func(host int) bool { return d.Host(host) == node })
}

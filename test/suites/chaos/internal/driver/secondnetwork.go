package driver

import (
	"context"
	"fmt"
)

// SecondNet is the first three octets of a second segment. It exists only in the fleet's network namespaces.
const SecondNet = "198.51.100"

// The bridges of the two segments, in the namespace of the switch.
const (
	FirstBridge  = "br0"
	SecondBridge = "br1"
)

func secondNetworkPortName(host int) string { return fmt.Sprintf("second%d", host) }

// AddSecondNetwork connects all hosts to the second segment.
func (d *Driver) AddSecondNetwork(ctx context.Context) error {
	script := fmt.Sprintf(`ip link show %[1]s >/dev/null 2>&1 || ip link add %[1]s type bridge forward_delay 0
ip address replace %[2]s.1/24 dev %[1]s
ip link set %[1]s up`, SecondBridge, SecondNet)
	if _, err := d.Run(ctx, "sh", "-euc", script); err != nil {
		return err
	}
	for _, host := range d.AllHosts() {
		if err := d.connectSecondLink(ctx, host); err != nil {
			return err
		}
	}
	return nil
}

func (d *Driver) connectSecondLink(ctx context.Context, host int) error {
	script := fmt.Sprintf(`ip link delete %[1]s 2>/dev/null || true
ip link add %[1]s type veth peer name eth1 address 02:00:00:00:01:%02[5]x netns %[2]s
ip link set %[1]s master %[3]s up
ip -n %[2]s address add %[4]s.%[6]d/24 dev eth1
ip -n %[2]s link set eth1 up`, secondNetworkPortName(host), d.Host(host), SecondBridge, SecondNet, host, 10+host)
	_, err := d.Run(ctx, "sh", "-euc", script)
	return err
}

// SetSecondLink sets the switch port of a host's second link "up" or "down".
func (d *Driver) SetSecondLink(ctx context.Context, host int, state string) error {
	_, err := d.Run(ctx, "ip", "link", "set", secondNetworkPortName(host), state)
	return err
}

package power

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/features/power/bmc"
	"github.com/tripod-cluster/tripod/features/power/hostshutdown"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const (
	wakeOnLANPort          = 9
	shutdownRequestTimeout = 30 * time.Second
)

// wakeOnLANSession stands in for a BMC. It infers the power from the Node, and asks noded to shut the host down.
type wakeOnLANSession struct {
	target    func(*corev1.Node) hostapi.Target
	status    machine.Status
	node      *corev1.Node // nil if the host has not joined
	mac       net.HardwareAddr
	broadcast net.IP
}

// openWakeOnLAN fails if there is no broadcast address, so that no host is switched off that could not be woken.
func openWakeOnLAN(target func(*corev1.Node) hostapi.Target, m *machine.Machine, node *corev1.Node) (bmc.Session, error) {
	mac, err := net.ParseMAC(m.Spec.WakeOnLAN.MAC)
	if err != nil {
		return nil, fmt.Errorf("%w: spec.wakeOnLAN.mac: %w", bmc.ErrRejected, err)
	}
	broadcast := net.ParseIP(m.Spec.WakeOnLAN.Broadcast)
	if broadcast == nil && node != nil {
		own, err := net.InterfaceAddrs()
		if err != nil {
			return nil, fmt.Errorf("list this host's addresses: %w", err)
		}
		broadcast = sharedBroadcastAddress(own, node.Status.Addresses)
	}
	if broadcast == nil {
		return nil, fmt.Errorf("%w: this peer shares no IPv4 network with a Node %s; set the Machine's spec.wakeOnLAN.broadcast", bmc.ErrRejected, m.Name)
	}
	return &wakeOnLANSession{target: target, status: m.Status, node: node, mac: mac, broadcast: broadcast}, nil
}

// sharedBroadcastAddress returns the broadcast address of an own network that contains one of the addresses, or nil.
func sharedBroadcastAddress(own []net.Addr, addresses []corev1.NodeAddress) net.IP {
	for _, address := range addresses {
		ip := net.ParseIP(address.Address).To4()
		for _, a := range own {
			network, ok := a.(*net.IPNet)
			if !ok || ip == nil || !network.Contains(ip) {
				continue
			}
			if ones, bits := network.Mask.Size(); bits-ones >= 2 {
				for i, mask := range network.Mask[len(network.Mask)-net.IPv4len:] {
					ip[i] |= ^mask
				}
				return ip
			}
		}
	}
	return nil
}

// Read reports Off only for a node that fell silent after it was asked to shut down.
func (s *wakeOnLANSession) Read(context.Context) (bmc.Reading, error) {
	ready := kubenode.ReadyCondition(s.node).Status
	switch request := s.status.Request; {
	case ready == corev1.ConditionTrue, ready == corev1.ConditionFalse:
		return bmc.Reading{Power: machine.PowerOn}, nil
	case s.status.Power == machine.PowerOff, request.KeepsOff(), request != nil && request.Phase == machine.PoweringOff:
		return bmc.Reading{Power: machine.PowerOff}, nil
	}
	return bmc.Reading{Power: machine.PowerUnknown}, nil
}

func (s *wakeOnLANSession) Send(ctx context.Context, command bmc.Command) error {
	if command != bmc.On {
		return s.shutDown(ctx)
	}
	conn, err := net.DialUDP("udp4", nil, &net.UDPAddr{IP: s.broadcast, Port: wakeOnLANPort})
	if err == nil {
		_, err = conn.Write(append(bytes.Repeat([]byte{0xff}, 6), bytes.Repeat(s.mac, 16)...))
		_ = conn.Close()
	}
	if err != nil {
		return fmt.Errorf("send the Wake-on-LAN packet: %w", err)
	}
	return nil
}

func (s *wakeOnLANSession) shutDown(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, shutdownRequestTimeout)
	defer cancel()
	err := hostapi.Do(ctx, s.target(s.node), hostshutdown.Route, hostshutdown.Request{BootID: s.node.Status.NodeInfo.BootID, MAC: s.mac.String()})
	status, responded := errors.AsType[*hostapi.StatusError](err)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, hostapi.ErrUnsupported):
		return fmt.Errorf("%w: %s does not run noded, which a shutdown without a BMC needs", bmc.ErrRejected, s.node.Name)
	case responded && status.Code/100 == 4:
		return fmt.Errorf("%w by noded on %s: %.300q", bmc.ErrRejected, s.node.Name, status.Message)
	}
	return fmt.Errorf("ask noded on %s to shut its host down: %w", s.node.Name, err)
}

func (*wakeOnLANSession) Close() {}

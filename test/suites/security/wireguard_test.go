//go:build cluster

package security

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// TestWireGuard_BetweenVirtualMachines uses two emulated nodes, because the fleet's kernel may lack WireGuard.
func TestWireGuard_BetweenVirtualMachines(t *testing.T) {
	bootHosts(t, 1)
	peer, clientNode, serverNode := bed.Host(1), bed.Fleet.Prefix+"vm", bed.Fleet.Prefix+"vm2"
	peer.Run(t, "controld init")
	bed.Local(t, "GUEST_NUMBER=1 exec test/harness/guest/host up")
	bed.Local(t, "GUEST_NUMBER=2 exec test/harness/guest/host up")
	peer.Run(t, fmt.Sprintf(`kubectl run client --image tripod.local/client:1 --overrides '{"spec":{"nodeName":%q}}' --command -- sleep infinity
kubectl run web --image tripod.local/web:1 --overrides '{"spec":{"nodeName":%q}}'
kubectl expose pod web --port 80 --target-port 8080
kubectl wait --for condition=Ready --timeout 5m pod/web pod/client`, clientNode, serverNode))

	// The request and the response are both larger than the MTU.
	expectEncrypted := func(when string, want bool) {
		t.Helper()
		marker, captured := rand.Text(), captureSwitchTraffic(t)
		peer.Await(t, "kubectl exec client -- curl -fs -m 20 -o /dev/null -w '%{size_download}' -H X-Marker:"+strings.Repeat(marker, 200)+" http://web/size?n=100000", "100000")
		if got := !bytes.Contains(captured(), []byte(marker)); got != want {
			t.Fatalf("%s: got encrypted=%v, want %v", when, got, want)
		}
	}
	expectEncrypted("by default", false)

	peer.Run(t, "controld harden --pod-encryption wireguard")
	expectEncrypted("after harden", true)

	publicKey := "kubectl get node " + serverNode + ` -o 'jsonpath={.metadata.annotations.tripod\.dev/wireguard-public-key}'`
	oldKey := peer.Run(t, publicKey, "=")
	peer.Run(t, "kubectl annotate node "+serverNode+" tripod.dev/wireguard-public-key-")
	peer.Await(t, publicKey+" | grep -vF "+oldKey, "=")
	expectEncrypted("after a key rotation", true)

	// The snapshot has the public key that the node loses when it reboots.
	peer.Run(t, "controld snapshot save /root/encrypted.db")
	bed.Local(t, "GUEST_NUMBER=2 exec test/harness/guest/host reboot")
	expectEncrypted("after a reboot", true)
	currentKey := peer.Run(t, publicKey, "=")
	peer.Run(t, "controld snapshot restore --yes /root/encrypted.db")
	peer.Await(t, publicKey, currentKey)
	expectEncrypted("after a restore", true)

	peer.Run(t, "controld harden --pod-encryption none")
	peer.Await(t, "kubectl get nodes -o yaml >/root/nodes.yaml; ! grep wireguard-public-key /root/nodes.yaml")
	expectEncrypted("after turning encryption off", false)
}

// captureSwitchTraffic records the frames on all ports of the fleet's switch. stop returns them, concatenated.
func captureSwitchTraffic(t *testing.T) (stop func() []byte) {
	var fd int
	allProtocols := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ALL))
	testbed.Must(t, bed.Fleet.Inside(bed.Fleet.Switch(), func() (err error) {
		fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, int(allProtocols))
		return err
	}))
	t.Cleanup(func() { testbed.Must(t, unix.Close(fd)) })
	testbed.Must(t, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 64<<20))
	return func() (frames []byte) {
		stats, err := unix.GetsockoptTpacketStats(fd, unix.SOL_PACKET, unix.PACKET_STATISTICS)
		if err != nil || stats.Drops > 0 {
			t.Fatalf("the capture is incomplete: %+v, %v", stats, err)
		}
		for frame := make([]byte, 1<<17); ; {
			n, err := unix.Read(fd, frame)
			if errors.Is(err, unix.EAGAIN) {
				return frames
			}
			testbed.Must(t, err)
			frames = append(frames, frame[:n]...)
		}
	}
}

//go:build cluster

package security

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/test/fleet"
)

// TestWireGuard_BetweenVirtualMachines uses two emulated nodes, because the fleet's kernel may lack WireGuard.
func TestWireGuard_BetweenVirtualMachines(t *testing.T) {
	bootHosts(t, 1)
	peer, clientNode, serverNode := host(1), hosts.Prefix+"vm", hosts.Prefix+"vm2"
	peer.run(t, "controld init")
	virtualMachine(t, 1, "up")
	virtualMachine(t, 2, "up")
	peer.run(t, fmt.Sprintf(`kubectl run client --image tripod.local/client:1 --overrides '{"spec":{"nodeName":%q}}' --command -- sleep infinity
kubectl run web --image tripod.local/web:1 --overrides '{"spec":{"nodeName":%q}}'
kubectl expose pod web --port 80 --target-port 8080
kubectl wait --for condition=Ready --timeout 5m pod/web pod/client`, clientNode, serverNode))

	// The request and the response are both larger than the MTU.
	expectEncrypted := func(when string, want bool) {
		t.Helper()
		marker, captured := rand.Text(), captureSwitchTraffic(t)
		peer.await(t, "kubectl exec client -- curl -fs -m 20 -o /dev/null -w '%{size_download}' -H X-Marker:"+strings.Repeat(marker, 200)+" http://web/size?n=100000", "100000")
		if got := !bytes.Contains(captured(), []byte(marker)); got != want {
			t.Fatalf("%s: got encrypted=%v, want %v", when, got, want)
		}
	}
	expectEncrypted("by default", false)

	peer.run(t, "controld harden --pod-encryption wireguard")
	expectEncrypted("after harden", true)

	publicKey := "kubectl get node " + serverNode + ` -o 'jsonpath={.metadata.annotations.tripod\.dev/wireguard-public-key}'`
	oldKey := peer.run(t, publicKey, "=")
	peer.run(t, "kubectl annotate node "+serverNode+" tripod.dev/wireguard-public-key-")
	peer.await(t, publicKey+" | grep -vF "+oldKey, "=")
	expectEncrypted("after a key rotation", true)

	// The snapshot has the public key that the node loses when it reboots.
	peer.run(t, "controld snapshot save /root/encrypted.db")
	virtualMachine(t, 2, "reboot")
	expectEncrypted("after a reboot", true)
	currentKey := peer.run(t, publicKey, "=")
	peer.run(t, "controld snapshot restore --yes /root/encrypted.db")
	peer.await(t, publicKey, currentKey)
	expectEncrypted("after a restore", true)

	peer.run(t, "controld harden --pod-encryption none")
	peer.await(t, "kubectl get nodes -o yaml >/root/nodes.yaml; ! grep wireguard-public-key /root/nodes.yaml")
	expectEncrypted("after turning encryption off", false)
}

// virtualMachine runs a command of test/guest/host.
func virtualMachine(t *testing.T, number int, command string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), filepath.Join(fleet.Top(), "test", "guest", "host"), command)
	cmd.Env = append(os.Environ(), fmt.Sprint("GUEST_NUMBER=", number))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s of virtual machine %d: %v\n%s", command, number, err, out)
	}
}

// captureSwitchTraffic records the frames on all ports of the fleet's switch. stop returns them, concatenated.
func captureSwitchTraffic(t *testing.T) (stop func() []byte) {
	var fd int
	allProtocols := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ALL))
	must(t, hosts.Inside(hosts.Switch(), func() (err error) {
		fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, int(allProtocols))
		return err
	}))
	t.Cleanup(func() { must(t, unix.Close(fd)) })
	must(t, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 64<<20))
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
			must(t, err)
			frames = append(frames, frame[:n]...)
		}
	}
}

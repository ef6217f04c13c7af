package power

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	ipmibmc "github.com/bougou/go-ipmi/pkg/bmc"
	"github.com/bougou/go-ipmi/pkg/hal/mock"
	"github.com/bougou/go-ipmi/pkg/server"
	"github.com/bougou/go-ipmi/pkg/transport/udp"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/features/power/bmc"
	"github.com/tripod-cluster/tripod/test/harness/bmcsim"
)

func listenUDP(t *testing.T, address string) *net.UDPConn {
	conn, err := net.ListenPacket("udp4", address)
	check(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn.(*net.UDPConn)
}

// startFaultyIPMI returns the spec of an ipmi_sim whose responses pass through edit.
func startFaultyIPMI(t *testing.T, edit func(response []byte)) machine.IPMI {
	spec := *bmcsim.StartIPMI(t, loopback, (&host{}).simulated()).Spec().IPMI
	sim, err := net.ResolveUDPAddr("udp", spec.Address)
	check(t, err)
	relay := listenUDP(t, loopback)
	go func() {
		var client *net.UDPAddr
		for buffer := make([]byte, 1500); ; {
			n, from, err := relay.ReadFromUDP(buffer)
			if err != nil {
				return
			}
			to := sim
			if from.Port == sim.Port {
				edit(buffer[:n])
				to = client
			} else {
				client = from
			}
			_, _ = relay.WriteToUDP(buffer[:n], to)
		}
	}()
	spec.Address, spec.CipherSuite = relay.LocalAddr().String(), 3
	return spec
}

func TestIPMI_RefusedSessions(t *testing.T) {
	spec := *bmcsim.StartIPMI(t, loopback, (&host{}).simulated()).Spec().IPMI
	if _, err := bmc.OpenIPMI(t.Context(), spec, "wrong"); !errors.Is(err, bmc.ErrLogin) {
		t.Errorf("wrong password: got %v, want ErrLogin", err)
	}
	unknown := spec
	unknown.Username = "nobody"
	if _, err := bmc.OpenIPMI(t.Context(), unknown, bmcsim.Password); !errors.Is(err, bmc.ErrLogin) {
		t.Errorf("unknown user: got %v, want ErrLogin", err)
	}
	_, err := bmc.OpenIPMI(t.Context(), spec, strings.Repeat("x", 21))
	wantError(t, err, "at most 20")
	for suite, failure := range map[int]string{1: "not allowed", 17: "no session with cipher suite 17"} {
		spec.CipherSuite = suite
		_, err = bmc.OpenIPMI(t.Context(), spec, bmcsim.Password)
		wantError(t, err, failure)
	}
}

func TestIPMI_BMCAnswersWithCipherSuiteZero(t *testing.T) {
	spec := startFaultyIPMI(t, func(response []byte) {
		if response[5] == 0x11 { // These are the three algorithms of an Open Session response.
			response[32], response[40], response[48] = 0, 0, 0
		}
	})
	_, err := bmc.OpenIPMI(t.Context(), spec, bmcsim.Password)
	wantError(t, err, "algorithm mismatch")
}

func TestIPMI_NoFreeSessionIsNoLoginFailure(t *testing.T) {
	spec := startFaultyIPMI(t, func(response []byte) {
		if response[5] == 0x13 { // This is the status "insufficient resources" in RAKP message 2.
			response[17] = 1
		}
	})
	if _, err := bmc.OpenIPMI(t.Context(), spec, bmcsim.Password); !errors.Is(err, bmc.ErrBusy) {
		t.Errorf("got %v, want ErrBusy", err)
	}
}

func TestIPMI_ResponseWithAWrongAuthCode(t *testing.T) {
	var corrupt atomic.Bool
	spec := startFaultyIPMI(t, func(response []byte) {
		if corrupt.Load() {
			response[len(response)-1]++
		}
	})
	session, err := bmc.OpenIPMI(t.Context(), spec, bmcsim.Password)
	check(t, err)
	defer session.Close()
	corrupt.Store(true)
	defer corrupt.Store(false)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err = session.Read(ctx)
	wantError(t, err, "no valid answer")
}

// ipmi_sim lacks suite 17, so this test uses the IPMI library's server.
func TestIPMI_CipherSuite17(t *testing.T) {
	device := ipmibmc.New(ipmibmc.DeviceInfo{IPMIVersion: 0x20}, [16]byte{1}, mock.New())
	user, err := device.Users.Add(2, bmcsim.Username)
	check(t, err)
	user.SetPassword([]byte(bmcsim.Password))
	user.Enabled = true
	user.ChannelAccess[1] = ipmibmc.UserChannelAccess{MaxPrivilege: ipmibmc.PrivilegeLevelOperator, Enabled: true}
	conn := listenUDP(t, loopback)
	go func() { _ = server.NewServer(device, udp.Wrap(conn)).Serve(t.Context()) }()

	spec := machine.IPMI{Login: machine.Login{Address: conn.LocalAddr().String(), Username: bmcsim.Username}, CipherSuite: 17}
	session, err := bmc.OpenIPMI(t.Context(), spec, bmcsim.Password)
	check(t, err)
	defer session.Close()
	for command, want := range map[bmc.Command]machine.PowerState{bmc.On: machine.PowerOn, bmc.ForceOff: machine.PowerOff} {
		check(t, session.Send(t.Context(), command))
		if got, err := session.Read(t.Context()); got.Power != want {
			t.Errorf("after %s: got %v, %v, want %s", command, got, err, want)
		}
	}
}

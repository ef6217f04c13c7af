package bmcsim

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

const (
	lanConfig = `name "bmc"
set_working_mc 0x20
startlan 1
  addr %s %d
  priv_limit operator
  allowed_auths_operator md5
  guid %x
endlan
chassis_control %q
user 2 true %q %q operator 10 md5
`
	startupCommands = `mc_setbmc 0x20
mc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02
mc_set_guid 0x20 %x
mc_enable 0x20
`
	// ipmi_sim calls the script with "get power", "set power 0|1" or "set shutdown 1".
	chassisScript = "#!/bin/sh\nexec curl -qsf --noproxy '*' \"%s/$1/$2/$3\"\n"
)

// IPMI is an ipmi_sim process. It supports cipher suite 3 but not 17.
type IPMI struct{ address string }

// Spec returns the spec of a Machine with this BMC.
func (i *IPMI) Spec() machine.Spec { return machine.Spec{IPMI: &machine.IPMI{Login: login(i.address)}} }

// StartIPMI runs ipmi_sim on a local UDP address until the test ends. Port 0 selects a free port.
func StartIPMI(t testing.TB, address string, host Host) *IPMI {
	t.Helper()
	// The package is only unpacked, because installing it would load IPMI drivers on this machine.
	program := prerequisite.UnpackedPackage(t, "openipmi") + "/usr/bin/ipmi_sim"
	guid, err := hex.DecodeString(strings.ReplaceAll(host.UUID, "-", ""))
	check(t, err)
	slices.Reverse(guid) // This is IPMI's byte order.
	control := httptest.NewServer(chassisHandler(newChassis(t, host)))
	t.Cleanup(control.Close)

	reserved, err := net.ListenPacket("udp", address)
	check(t, err)
	local, dir := reserved.LocalAddr().(*net.UDPAddr), t.TempDir()
	check(t, reserved.Close())
	for name, text := range map[string]string{
		"chassis":  fmt.Sprintf(chassisScript, control.URL),
		"lan.conf": fmt.Sprintf(lanConfig, local.IP, local.Port, guid, "sh chassis", Username, Password),
		"commands": fmt.Sprintf(startupCommands, guid),
	} {
		check(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	// The shell stops ipmi_sim when its input closes, which also happens if the test is killed.
	cmd := exec.Command("sh", "-c", `"$0" -n -c lan.conf -f commands -s . & read -r _; kill -KILL $!; wait`, program)
	var output bytes.Buffer
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, &output, &output
	input, err := cmd.StdinPipe()
	check(t, err)
	check(t, cmd.Start())
	t.Cleanup(func() {
		_ = input.Close()
		if err := cmd.Wait(); t.Failed() {
			t.Logf("ipmi_sim at %s (%v):\n%s", local, err, &output)
		}
	})
	check(t, awaitPresence(local.String()))
	return &IPMI{address: local.String()}
}

func chassisHandler(c *chassis) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/get/power/":
			power := 1
			if c.state() == "Off" {
				power = 0
			}
			_, _ = fmt.Fprintf(w, "power:%d\n", power)
		case "/set/power/1":
			c.start(true, c.PowerOn)
		case "/set/power/0":
			c.start(false, c.PowerOff)
		case "/set/shutdown/1":
			c.start(false, c.Shutdown)
		default:
			http.NotFound(w, r)
		}
	}
}

// awaitPresence sends RMCP presence pings until one is answered.
func awaitPresence(address string) error {
	conn, err := net.Dial("udp", address)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		_ = conn.SetDeadline(time.Now().Add(time.Second))
		_, _ = conn.Write([]byte{0x06, 0, 0xff, 0x06, 0, 0, 0x11, 0xbe, 0x80, 0, 0, 0})
		if _, err = conn.Read(make([]byte, 64)); err == nil {
			return nil
		}
	}
	return fmt.Errorf("ipmi_sim does not answer: %w", err)
}

func check(t TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

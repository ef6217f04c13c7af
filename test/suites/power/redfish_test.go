package power

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/features/power"
	"github.com/tripod-cluster/tripod/features/power/bmc"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/test/harness/bmcsim"
)

// serveRedfish returns the spec of a server with a handler. All such servers have the same certificate.
func serveRedfish(t *testing.T, handler http.HandlerFunc) machine.Redfish {
	server := httptest.NewTLSServer(handler)
	t.Cleanup(server.Close)
	return machine.Redfish{Login: machine.Login{Address: server.Listener.Addr().String()}, Fingerprint: fmt.Sprintf("%x", sha256.Sum256(server.Certificate().Raw))}
}

func sendRedfish(t *testing.T, spec machine.Redfish, command bmc.Command) error {
	session, err := bmc.OpenRedfish(t.Context(), spec, bmcsim.Password)
	if err != nil {
		return err
	}
	defer session.Close()
	return session.Send(t.Context(), command)
}

func TestRedfish_NoRequestUntilTheFingerprintMatches(t *testing.T) {
	var requests atomic.Int32
	spec := serveRedfish(t, func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.WriteHeader(http.StatusUnauthorized)
	})
	var err error
	for _, spec.Fingerprint = range []string{"", strings.Repeat("ab", 32)} {
		if err = sendRedfish(t, spec, bmc.On); !errors.Is(err, bmc.ErrUntrusted) || requests.Load() > 0 {
			t.Fatalf("got %v and %d requests, want ErrUntrusted and none", err, requests.Load())
		}
	}
	spec.Fingerprint = regexp.MustCompile(`[0-9A-F:]{95}`).FindString(err.Error())
	if err := sendRedfish(t, spec, bmc.On); !errors.Is(err, bmc.ErrLogin) {
		t.Errorf("with the fingerprint from the error: got %v, want the server's answer, ErrLogin", err)
	}
}

func TestRedfish_UnusualResponses(t *testing.T) {
	other := serveRedfish(t, func(http.ResponseWriter, *http.Request) { t.Error("got a request at another server, want none") }).Address
	system := func(action string) string {
		return `{"PowerState":"On","Actions":{"#ComputerSystem.Reset":{` + action + `}}}`
	}
	const one, two = `{"Members":[{"@odata.id":"/a"}]}`, `{"Members":[{"@odata.id":"/b"},{"@odata.id":"/a"}]}`
	for name, tc := range map[string]struct{ redirect, members, system, id, failure string }{
		"redirect to another server":    {redirect: "https://" + other, failure: "not on"},
		"redirect on the BMC":           {redirect: "/redfish/v1/Systems/"},
		"redirect loop":                 {redirect: "/redfish/v1/Systems", failure: "loop"},
		"system on another server":      {members: `{"Members":[{"@odata.id":"//` + other + `/a"}]}`, failure: "not on"},
		"action on another server":      {system: system(`"target":"https://` + other + `/reset"`), failure: "not on"},
		"action info on another server": {system: system(`"@Redfish.ActionInfo":"https://` + other + `/info"`)},
		"several systems":               {members: two, failure: `"b, a"`},
		"chosen system":                 {members: two, id: "a"},
		"unknown system":                {id: "c", failure: "spec.redfish.system"},
		"web page":                      {members: "<html>", failure: "not valid Redfish"},
		"no power state":                {system: `{"PowerState":null}`, failure: "unknown power state"},
		"no graceful shutdown":          {system: system(`"ResetType@Redfish.AllowableValues":["On","ForceOff","PushPowerButton"]`), failure: "--hard"},
	} {
		t.Run(name, func(t *testing.T) {
			var reset atomic.Bool
			spec := serveRedfish(t, func(w http.ResponseWriter, r *http.Request) {
				switch {
				case r.Method == http.MethodPost:
					reset.Store(true)
				case r.URL.Path == "/a":
					_, _ = io.WriteString(w, cmp.Or(tc.system, system("")))
				case r.URL.Path == "/redfish/v1/Systems" && tc.redirect != "":
					http.Redirect(w, r, tc.redirect, http.StatusPermanentRedirect)
				default:
					_, _ = io.WriteString(w, cmp.Or(tc.members, one))
				}
			})
			spec.System = tc.id
			err := sendRedfish(t, spec, bmc.Shutdown)
			if tc.failure != "" {
				wantError(t, err, tc.failure)
			}
			if want := tc.failure == ""; reset.Load() != want || (err == nil) != want {
				t.Errorf("reset: got %t, %v, want %t", reset.Load(), err, want)
			}
		})
	}
}

func TestRedfish_HostAlreadyHasTheState(t *testing.T) {
	_, h, sim := newRedfishCluster(t)
	check(t, sendRedfish(t, *sim.Spec().Redfish, bmc.On))
	h.off.Store(true)
	check(t, sendRedfish(t, *sim.Spec().Redfish, bmc.ForceOff))
	h.wantActions(t)
}

func TestRedfish_BusyBMCGetsThePowerOffAgain(t *testing.T) {
	h := &host{}
	sim := bmcsim.StartRedfish(t, loopback, h.simulated(), bmcsim.Quirks{})
	var posts atomic.Int32
	spec := serveRedfish(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost && posts.Add(1) <= 2 {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		sim.ServeHTTP(w, r)
	})
	spec.Username, spec.PasswordKey = bmcsim.Username, sim.Spec().Redfish.PasswordKey
	newCluster(t, machine.Spec{Redfish: &spec}).run(off)
	h.wantActions(t, "shutdown")
}

func TestConfirmOff_NeedsTheChassisToAgree(t *testing.T) {
	resources := map[string]string{
		"/redfish/v1/Systems": `{"Members":[{"@odata.id":"/system"}]}`,
		"/off":                `{"PowerState":"Off"}`,
		"/on":                 `{"PowerState":"On"}`,
		"/changing":           `{"PowerState":"PoweringOff"}`,
		"/null":               `{"PowerState":null}`,
		"/stateless":          `{}`,
		"/shared":             `{"PowerState":"On","Links":{"ComputerSystems":[{},{}]}}`,
		"/shared-off":         `{"PowerState":"Off","Links":{"ComputerSystems":[{},{}]}}`,
		"/page":               `<html>`,
	}
	linksTo := func(chassis ...string) string {
		return `{"Chassis":[{"@odata.id":"` + strings.Join(chassis, `"},{"@odata.id":"`) + `"}]}`
	}
	for links, want := range map[string]bool{
		linksTo("/off"): true, linksTo("/shared-off"): true, linksTo("/stateless", "/off", "/shared"): true,
		linksTo("/on"): false, linksTo("/off", "/on"): false, linksTo("/changing"): false, linksTo("/null"): false, linksTo("/page"): false,
		`{}`: false, `{"Chassis":[]}`: false, linksTo("/stateless"): false, linksTo("/shared"): false,
	} {
		spec := serveRedfish(t, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.WriteString(w, cmp.Or(resources[r.URL.Path], `{"UUID":"`+hostUUID+`","PowerState":"Off","Links":`+links+`}`))
		})
		for key := range bmcsim.Secret().Data {
			spec.PasswordKey = key
		}
		if got, err := newCluster(t, machine.Spec{Redfish: &spec}).ConfirmOff(t.Context(), nodeName); got != want || (err == nil) != want {
			t.Errorf("%s: got %t, %v, want %t", links, got, err, want)
		}
	}
}

func TestCanConfirmOff_WhileTheHostIsOn(t *testing.T) {
	for _, c := range []struct {
		name, links, chassis string
		want                 bool
	}{
		{name: "own chassis", links: `{"Chassis":[{"@odata.id":"/chassis"}]}`, chassis: `{"PowerState":"On"}`, want: true},
		{name: "no chassis", links: `{}`},
		{name: "no power state", links: `{"Chassis":[{"@odata.id":"/chassis"}]}`, chassis: `{"PowerState":null}`},
		{name: "enclosure", links: `{"Chassis":[{"@odata.id":"/chassis"}]}`, chassis: `{"PowerState":"On","Links":{"ComputerSystems":[{},{}]}}`},
	} {
		resources := map[string]string{
			"/redfish/v1/Systems": `{"Members":[{"@odata.id":"/system"}]}`,
			"/system":             `{"UUID":"` + hostUUID + `","PowerState":"On","Links":` + c.links + `}`,
			"/chassis":            c.chassis,
		}
		spec := serveRedfish(t, func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, resources[r.URL.Path]) })
		for key := range bmcsim.Secret().Data {
			spec.PasswordKey = key
		}
		m := &machine.Machine{Spec: machine.Spec{Redfish: &spec}}
		m.Name = nodeName
		err := newCluster(t, m.Spec).CanConfirmOff(t.Context(), m, nil)
		if (err == nil) != c.want || err != nil && !strings.Contains(err.Error(), "no chassis") {
			t.Errorf("%s: got %v, want a proof: %t", c.name, err, c.want)
		}
	}
}

func TestRedfish_BMCThatIsNotReadyLeavesNoHostOff(t *testing.T) {
	for _, fault := range []struct {
		method string
		status int
	}{{http.MethodGet, 200}, {http.MethodGet, 400}, {http.MethodGet, 403}, {http.MethodGet, 404}, {http.MethodPost, 400}} {
		t.Run(fmt.Sprint(fault), func(t *testing.T) {
			h := &host{}
			sim := bmcsim.StartRedfish(t, loopback, h.simulated(), bmcsim.Quirks{})
			var failures atomic.Int32
			spec := serveRedfish(t, func(w http.ResponseWriter, r *http.Request) {
				if h.off.Load() && r.Method == fault.method && failures.Add(1) <= 2 {
					w.WriteHeader(fault.status)
					_, _ = io.WriteString(w, `{"Members":[]}`)
					return
				}
				sim.ServeHTTP(w, r)
			})
			spec.Username, spec.PasswordKey = bmcsim.Username, sim.Spec().Redfish.PasswordKey
			newCluster(t, machine.Spec{Redfish: &spec}).run(machine.Request{Action: machine.ActionCycle})
			h.wantActions(t, "shutdown", "on")

			h.off.Store(true)
			failures.Store(0)
			target := power.Target{Machine: &machine.Machine{Spec: machine.Spec{Redfish: &spec}}, Password: bmcsim.Password}
			if retry, err := target.PowerOn(t.Context(), nil); !retry || err == nil {
				t.Errorf("at the start of the site: got retry=%t, %v, want an error and a retry", retry, err)
			}
		})
	}
}

// fence_redfish is an independent client, so this shows that the simulator speaks Redfish.
func TestRedfishSimulator_AcceptedByFenceRedfish(t *testing.T) {
	unpacked := cmp.Or(os.Getenv("TRIPOD_CACHE"), "/var/cache/tripod") + "/fence-agents*"
	programs, _ := filepath.Glob(unpacked + "/usr/sbin/fence_redfish")
	libraries, _ := filepath.Glob(unpacked + "/usr/share/fence")
	if len(programs) == 0 {
		prerequisite.Missing(t, "fence_redfish, which `make deps` unpacks")
	}
	h, quirks := &host{}, bmcsim.AllQuirks
	quirks.RSAKeyExchange = false // Newer versions of Python do not offer it.
	ip, port, err := net.SplitHostPort(bmcsim.StartRedfish(t, loopback, h.simulated(), quirks).Spec().Redfish.Address)
	check(t, err)
	cmd := exec.CommandContext(t.Context(), "/usr/bin/python3", "-B", programs[0])
	cmd.Env = []string{"PYTHONPATH=" + strings.Join(libraries, ":")}
	cmd.Stdin = strings.NewReader(fmt.Sprintf("ip=%s\nipport=%s\nusername=%s\npassword=%s\nssl_insecure=1\naction=reboot\nretry_on=5\npower_timeout=3\n", ip, port, bmcsim.Username, bmcsim.Password))
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("fence_redfish: %v\n%s", err, output)
	}
	h.wantActions(t, "cut", "on")
}

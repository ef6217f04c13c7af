package bmcsim

import (
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"

	"github.com/tripod-cluster/tripod/api/machine"
)

const (
	systemsPath    = "/redfish/v1/Systems"
	systemPath     = systemsPath + "/System.Embedded.1"
	chassisPath    = "/redfish/v1/Chassis/System.Embedded.1"
	actionInfoPath = systemPath + "/ResetActionInfo"
	// resetPath is not the usual path, so a client has to read it from the system.
	resetPath    = systemPath + "/Actions/Reset"
	sessionsPath = "/redfish/v1/SessionService/Sessions"
	sessionSlots = 2
)

// resetTypes lacks GracefulRestart, as some iDRACs do.
var resetTypes = []string{"On", "ForceOff", "GracefulShutdown", "PushPowerButton"}

// Quirks are ways in which real BMCs surprise their clients.
type Quirks struct {
	ConflictsAfterOff int  // iDRAC: this many requests for On fail with 409 after each power-off
	RejectIfMatch     bool // iDRAC: an action with If-Match fails with 412
	FewSessions       bool // iDRAC: everything fails with 503 RAC0218 once too many sessions are open
	RejectSameState   bool // iLO: a request for the current state fails with 400
	ActionInfo        bool // Supermicro: the reset types are only behind @Redfish.ActionInfo
	MalformedTypes    bool // Supermicro: the system's list of reset types is not an array
	Unlicensed        bool // Supermicro: the ActionInfo needs a license
	DropWhileChanging bool // OpenBMC: a request during a transition is accepted and ignored
	RestorePower      bool // OpenBMC: Reboot switches the host on after a ForceOff
	RSAKeyExchange    bool // H3C: TLS has only the RSA key exchange
	ResetStatus       int  // the status of an accepted action; 204 by default
}

// AllQuirks has all quirks at once.
var AllQuirks = Quirks{
	ConflictsAfterOff: 1, RejectIfMatch: true, FewSessions: true, RejectSameState: true, ActionInfo: true, MalformedTypes: true,
	Unlicensed: true, DropWhileChanging: true, RestorePower: true, RSAKeyExchange: true, ResetStatus: http.StatusAccepted,
}

type object = map[string]any

// Redfish is a Redfish service for one host.
type Redfish struct {
	server  *httptest.Server
	chassis *chassis
	quirks  Quirks

	mu        sync.Mutex
	resets    []string
	conflicts int // how many more requests for On will fail
	sessions  int
}

// StartRedfish serves on a local TCP address until the test ends. Port 0 selects a free port.
func StartRedfish(t TB, address string, host Host, quirks Quirks) *Redfish {
	t.Helper()
	listener, err := net.Listen("tcp", address)
	check(t, err)
	r := &Redfish{chassis: newChassis(t, host), quirks: quirks}
	r.server = &httptest.Server{Listener: listener, Config: &http.Server{Handler: r, ErrorLog: log.New(io.Discard, "", 0)}}
	if quirks.RSAKeyExchange {
		r.server.TLS = &tls.Config{MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{tls.TLS_RSA_WITH_AES_256_GCM_SHA384}}
	}
	r.server.StartTLS()
	t.Cleanup(r.Stop)
	return r
}

// Stop makes the BMC unreachable, as a loss of mains power does.
func (r *Redfish) Stop() { r.server.Close() }

// Spec returns the spec of a Machine with this BMC and its fingerprint.
func (r *Redfish) Spec() machine.Spec {
	fingerprint := fmt.Sprintf("%x", sha256.Sum256(r.server.Certificate().Raw))
	return machine.Spec{Redfish: &machine.Redfish{Login: login(r.server.Listener.Addr().String()), Fingerprint: fingerprint}}
}

// Resets returns the reset types that were executed, in order.
func (r *Redfish) Resets() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.resets)
}

// Reboot restarts the BMC, which closes its sessions.
func (r *Redfish) Reboot() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sessions = 0
	if r.quirks.RestorePower && len(r.resets) > 0 && r.resets[len(r.resets)-1] == "ForceOff" {
		r.chassis.start(true, r.chassis.PowerOn)
	}
}

func (r *Redfish) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	r.mu.Lock()
	defer r.mu.Unlock()
	status, body := r.respond(request)
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("ETag", fmt.Sprintf(`W/"%d"`, len(r.resets)))
	w.WriteHeader(status)
	if body != nil {
		_ = json.NewEncoder(w).Encode(body)
	}
}

func (r *Redfish) respond(request *http.Request) (int, object) {
	user, password, _ := request.BasicAuth()
	switch route := request.Method + " " + strings.TrimSuffix(request.URL.Path, "/"); {
	case route == "GET /redfish/v1":
		return http.StatusOK, object{"RedfishVersion": "1.6.0", "Systems": object{"@odata.id": systemsPath}}
	case r.quirks.FewSessions && r.sessions >= sessionSlots:
		return http.StatusServiceUnavailable, redfishError("IDRAC.2.8.RAC0218")
	case route == "POST "+sessionsPath:
		r.sessions++
		return http.StatusCreated, object{"Id": fmt.Sprint(r.sessions)}
	case user != Username || password != Password:
		return http.StatusUnauthorized, redfishError("Base.1.8.NoValidSession")
	case route == "GET "+systemsPath:
		return http.StatusOK, object{"Members": []object{{"@odata.id": systemPath}}}
	case route == "GET "+systemPath:
		return http.StatusOK, r.system()
	case route == "GET "+chassisPath:
		return http.StatusOK, object{"PowerState": r.chassis.state()}
	case route == "GET "+actionInfoPath && r.quirks.Unlicensed:
		return http.StatusForbidden, redfishError("SMC.1.0.OemLicenseNotPassed")
	case route == "GET "+actionInfoPath:
		return http.StatusOK, object{"Parameters": []object{{"Name": "ResetType", "AllowableValues": resetTypes}}}
	case route == "POST "+resetPath:
		return r.reset(request)
	}
	return http.StatusNotFound, redfishError("Base.1.8.ResourceMissingAtURI")
}

func (r *Redfish) system() object {
	const typesKey = "ResetType@Redfish.AllowableValues"
	action := object{"target": resetPath, typesKey: resetTypes}
	if r.quirks.ActionInfo {
		action = object{"target": resetPath, "@Redfish.ActionInfo": actionInfoPath}
	}
	if r.quirks.MalformedTypes {
		action[typesKey] = strings.Join(resetTypes, ",")
	}
	return object{
		"@odata.id": systemPath, "UUID": strings.ToUpper(r.chassis.UUID), "PowerState": r.chassis.state(),
		"Links": object{"Chassis": []object{{"@odata.id": chassisPath}}}, "Actions": object{"#ComputerSystem.Reset": action},
	}
}

func (r *Redfish) reset(request *http.Request) (int, object) {
	var body struct{ ResetType string }
	if json.NewDecoder(request.Body).Decode(&body) != nil || !slices.Contains(resetTypes, body.ResetType) {
		return http.StatusBadRequest, redfishError("Base.1.8.ActionParameterNotSupported")
	}
	state, accepted := r.chassis.state(), cmp.Or(r.quirks.ResetStatus, http.StatusNoContent)
	on := body.ResetType == "On" || body.ResetType == "PushPowerButton" && state == "Off"
	switch {
	case r.quirks.RejectIfMatch && request.Header.Get("If-Match") != "":
		return http.StatusPreconditionFailed, redfishError("Base.1.8.PreconditionFailed")
	case r.quirks.DropWhileChanging && strings.HasPrefix(state, "Powering"):
		return accepted, nil
	case r.quirks.RejectSameState && (on && state == "On" || !on && state == "Off"):
		return http.StatusBadRequest, redfishError("iLO.2.14.InvalidOperationForSystemState")
	case on && r.conflicts > 0:
		r.conflicts--
		return http.StatusConflict, redfishError("Base.1.8.ResourceInUse")
	case on:
		r.chassis.start(true, r.chassis.PowerOn)
	case body.ResetType == "ForceOff":
		r.chassis.start(false, r.chassis.PowerOff)
	default:
		r.chassis.start(false, r.chassis.Shutdown)
	}
	if !on {
		r.conflicts = r.quirks.ConflictsAfterOff
	}
	r.resets = append(r.resets, body.ResetType)
	return accepted, nil
}

func redfishError(id string) object {
	return object{"error": object{"code": "Base.1.8.GeneralError", "@Message.ExtendedInfo": []object{{"MessageId": id}}}}
}

package apiserver

import (
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"k8s.io/apiserver/pkg/authentication/authenticator"
	"k8s.io/apiserver/pkg/authentication/user"
)

// SourceAddressKey is the key in a CertificateSigningRequest's spec.extra that holds the IP address from which the request
// was created. The API server sets it, so the approver need not rely only on what a node reports about itself.
const SourceAddressKey = "tripod.dev/source-address"

// recordCSRSource adds SourceAddressKey to the user who creates a CSR. Requests from any address of this host, such as
// loopback or the virtual IP, are recorded as coming from advertise. Forwarding headers are ignored: clients set them.
func recordCSRSource(next authenticator.Request, advertise string) authenticator.Request {
	return authenticator.RequestFunc(func(r *http.Request) (*authenticator.Response, bool, error) {
		resp, ok, err := next.AuthenticateRequest(r)
		// Not by the exact path: the router also accepts variants of it, such as a trailing slash.
		if !ok || err != nil || r.Method != http.MethodPost || !strings.Contains(r.URL.Path, "/certificatesigningrequests") {
			return resp, ok, err
		}
		source := "unknown"
		if remote, err := netip.ParseAddrPort(r.RemoteAddr); err == nil {
			addr := remote.Addr().Unmap().WithZone("")
			if source = addr.String(); isLocalAddress(addr) {
				source = advertise
			}
		}
		// Authenticators cache their responses, so work on a copy.
		extra := map[string][]string{}
		maps.Copy(extra, resp.User.GetExtra())
		extra[SourceAddressKey] = []string{source}
		u := &user.DefaultInfo{Name: resp.User.GetName(), UID: resp.User.GetUID(), Groups: resp.User.GetGroups(), Extra: extra}
		return &authenticator.Response{Audiences: resp.Audiences, User: u}, true, nil
	})
}

func isLocalAddress(addr netip.Addr) bool {
	own, _ := net.InterfaceAddrs() // without the list, the address is recorded as it is
	return addr.IsLoopback() || slices.ContainsFunc(own, func(a net.Addr) bool {
		n, ok := a.(*net.IPNet)
		return ok && n.IP.Equal(addr.AsSlice())
	})
}

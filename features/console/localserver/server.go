// Package localserver serves the console on a workstation's loopback address, with the data that the peers give the
// user's own credential. Package consoleapi describes its requests.
//
// Other local users and other sites in the same browser can reach the port. They lack the token, which only the command's
// output and the page's own origin hold.
package localserver

import (
	"bytes"
	"crypto/rand"
	"crypto/subtle"
	"encoding/json"
	"net"
	"net/http"
	"slices"
	"strconv"

	"github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/features/console/page"
)

// Server is the http.Handler of one run of the console.
type Server struct {
	peers *Peers
	token string
	// hosts has the accepted values of the header Host. Any other name could be one that a foreign site has pointed here.
	hosts []string
	html  []byte
}

// New returns a Server for a port on 127.0.0.1, with a new token.
func New(peers *Peers, port int) (*Server, error) {
	var html bytes.Buffer
	if err := page.WriteConsole(&html); err != nil {
		return nil, err
	}
	s := &Server{peers: peers, token: rand.Text(), html: html.Bytes()}
	for _, name := range []string{"127.0.0.1", "localhost"} {
		s.hosts = append(s.hosts, net.JoinHostPort(name, strconv.Itoa(port)))
		if port == 80 { // Browsers omit it.
			s.hosts = append(s.hosts, name)
		}
	}
	return s, nil
}

// URL returns the address that opens the console at a route, which may be empty. It contains the token.
func (s *Server) URL(route string) string {
	address := "http://" + s.hosts[0] + "/#token=" + s.token
	if route != "" {
		address += "&" + route
	}
	return address
}

func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	for name, value := range map[string]string{
		"Content-Security-Policy":      "frame-ancestors 'none'", // The page itself has the rest of the policy.
		"X-Frame-Options":              "DENY",
		"X-Content-Type-Options":       "nosniff",
		"Cross-Origin-Opener-Policy":   "same-origin",
		"Cross-Origin-Resource-Policy": "same-origin",
		"Referrer-Policy":              "no-referrer",
		"Cache-Control":                "no-store",
	} {
		w.Header().Set(name, value)
	}
	switch {
	case !slices.Contains(s.hosts, r.Host):
		http.Error(w, "The console answers only at http://"+s.hosts[0]+"/.", http.StatusMisdirectedRequest)
	case r.Method != http.MethodGet:
		w.Header().Set("Allow", http.MethodGet)
		http.Error(w, "The console is read-only.", http.StatusMethodNotAllowed)
	case r.URL.Path == "/":
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		_, _ = w.Write(s.html) // It fails only if the browser has disconnected.
	case r.URL.Path != "/api/page" && r.URL.Path != "/api/logs":
		http.NotFound(w, r)
	case subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), []byte("Bearer "+s.token)) != 1:
		writeFailure(w, consoleapi.Failure{Reason: consoleapi.ReasonToken, Message: "Open the address that `kubectl tripod console` has printed."})
	case r.URL.Path == "/api/page":
		s.servePage(w, r)
	default:
		s.serveLogs(w, r)
	}
}

func (s *Server) servePage(w http.ResponseWriter, r *http.Request) {
	q, err := consoleapi.Route.Decode(r)
	if err == nil {
		err = q.Validate()
	}
	if err != nil {
		writeFailure(w, consoleapi.Failure{Reason: consoleapi.ReasonInvalid, Message: err.Error()})
		return
	}
	data, err := s.peers.Page(r.Context(), q)
	if err != nil {
		writeFailure(w, FailureOf(err))
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(data) // It fails only if the browser has disconnected.
}

var failureStatus = map[consoleapi.Reason]int{
	consoleapi.ReasonToken: http.StatusUnauthorized, consoleapi.ReasonCredential: http.StatusUnauthorized,
	consoleapi.ReasonUnreachable: http.StatusBadGateway, consoleapi.ReasonUnsupported: http.StatusNotImplemented,
	consoleapi.ReasonForbidden: http.StatusForbidden, consoleapi.ReasonInvalid: http.StatusBadRequest,
}

func writeFailure(w http.ResponseWriter, failure consoleapi.Failure) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(failureStatus[failure.Reason])
	_ = json.NewEncoder(w).Encode(failure) // It fails only if the browser has disconnected.
}

package peer

import (
	"context"
	"net/http"
	"net/netip"
	"strings"
	"time"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/controlplane/apiport"
	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/registry"
	"github.com/tripod-cluster/tripod/features/supply/relay"
	"github.com/tripod-cluster/tripod/features/supply/repository"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// The routes of the registry, the apt repository, its setup script, and replication between peers.
var (
	registryRoute = hostapi.Define[hostapi.Raw, hostapi.Raw](hostapi.Spec{
		Path: registry.Path, Listener: hostapi.PeerAPI, Caller: hostapi.Authorized, Stream: true,
	})
	aptRoute   = hostapi.Define[hostapi.None, hostapi.Raw](hostapi.Spec{Path: upkeepapi.AptPath, Listener: hostapi.PeerAPI, Caller: hostapi.Anonymous})
	setupRoute = hostapi.Define[hostapi.None, hostapi.Raw](hostapi.Spec{
		Path: apiserver.PathSetup, Listener: hostapi.PeerAPI, Caller: hostapi.Authorized, Stream: true,
	})
	supplyRoute = hostapi.Define[hostapi.Raw, hostapi.Raw](hostapi.Spec{
		Path: supply.Path, Listener: hostapi.PeerAPI, Caller: hostapi.Authorized, Stream: true,
	})
)

// APIRoutes returns the routes for the API port.
func (s *Server) APIRoutes(ctx context.Context) []hostapi.Handler {
	images := &registry.Server{Keeper: s.Supply, Port: s.Config.APIPort, Relay: s.relayURL, User: apiport.UserName, CheckPush: s.checkPush, Log: s.Log}
	return feature.CancelledWith(ctx,
		hostapi.HandleRaw(registryRoute, images.ServeHTTP),
		hostapi.HandleRaw(aptRoute, s.servePackages),
		hostapi.HandleRaw(setupRoute, s.serveSetupScript),
		hostapi.HandleRaw(supplyRoute, restrictToReplication(apiserver.IsPeer, s.supplyAPI().Handler()).ServeHTTP),
	)
}

// servePackages requires an apt password. Only the peers' password gives access to application packages.
func (s *Server) servePackages(w http.ResponseWriter, r *http.Request) {
	packages := repository.Server{Keeper: s.Supply, Key: s.signingKey}
	switch _, password, _ := r.BasicAuth(); {
	case s.aptPasswords().admitsNode(password, time.Now()):
	case s.aptPasswords().matches(purposePeerPassword, password):
		packages.Applications = true
	default:
		requestBasicAuth(w)
		return
	}
	http.StripPrefix(aptRoute.Path, packages).ServeHTTP(w, r)
}

// WithBasicAuth lets the clients of the registry and of the setup script send an API token as a basic auth password.
func WithBasicAuth(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, registryRoute.Path) || r.URL.Path == setupRoute.Path {
			if r.Header.Get("Authorization") == "" && (r.TLS == nil || len(r.TLS.PeerCertificates) == 0) {
				requestBasicAuth(w)
				return
			}
			if _, password, basic := r.BasicAuth(); basic {
				r.Header.Set("Authorization", "Bearer "+password)
			}
		}
		next.ServeHTTP(w, r)
	})
}

func requestBasicAuth(w http.ResponseWriter) {
	w.Header().Set("WWW-Authenticate", `Basic realm="tripod"`)
	http.Error(w, "Unauthorized", http.StatusUnauthorized)
}

// relayURL returns the URL at which the requesting node will serve blobs to other nodes, or "" if it is not a relay. The
// node on this host is not a relay, because its downloads do not use the network.
func (s *Server) relayURL(r *http.Request) string {
	name, err := apiport.NodeName(r)
	if err != nil {
		return ""
	}
	nodes := s.API.Informers().Core().V1().Nodes().Lister()
	n, err := nodes.Get(name)
	if err != nil {
		return ""
	}
	for _, a := range n.Status.Addresses {
		if a.Type == v1.NodeInternalIP {
			if _, err := netip.ParseAddr(a.Address); err != nil || a.Address == s.Identity.Address {
				break
			}
			return "https://" + hostport.Join(a.Address, int(n.Status.DaemonEndpoints.KubeletEndpoint.Port)) + relay.Path
		}
	}
	return ""
}

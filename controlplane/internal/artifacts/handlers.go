package artifacts

import (
	"context"
	"net/http"
	"net/netip"
	"strings"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/apiserver"
	"github.com/tripod-cluster/tripod/controlplane/internal/peerhttp"
	"github.com/tripod-cluster/tripod/controlplane/upgrade"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/supply"
	"github.com/tripod-cluster/tripod/supply/registry"
	"github.com/tripod-cluster/tripod/supply/relay"
	"github.com/tripod-cluster/tripod/supply/repository"
	"github.com/tripod-cluster/tripod/upkeep"
)

// RegisterAPI adds the registry, the apt repository, replication between peers and the upgrade agent's endpoint to the API
// server's port. Running requests are cancelled with ctx, and their clients continue with another peer.
func (s *Server) RegisterAPI(ctx context.Context, c *apiserver.Config) {
	cancelOnStop := func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			requestCtx, cancel := context.WithCancel(r.Context())
			defer cancel()
			defer context.AfterFunc(ctx, cancel)()
			h.ServeHTTP(w, r.WithContext(requestCtx))
		})
	}
	for path, h := range map[string]http.Handler{
		registry.Path:       &registry.Server{Keeper: s.Supply, Port: s.APIPort, Relay: s.relayURL, User: peerhttp.UserName, Log: s.Log},
		supply.Path:         restrictToReplication(s.hardened, apiserver.IsPeer, s.supplyAPI().Handler()),
		upkeep.Path:         http.HandlerFunc(s.desired.serveUpgradeAgent),
		apiserver.PathSetup: http.HandlerFunc(s.apt.serveSetupScript),
	} {
		c.Handlers[path], c.Streams = cancelOnStop(h), append(c.Streams, path)
	}
	packages := cancelOnStop(http.StripPrefix(upkeep.AptPath, repository.Server{Keeper: s.Supply, Key: s.apt.signingKey}))
	peerPackages := cancelOnStop(http.StripPrefix(upkeep.AptPath, repository.Server{Keeper: s.Supply, Key: s.apt.signingKey, Applications: true}))
	c.Before = func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if path := r.URL.Path; !strings.HasPrefix(path, upkeep.AptPath) && !strings.HasPrefix(path, registry.Path) && path != apiserver.PathSetup {
				next.ServeHTTP(w, r)
				return
			}
			_, password, basic := r.BasicAuth()
			switch isApt := strings.HasPrefix(r.URL.Path, upkeep.AptPath); {
			case isApt && s.apt.passwordMatches(purposePassword, password):
				packages.ServeHTTP(w, r)
			case isApt && s.apt.passwordMatches(purposePeerPassword, password):
				peerPackages.ServeHTTP(w, r)
			case isApt, r.Header.Get("Authorization") == "" && (r.TLS == nil || len(r.TLS.PeerCertificates) == 0):
				w.Header().Set("WWW-Authenticate", `Basic realm="tripod"`)
				http.Error(w, "Unauthorized", http.StatusUnauthorized)
			default:
				if basic { // registry clients send the API token as a basic auth password
					r.Header.Set("Authorization", "Bearer "+password)
				}
				next.ServeHTTP(w, r)
			}
		})
	}
}

// relayURL returns the URL at which the requesting node will serve blobs to other nodes, or "" if it is not a relay. The
// node on this host is not a relay, because its downloads do not use the network.
func (s *Server) relayURL(r *http.Request) string {
	name, err := peerhttp.NodeName(r)
	if err != nil {
		return ""
	}
	nodes := s.API.Server().Informers().Core().V1().Nodes().Lister()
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

// Routes returns the routes of `controld upgrade` and `controld supply`.
func (s *Server) Routes() []hostapi.Handler {
	return append(s.supplyAPI().Routes(),
		hostapi.Handle(upgrade.ProgressRoute, func(ctx context.Context, q upgrade.ProgressQuery) (upgrade.CompactProgress, error) {
			progress, err := s.Upgrades.CurrentProgress(ctx, q.ID)
			return upgrade.CompactProgress(progress), err
		}),
		hostapi.Handle(upgrade.BeginRoute, func(ctx context.Context, q upgrade.Request) (upgrade.CompactProgress, error) {
			if s.Identity.Alone {
				return upgrade.CompactProgress{}, peerhttp.ErrDrill
			}
			plan, err := s.Upgrades.Begin(ctx, q)
			return upgrade.CompactProgress{Plan: plan}, err
		}),
		hostapi.Handle(upgrade.CommandRoute, func(ctx context.Context, q upgrade.CommandRequest) (upgrade.CompactProgress, error) {
			plan, err := s.Upgrades.Command(ctx, q.Command, q.Skip)
			return upgrade.CompactProgress{Plan: plan}, err
		}),
	)
}

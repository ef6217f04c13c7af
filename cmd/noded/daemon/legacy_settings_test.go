package daemon

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/api/security"
	networksnode "github.com/tripod-cluster/tripod/features/networks/node"
	upgradenode "github.com/tripod-cluster/tripod/features/upgrade/node"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

func TestFetchLegacySettings_TakesCAsOnlyFromAPeerWithAQuorum(t *testing.T) {
	for name, c := range map[string]struct{ security, networks int }{
		"all routes":           {http.StatusOK, http.StatusOK},
		"no security settings": {http.StatusForbidden, http.StatusOK},
		"no quorum":            {http.StatusServiceUnavailable, http.StatusServiceUnavailable},
	} {
		client := kubernetes.NewForConfigOrDie(&rest.Config{Host: "http://peer", Transport: handlerTransport(func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case security.Path:
				w.WriteHeader(c.security)
				fmt.Fprint(w, `{"format":1}`)
			case networks.Path:
				w.WriteHeader(c.networks)
				_ = json.NewEncoder(w).Encode(networks.Default(networks.IPv4))
			case pki.TrustPath:
				fmt.Fprint(w, `{"generation":1}`)
			}
		})})
		got, err := fetchLegacySettings(t.Context(), client.CoreV1().RESTClient())
		complete, quorum := c.security == http.StatusOK, c.networks == http.StatusOK
		if (err == nil) != complete || (got.Security != nil) != complete || (got.Networks != nil) != quorum || (got.Trust != nil) != quorum {
			t.Errorf("%s: got %+v, %v; want security settings %v, and networks and CAs %v", name, got, err, complete, quorum)
		}
	}
}

func TestLegacySettings_PollsWithoutSyncedServiceCIDRs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := kubernetes.NewForConfigOrDie(&rest.Config{Host: "http://peer", Transport: handlerTransport(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != security.Path {
				w.WriteHeader(http.StatusForbidden)
				return
			}
			fmt.Fprint(w, `{"format":1,"profile":"cis"}`)
		})})
		log := slog.New(slog.DiscardHandler)
		n := &feature.Node{Log: log, Kube: client, Feed: nodefeed.NewReceiver(log), Informers: informers.NewSharedInformerFactory(client, 0)}
		if err := n.Feed.Follow(t.Context(), client.CoreV1().RESTClient(), &nodefeed.Position{}, nil); !n.Feed.NeedsPolling() {
			t.Fatalf("got %v, want a denied feed", err)
		}
		poller := legacySettingsFeature(n, &networksnode.Manager{Node: n}, &upgradenode.Manager{Node: n}).Tasks[0]
		go func() { _ = poller.Run(t.Context()) }()
		time.Sleep(n.ScaledInterval())
		if got, _ := n.Feed.Settings(); got.Security == nil || got.Security.Profile != security.CIS {
			t.Errorf("got %+v, want the CIS profile", got.Security)
		}
	})
}

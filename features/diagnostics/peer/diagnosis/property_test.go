package diagnosis

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/faultyapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

type faultyHost struct {
	hostapi.Target
	transport *faultyapi.Transport
	name      string
}

func (h faultyHost) Send(route hostapi.Spec, r *http.Request) (*http.Response, error) {
	serve := func(r *http.Request) (*http.Response, error) { return h.Target.Send(route, r) }
	return h.transport.Answer(h.transport.Plan[h.name+route.Path], r, serve)
}

// Doctor finds no problem in a healthy cluster exactly if every host and every list has answered.
func TestProperty_DoctorReportsEveryMissingAnswer(t *testing.T) {
	keys := []string{"catalog", "hosts", "persistentvolumes", "apiservices", "mutatingwebhookconfigurations", "validatingwebhookconfigurations"}
	for _, name := range []string{"h1", "h3"} {
		keys = append(keys, name+doctor.InspectNodeRoute.Path, name+doctor.StartRoute.Path, name+doctor.ProbeRoute.Path)
	}
	keys = append(keys, "h1"+doctor.InspectPeerRoute.Path)
	property.Check(t, 300, func(rt *rapid.T) {
		transport := &faultyapi.Transport{Plan: faultyapi.Plan(rt, keys...), Serve: func(*http.Request) (*http.Response, error) {
			return faultyapi.Response(http.StatusOK, `{"items": []}`), nil
		}}
		var report doctor.Report
		var err error
		localFailure := false
		readLocally := func(key string) error {
			if transport.Plan[key] != faultyapi.Error {
				return nil
			}
			localFailure = true
			return errors.New("the store cannot be read")
		}
		synctest.Test(t, func(t *testing.T) {
			client := kubernetes.NewForConfigOrDie(&rest.Config{Host: "http://api.invalid", Transport: transport, QPS: -1})
			api := &API{Peer: "h0", Client: client, Informers: informers.NewSharedInformerFactory(client, 0)}
			c := newFakeCluster(4)
			c.hosts.Peers[0].Self = true
			report, err = Coordinator{
				API: api, HasQuorum: func(context.Context) bool { return true },
				Hosts:   func(context.Context) (hostclient.Hosts, error) { return c.hosts, readLocally("hosts") },
				Catalog: func() (*supply.Catalog, error) { return &supply.Catalog{}, readLocally("catalog") },
				Target:  func(host hostclient.Host) hostapi.Target { return faultyHost{c.target(host), transport, host.Name} },
				InspectSelf: func(ctx context.Context) doctor.Inspection {
					return doctor.Inspection{Started: time.Now(), Results: api.CheckExtensions(ctx), Finished: time.Now()}
				},
			}.Run(t.Context(), doctor.Options{})
		})
		if missing := transport.Failed() || localFailure; err != nil || (len(report.Findings) > 0) != missing {
			rt.Fatalf("got the findings %v and the error %v, want findings: %t", report.Findings, err, missing)
		}
		for _, w := range report.Findings {
			if !slices.Contains([]health.Code{health.DoctorIncomplete, health.DaemonUnreachable, health.HostUnreachable}, w.Code) {
				rt.Fatalf("got %v, but nothing has failed except requests", w)
			}
		}
	})
}

package controlplane

import (
	"context"
	"net/http"

	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/applications"
)

// applicationsUser is the user name under which the audit log records changes made for applications.
const applicationsUser = "system:tripod:applications"

func (p *Peer) newTeller(kube kubernetes.Interface) *applications.Teller {
	return &applications.Teller{Dir: p.cfg.ApplicationsDir(), ID: p.id.ID, API: kube.CoreV1(), Jobs: kube.BatchV1(), Log: p.log, Peers: func() map[string]string {
		names := map[string]string{}
		for _, m := range p.node.Members() {
			names[m.ID.String()] = m.Name
		}
		return names
	}}
}

// teller returns the manifest watcher, or an error if the API server has not been created yet.
func (p *Peer) teller() (*applications.Teller, error) {
	if _, err := p.client(); err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.tells, nil
}

// tellApplications publishes the manifests in this peer's applications directory to the cluster until ctx is cancelled.
func (p *Peer) tellApplications(ctx context.Context) error {
	if _, err := p.awaitAPI(ctx); err != nil {
		return err
	}
	t, err := p.teller()
	if err == nil {
		t.Run(ctx)
	}
	return err
}

// applyApplications is the leader task that applies the stored manifests.
func (p *Peer) applyApplications(ctx context.Context, ready func()) error {
	api, err := p.awaitAPI(ctx)
	if err != nil {
		return err
	}
	conf := api.LoopbackConfigAs(applicationsUser)
	conf.UserAgent = "controld/applications"
	a := applications.Applier{Changed: p.records.Changes(ctx, "/registry/secrets/kube-system/"), Log: p.log}
	if a.Kube, err = kubernetes.NewForConfig(conf); err != nil {
		return err
	}
	if a.Dynamic, err = dynamic.NewForConfig(conf); err != nil {
		return err
	}
	ready()
	a.Run(ctx)
	return nil
}

// handleApplications registers the admin route that returns the status of all applications. A POST first installs or
// removes the named application, or publishes the whole directory.
func (p *Peer) handleApplications(mux *http.ServeMux) {
	mux.HandleFunc("/v1/applications", func(w http.ResponseWriter, r *http.Request) {
		var all []applications.Status
		t, err := p.teller()
		if err == nil && r.Method == http.MethodPost {
			switch query := r.URL.Query(); {
			case query.Get("remove") != "":
				err = t.Remove(r.Context(), query.Get("remove"), query.Get("hooks") == "false")
			case query.Get("install") != "":
				err = t.Install(r.Context(), query.Get("install"))
			default:
				err = t.Tell(r.Context(), "")
			}
		}
		if err == nil {
			all, err = t.Status(r.Context())
		}
		answer(w, all, err)
	})
}

package controlplane

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/backup"
	"github.com/tripod-cluster/tripod/controlplane/upgrade"
)

// handleUpgrades registers the admin routes of `controld upgrade` and `controld supply`.
func (p *Peer) handleUpgrades(mux *http.ServeMux) {
	mux.HandleFunc("GET /v1/upgrade", func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), 2*time.Second)
		defer cancel()
		progress, err := p.upgrades.CurrentProgress(ctx, r.URL.Query().Get("id"))
		answer(w, upgrade.Sent(progress), err)
	})
	mux.HandleFunc("POST /v1/upgrade", func(w http.ResponseWriter, r *http.Request) {
		var q upgrade.Request
		var plan upgrade.Plan
		err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1<<20)).Decode(&q)
		if p.id.Alone {
			err = errDrill
		}
		if err == nil {
			plan, err = p.upgrades.Begin(r.Context(), q)
		}
		answer(w, upgrade.Sent{Plan: plan}, err)
	})
	mux.HandleFunc("POST /v1/upgrade/{word}", func(w http.ResponseWriter, r *http.Request) {
		plan, err := p.upgrades.Command(r.Context(), r.PathValue("word"), r.URL.Query()["skip"])
		answer(w, upgrade.Sent{Plan: plan}, err)
	})
}

// upgraded implements upgrade.Cluster.
type upgraded struct{ p *Peer }

func (u upgraded) ID() uint64 { return u.p.node.ClusterID() }

func (u upgraded) Kube() (kubernetes.Interface, []*v1.Node, []*v1.Pod, error) { return u.p.cached() }

func (u upgraded) Snapshot() (string, error) {
	if err := u.p.sync.current(context.Background()); err != nil {
		return "", err
	}
	f, err := u.p.backups.Save(backup.Manual)
	return filepath.Join(u.p.cfg.SnapshotDirectory, f.Name) + " on " + u.p.id.Name, err
}

// caughtUpWithin is the number of Raft entries by which a peer may lag under load and still count as healthy.
const caughtUpWithin = 1000

func (u upgraded) Peers(ctx context.Context) (members []upgrade.Member) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	s := u.p.node.Status(ctx)
	for _, o := range s.Peers {
		m := upgrade.Member{Host: upgrade.Host{Role: upgrade.Peer, Name: o.Member.Name}, Addresses: []string{hostOf(o.Member.PeerAddr)}, Kubernetes: o.Version, Leader: o.Member.ID == s.Leader}
		switch {
		case !o.Reachable:
			m.Unwell = "is unreachable"
		case !o.Member.Voter || o.Behind != "" || o.Lag > caughtUpWithin:
			m.Unwell = "has not caught up"
		case o.DiskFull:
			m.Unwell = "has a full disk"
		default:
			if _, err := u.get(ctx, m.Name, "/readyz"); err != nil {
				m.Unwell = "is not ready: " + err.Error()
			}
		}
		members = append(members, m)
	}
	return members
}

func (u upgraded) Metrics(ctx context.Context, name string) (string, error) {
	return u.get(ctx, name, "/metrics")
}

func (u upgraded) get(ctx context.Context, name, path string) (string, error) {
	for _, m := range u.p.node.Members() {
		if m.Name != name || len(m.APIURLs) == 0 {
			continue
		}
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, m.APIURLs[0]+path, nil)
		if err != nil {
			return "", err
		}
		resp, err := u.p.toPeers.Do(req)
		if err != nil {
			return "", err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return "", fmt.Errorf("GET %s returned %s", path, resp.Status)
		}
		b, err := io.ReadAll(resp.Body)
		return string(b), err
	}
	return "", fmt.Errorf("%s is not a peer", name)
}

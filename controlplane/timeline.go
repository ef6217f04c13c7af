package controlplane

import (
	"context"
	"errors"
	"path/filepath"
	"sync"

	"k8s.io/apiserver/pkg/apis/audit"

	"github.com/tripod-cluster/tripod/apiserver"
	"github.com/tripod-cluster/tripod/controlplane/internal/diagnostics/timeline"
	"github.com/tripod-cluster/tripod/controlplane/internal/diagnostics/timeline/sources"
	"github.com/tripod-cluster/tripod/controlplane/peer"
)

// openTimeline starts the recorder, which the caller must close.
func (p *Peer) openTimeline() {
	p.timeline = timeline.NewRecorder(p.cfg.StateDir, p.log)
	p.apiLatency = sources.NewAPILatency()
	p.health.Subscribe(sources.HealthHandler(p.timeline))
}

// runTimeline records elections, restores, upgrades and samples until ctx ends.
func (p *Peer) runTimeline(ctx context.Context) error {
	watcher := sources.PeerWatcher{Recorder: p.timeline, Raft: p.node, Identity: p.id, Version: p.version, StateDir: p.cfg.StateDir, Log: p.log}
	sampler := sources.Sampler{Recorder: p.timeline, Peer: p.id.Name, APILatency: p.apiLatency, Fsync: p.node.FsyncDurations()}
	var wg sync.WaitGroup
	wg.Go(func() { watcher.Run(ctx) })
	wg.Go(func() { sampler.Run(ctx) })
	if _, err := p.api.Await(ctx); err == nil { // Before that, the store may be replaying old upgrades.
		sources.RecordUpgrades(ctx, p.timeline, p.artifacts.Upgrades)
	}
	wg.Wait()
	return nil
}

func (p *Peer) observeAPIForTimeline(conf *apiserver.Config) {
	conf.ObserveLatency = p.apiLatency.Observe
	conf.ObserveAudit = func(event *audit.Event) { p.timeline.Add(sources.ChangeEntries(event)...) }
}

func (p *Peer) recordNodesAndPods(api *apiserver.Server) error {
	core := api.Informers().Core().V1()
	_, nodesErr := core.Nodes().Informer().AddEventHandler(sources.NodeHandler(p.timeline))
	_, podsErr := core.Pods().Informer().AddEventHandler(sources.PodHandler(p.timeline))
	return errors.Join(nodesErr, podsErr)
}

func (p *Peer) timelineHistory() timeline.History {
	history := p.timeline.History()
	if p.cfg.AuditLog == "none" && p.cfg.AuditWebhook == "" {
		history.Problems = append(history.Problems, "users' changes are not recorded, because auditing is off")
	}
	return history
}

// RecordNamespaceRestore adds the restore of a namespace from a snapshot to this peer's timeline.
func RecordNamespaceRestore(cfg peer.Config, namespace, snapshot string) error {
	return timeline.Append(cfg.StateDir, timeline.KindRestore, "namespace "+namespace, "The namespace was restored from snapshot "+filepath.Base(snapshot))
}

package sources

import (
	"context"
	"errors"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/apis/audit"

	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
	"github.com/tripod-cluster/tripod/features/upgrade"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// Timeline connects a peer's recorder to all sources.
type Timeline struct {
	*feature.Peer
	Recorder *timeline.Recorder
	// APILatency must be given the durations of the API server's requests.
	APILatency prometheus.Histogram
}

// Open starts the recorder, which the caller must close.
func Open(p *feature.Peer) Timeline {
	recorder := timeline.NewRecorder(p.Config.StateDir, p.Log)
	p.Health.Subscribe(HealthHandler(recorder))
	return Timeline{Peer: p, Recorder: recorder, APILatency: NewAPILatency()}
}

// Feature records the events of the peer and of the cluster.
func (t Timeline) Feature(upgrades *upgrade.Coordinator) feature.Feature {
	return feature.Feature{
		Tasks:      []feature.Task{{Name: "timeline", Run: func(ctx context.Context) error { return t.run(ctx, upgrades) }}},
		ConnectAPI: t.recordNodesAndPods,
	}
}

// ObserveAudit records the user's change that an audit event describes.
func (t Timeline) ObserveAudit(event *audit.Event) {
	if entries := ChangeEntries(event); len(entries) > 0 {
		t.record(&metav1.ObjectMeta{CreationTimestamp: metav1.Now()}, entries...)
	}
}

// record is the peer's RecordFunc.
func (t Timeline) record(object metav1.Object, entries ...timeline.Entry) {
	for i, e := range entries {
		if e.Namespace != "" && t.API.Published() {
			entries[i].NamespaceUID = namespaceUID(t.API.Informers().Core().V1().Namespaces().Lister(), e.Namespace, object)
		}
	}
	t.Recorder.Add(entries...)
}

// run records elections, restores, upgrades, Events and samples until ctx ends.
func (t Timeline) run(ctx context.Context, upgrades *upgrade.Coordinator) error {
	watcher := PeerWatcher{Recorder: t.Recorder, Raft: t.Raft, Identity: t.Identity, Version: t.Version, StateDir: t.Config.StateDir, Log: t.Log}
	sampler := Sampler{Recorder: t.Recorder, Peer: t.Identity.Name, APILatency: t.APILatency, Fsync: t.Raft.FsyncDurations()}
	var wg sync.WaitGroup
	wg.Go(func() { watcher.Run(ctx) })
	wg.Go(func() { sampler.Run(ctx) })
	if t.API.AwaitReady(ctx) == nil { // Before that, the store may be replaying old upgrades.
		wg.Go(func() { EventWatcher{Store: t.Store, Client: t.API.Client, Record: t.record, Log: t.Log}.Run(ctx) })
		RecordUpgrades(ctx, t.Recorder, upgrades)
	}
	wg.Wait()
	return nil
}

func (t Timeline) recordNodesAndPods(_ context.Context, api feature.APIServer) error {
	core := api.Informers().Core().V1()
	_, nodesErr := core.Nodes().Informer().AddEventHandler(NodeHandler(t.Recorder))
	_, podsErr := podtable.Rows(core.Pods().Informer()).AddEventHandler(PodHandler(t.record))
	return errors.Join(nodesErr, podsErr)
}

// History returns this peer's timeline.
func (t Timeline) History() timeline.History {
	history := t.Recorder.History()
	if t.Config.AuditLog == "none" && t.Config.AuditWebhook == "" {
		history.Problems = append(history.Problems, "users' changes are not recorded, because auditing is off")
	}
	return history
}

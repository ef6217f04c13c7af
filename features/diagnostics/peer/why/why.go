// Package why answers `controld why`.
package why

import (
	"context"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
	fencingpeer "github.com/tripod-cluster/tripod/features/fencing/peer"
	"github.com/tripod-cluster/tripod/features/power/peer/nodepower"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// leaderWhyRoute is where the leader answers `controld why` for the other peers.
var leaderWhyRoute = hostapi.Define[peer.WhyQuery, peer.Why](hostapi.Spec{Path: "/tripod/v1/why", Listener: hostapi.PeerAPI, Caller: hostapi.Authorized})

// Explainer asks the component that is responsible for an object.
type Explainer struct {
	*feature.Peer
	// Workload explains a pod or its controller. It works only on the leader.
	Workload func(ctx context.Context, kind, namespace, name string) (peer.Why, error)
	Power    *nodepower.Manager
	Fencing  *fencingpeer.Manager
	Timeline *timeline.Recorder
}

// Feature serves the operator and the other peers.
func (e Explainer) Feature() feature.Feature {
	return feature.Feature{Routes: []hostapi.Handler{
		hostapi.Handle(peer.WhyRoute, e.Explain), hostapi.Handle(leaderWhyRoute, e.explainLocally), hostapi.Handle(podTimelineRoute, e.localPodTimeline),
	}}
}

// Explain answers `controld why`. A follower forwards the question to the leader, where the controllers and the
// scheduler run. A deleted pod is explained from the timelines, which needs no leader.
func (e Explainer) Explain(ctx context.Context, q peer.WhyQuery) (peer.Why, error) {
	if isNodeKind(q.Kind) {
		return e.explainNode(ctx, q.Name)
	}
	why, err := feature.OnLeader(e.Peer, leaderWhyRoute, 15*time.Second, e.explainLocally)(ctx, q)
	if err == nil || !e.isMissingPod(ctx, q) {
		return why, err
	}
	entries, gaps := e.podTimeline(ctx, q)
	if why, found := describeDeletedPod(q, entries, gaps); found {
		return why, nil
	}
	return why, nothingRecorded(q, gaps, err)
}

func (e Explainer) explainLocally(ctx context.Context, q peer.WhyQuery) (peer.Why, error) {
	client, err := e.API.Client()
	if err != nil {
		return peer.Why{}, err
	}
	why, err := e.Workload(ctx, q.Kind, q.Namespace, q.Name)
	if err != nil {
		return why, explainMissingObject(ctx, client, q.Namespace, err)
	}
	isPod := false
	switch why.Kind {
	case "pod", "pods", "po":
		isPod = true
		why.Waits = append(why.Waits, podEventWaits(ctx, client, q.Namespace, q.Name)...)
	case "namespace", "namespaces", "ns":
		waits, err := importWaits(ctx, client, q.Name)
		if err != nil {
			return why, err
		}
		why.Waits = append(why.Waits, waits...)
	}
	why.Waits, err = explainRestoreHolds(ctx, client, why, isPod)
	return why, err
}

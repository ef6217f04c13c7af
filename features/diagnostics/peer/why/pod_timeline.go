package why

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const timelineTimeout = 5 * time.Second

// podTimelineRoute returns what a peer has recorded about a pod.
var podTimelineRoute = hostapi.Define[peer.WhyQuery, timeline.History](hostapi.Spec{
	Path: "/tripod/v1/pod-timeline", Listener: hostapi.PeerAPI, Caller: hostapi.Peers, MaxResponseBytes: 16 << 20,
})

// localRead asks for this peer's copy of an object, which needs no quorum.
var localRead = metav1.GetOptions{ResourceVersion: "0"}

// ExplainDeletedPodToMember explains a pod that does not exist, with only the entries that the members of its namespace
// may see. The caller must have authorized the user. The errors quote nothing.
func (e Explainer) ExplainDeletedPodToMember(ctx context.Context, q peer.WhyQuery) (peer.Why, error) {
	uid, err := e.namespaceUID(ctx, q.Namespace)
	if err != nil {
		return peer.Why{}, errors.New("the control plane cannot explain this object now: try again, or ask an administrator")
	}
	entries, gaps := e.podTimeline(ctx, q)
	if why, found := describeDeletedPod(q, timeline.ForNamespace(entries, uid), gaps); found {
		return why, nil
	}
	return peer.Why{}, hostapi.WithStatus(http.StatusNotFound, nothingRecorded(q, gaps, fmt.Errorf("%s %s/%s not found", q.Kind, q.Namespace, q.Name)))
}

// namespaceUID returns "" if the namespace does not exist. The read is consistent, so that a peer that lags does not
// take an earlier namespace for the one in which the user has rights.
func (e Explainer) namespaceUID(ctx context.Context, name string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, timelineTimeout)
	defer cancel()
	client, err := e.API.Client()
	if err != nil {
		return "", err
	}
	namespace, err := client.CoreV1().Namespaces().Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	return string(namespace.UID), nil
}

func (e Explainer) isMissingPod(ctx context.Context, q peer.WhyQuery) bool {
	client, err := e.API.Client()
	if err != nil || !slices.Contains([]string{"pod", "pods", "po"}, strings.ToLower(q.Kind)) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, timelineTimeout)
	defer cancel()
	_, err = client.CoreV1().Pods(q.Namespace).Get(ctx, q.Name, localRead)
	return apierrors.IsNotFound(err)
}

func (e Explainer) localPodTimeline(_ context.Context, q peer.WhyQuery) (timeline.History, error) {
	return e.Timeline.PodHistory(q.Namespace, q.Name), nil
}

// podTimeline returns the entries of all peers with the newest first, and the peers whose entries may be missing.
func (e Explainer) podTimeline(ctx context.Context, q peer.WhyQuery) (entries []timeline.Entry, gaps []string) {
	peers := hostclient.Peers(e.Raft.Members(), e.Raft.ID(), e.Config.APIPort)
	results := hostclient.FanOut(ctx, peers, hostclient.Limits{Timeout: timelineTimeout}, func(ctx context.Context, host hostclient.Host) (timeline.History, error) {
		if host.Self {
			return e.localPodTimeline(ctx, q)
		}
		return hostapi.Call(ctx, e.Hosts.Target(host), podTimelineRoute, q)
	})
	byPeer := map[string][]timeline.Entry{}
	for _, result := range results {
		byPeer[result.Host.Name] = result.Value.Entries
		if result.Err != nil || len(result.Value.Problems) > 0 {
			gaps = append(gaps, result.Host.Name)
		}
	}
	return timeline.Merge(byPeer), gaps
}

// nothingRecorded keeps the text of cause at the end, where the package remote looks for it.
func nothingRecorded(q peer.WhyQuery, gaps []string, cause error) error {
	missing := ""
	if len(gaps) > 0 {
		missing = " (the entries of " + strings.Join(gaps, ", ") + " could not be read)"
	}
	return fmt.Errorf("the timeline has nothing about a pod %s in the namespace %s%s: %w", q.Name, q.Namespace, missing, cause)
}

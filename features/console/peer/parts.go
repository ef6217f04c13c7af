package peer

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apiserver/pkg/authorization/authorizer"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/remote"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/supportbundle"
	"github.com/tripod-cluster/tripod/features/disks/trashapi"
	"github.com/tripod-cluster/tripod/features/usage"
	"github.com/tripod-cluster/tripod/features/whatif/report"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// Sources are the other features that the console reads. A page omits what a nil source would provide.
type Sources struct {
	// Status must be cheap enough for every second.
	Status func(context.Context) peer.Status
	// FullStatus runs all checks. Only a report calls it.
	FullStatus func(context.Context) peer.Status
	// Backups returns nil if the site has nothing to back up.
	Backups func() *sitebackup.Status
	Usage   usage.Source
	Trash   func(context.Context, trashapi.Query) (trashapi.Listing, error)
	Ceph    func(context.Context) (cephapi.Status, error)
	Whatif  func(context.Context, report.Query) (report.Report, error)
	Risks   func(context.Context, hostapi.None) (report.Warnings, error)
	// MemberWhy is like Why, but says nothing about other namespaces.
	Why, MemberWhy func(context.Context, peer.WhyQuery) (peer.Why, error)
	Allows         func(context.Context, authorizer.Attributes) (bool, error)

	// New sets the remaining sources, which read the peer itself.
	operations func(context.Context) ([]operation.Status, error)
	nodes      func() ([]*corev1.Node, error)
	// pods takes an empty namespace for all.
	pods          func(namespace string, selector labels.Selector) ([]*podtable.Row, error)
	podsOnNode    func(node string) ([]*podtable.Row, error)
	summarizePods func(context.Context) (podSummary, error)
	namespaces    func() ([]*corev1.Namespace, error)
	roleBindings  func() ([]*rbacv1.RoleBinding, error)
	objects       func(context.Context) (*supportbundle.ObjectReader, error)
	history       func(context.Context) (history, error)
}

// none is the key of a memo that has one value.
type none = struct{}

// parts holds what was last read from the sources.
type parts struct {
	Sources
	status        memo[none, peer.Status]
	operations    memo[none, []operation.Status]
	nodeSummaries memo[none, nodeSummaries]
	podSummary    memo[none, podSummary]
	controllers   memo[none, controllers]
	claims        memo[none, stored[claim]]
	events        memo[string, stored[event]] // by namespace
	backups       memo[none, *sitebackup.Status]
	usage         memo[none, usage.Snapshot]
	load          memo[string, []usage.Load] // by node
	trash         memo[none, trashapi.Listing]
	ceph          memo[none, cephapi.Status]
	prediction    memo[string, report.Report] // by host
	risks         memo[none, report.Warnings]
	why           memo[whyKey, peer.Why]
	history       memo[none, history]
}

type whyKey struct {
	peer.WhyQuery
	forMember bool
	// The UIDs keep an answer from being shown for a later object or namespace with the same name.
	uid, namespaceUID types.UID
}

// live is for what a page must show within two seconds. Only a very large site makes it slower.
var live = schedule{minReuse: 500 * time.Millisecond, maxReuse: 10 * time.Second, costFactor: 5, maxOverdue: 3 * time.Second, firstWait: 1500 * time.Millisecond}

// costly is for what a page shows with its age. It keeps the part's share of one CPU below 1/costFactor, unless the part
// takes longer than maxReuse/costFactor.
func costly(minReuse, maxReuse time.Duration, costFactor int) schedule {
	return schedule{minReuse: minReuse, maxReuse: maxReuse, costFactor: costFactor, maxOverdue: computeTimeout, firstWait: 400 * time.Millisecond}
}

// newParts passes each schedule through adjust.
func newParts(s Sources, adjust func(schedule) schedule) *parts {
	p := &parts{Sources: s}
	raftStatus := live
	raftStatus.costFactor = 0 // It waits a second for a dead peer, which costs no CPU time.
	single(&p.status, adjust(raftStatus), func(ctx context.Context) (peer.Status, error) { return s.Status(ctx), nil })
	single(&p.operations, adjust(live), func(ctx context.Context) ([]operation.Status, error) {
		ctx, cancel := context.WithTimeout(ctx, time.Second) // Some operations cannot be read without a quorum.
		defer cancel()
		return s.operations(ctx)
	})
	p.nodeSummaries.schedule, p.nodeSummaries.compute = adjust(live), s.readNodeSummaries
	single(&p.podSummary, adjust(live), s.summarizePods)
	p.controllers.schedule, p.controllers.compute = adjust(live), func(ctx context.Context, _ none, previous controllers) (controllers, error) {
		return readControllers(ctx, s.objects, previous)
	}
	p.claims.schedule, p.claims.compute = adjust(live), func(ctx context.Context, _ none, previous stored[claim]) (stored[claim], error) {
		return readStored(ctx, s.objects, "persistentvolumeclaims", previous, claimOf)
	}
	p.events.schedule, p.events.compute = adjust(live), func(ctx context.Context, namespace string, previous stored[event]) (stored[event], error) {
		return readStored(ctx, s.objects, "events/"+namespace, previous, eventOf)
	}
	single(&p.backups, adjust(costly(time.Second, time.Minute, 500)), func(context.Context) (*sitebackup.Status, error) { return s.Backups(), nil })
	single(&p.usage, adjust(costly(time.Second, 30*time.Second, 500)), func(ctx context.Context) (usage.Snapshot, error) { return s.Usage.Latest(ctx) })
	keyed(&p.load, adjust(costly(10*time.Second, time.Minute, 500)), func(ctx context.Context, node string) ([]usage.Load, error) {
		return s.Usage.NodeHistory(ctx, node)
	})
	single(&p.trash, adjust(costly(5*time.Second, 15*time.Minute, 500)), func(ctx context.Context) (trashapi.Listing, error) {
		return s.Trash(ctx, trashapi.Query{})
	})
	single(&p.ceph, adjust(costly(time.Second, 10*time.Minute, 100)), s.Ceph)
	// A user chooses the keys of these two, so their schedules alone do not bound the cost.
	whatif, why := remote.Limit(2, s.Whatif), remote.Limit(4, s.Why)
	keyed(&p.prediction, adjust(costly(5*time.Second, 10*time.Minute, 300)), func(ctx context.Context, host string) (report.Report, error) {
		return whatif(ctx, report.Query{Host: host})
	})
	// The leader answers after two seconds, but may compute for much longer.
	single(&p.risks, adjust(costly(10*time.Second, 30*time.Minute, 900)), func(ctx context.Context) (report.Warnings, error) {
		return s.Risks(ctx, hostapi.None{})
	})
	keyed(&p.why, adjust(costly(500*time.Millisecond, 30*time.Second, 200)), func(ctx context.Context, key whyKey) (peer.Why, error) {
		if key.forMember {
			return s.MemberWhy(ctx, key.WhyQuery)
		}
		return why(ctx, key.WhyQuery)
	})
	single(&p.history, adjust(costly(500*time.Millisecond, 2*time.Minute, 200)), s.history)
	p.history.incomplete = func(h history) bool { return h.silentPeers }
	return p
}

func single[V any](m *memo[none, V], s schedule, compute func(context.Context) (V, error)) {
	keyed(m, s, func(ctx context.Context, _ none) (V, error) { return compute(ctx) })
}

func keyed[K comparable, V any](m *memo[K, V], s schedule, compute func(context.Context, K) (V, error)) {
	m.schedule, m.compute = s, func(ctx context.Context, key K, _ V) (V, error) { return compute(ctx, key) }
}

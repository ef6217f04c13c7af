//go:build cluster

package node

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	flowv1 "k8s.io/api/flowcontrol/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/test/bench/figure"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// Kinds of writes. A request counts for the first kind that matches.
const (
	leaseWrites = iota
	statusWrites
	tokenWrites
	eventWrites
	otherWrites
	kindsOfWrites
)

var writeKinds = [kindsOfWrites]struct{ what, resource string }{
	leaseWrites:  {"the Lease", "leases"},
	statusWrites: {"the node's status", "nodes/status"},
	tokenWrites:  {"tokens", "serviceaccounts/token"},
	eventWrites:  {"Events", "events"},
	otherWrites:  {"all else", flowv1.ResourceAll},
}

// writeCounts holds one node's writes by kind.
type writeCounts [kindsOfWrites]float64

// writeCounter counts the nodes' API writes. The audit log omits the writes of an idle node and the metrics have no
// user label, so it uses the metrics of one FlowSchema per node and kind of write. Leases and Events are watched
// instead, because noded's session bypasses FlowSchemas.
type writeCounter struct {
	nodes   []node
	peers   []*kubernetes.Clientset
	watched []watchedWrites // by node
}

type watchedWrites struct{ leases, events atomic.Int64 }

func flowSchemaName(n node, kind int) string { return fmt.Sprintf("bench-%s-%d", n.agentName, kind) }

// newWriteCounter creates the FlowSchemas, which exist until the subtest ends.
func (r *benchFixture) newWriteCounter(t *testing.T) writeCounter {
	t.Helper()
	c := writeCounter{nodes: r.nodes, watched: make([]watchedWrites, len(r.nodes))}
	c.watch(t, r.client)
	for i := 1; i <= testbed.Hosts; i++ {
		peer, err := bed.Cluster().Client(bed.Fleet.Addr(i))
		testbed.Must(t, err)
		c.peers = append(c.peers, peer)
	}
	schemas := r.client.FlowcontrolV1().FlowSchemas()
	for _, n := range r.nodes {
		var subjects []flowv1.Subject
		for _, user := range n.apiUsers {
			subjects = append(subjects, flowv1.Subject{Kind: flowv1.SubjectKindUser, User: &flowv1.UserSubject{Name: user}})
		}
		for kind, w := range writeKinds {
			_, err := schemas.Create(t.Context(), &flowv1.FlowSchema{
				ObjectMeta: metav1.ObjectMeta{Name: flowSchemaName(n, kind)},
				Spec: flowv1.FlowSchemaSpec{
					PriorityLevelConfiguration: flowv1.PriorityLevelConfigurationReference{Name: "system"}, // the nodes' own
					MatchingPrecedence:         int32(50 + kind),                                           // before Kubernetes' own for nodes
					Rules: []flowv1.PolicyRulesWithSubjects{{Subjects: subjects, ResourceRules: []flowv1.ResourcePolicyRule{{
						Verbs:     []string{"create", "update", "patch", "delete", "deletecollection"},
						APIGroups: []string{flowv1.APIGroupAll}, Resources: []string{w.resource},
						ClusterScope: true, Namespaces: []string{flowv1.NamespaceEvery},
					}}}},
				},
			}, metav1.CreateOptions{})
			testbed.Must(t, err)
			t.Cleanup(func() {
				testbed.Must(t, schemas.Delete(context.Background(), flowSchemaName(n, kind), metav1.DeleteOptions{}))
			})
		}
	}
	// Wait until every peer has loaded the last FlowSchema. A request is counted even if it is then rejected.
	last := r.nodes[len(r.nodes)-1]
	for _, peer := range c.peers {
		eventually(t, "a peer counts the nodes' writes", func() error {
			err := peer.CoreV1().RESTClient().Delete().Resource("namespaces").Name("bench-none").SetHeader("Impersonate-User", last.apiUsers[0]).Do(t.Context()).Error()
			if (writeCounter{[]node{last}, []*kubernetes.Clientset{peer}, c.watched}).read(t)[0][otherWrites] == 0 {
				return fmt.Errorf("the probe request was not counted: %w", err)
			}
			return nil
		})
	}
	return c
}

func (c writeCounter) watch(t *testing.T, client kubernetes.Interface) {
	count := func(o any) {
		for k, n := range c.nodes {
			if lease, ok := o.(*coordinationv1.Lease); ok && lease.Name == n.name() {
				c.watched[k].leases.Add(1)
			} else if event, ok := o.(*corev1.Event); ok && (event.Source.Host == n.name() || strings.HasSuffix(event.ReportingInstance, n.name())) {
				c.watched[k].events.Add(1)
			}
		}
	}
	factory := informers.NewSharedInformerFactory(client, 0)
	for _, informer := range []cache.SharedIndexInformer{factory.Coordination().V1().Leases().Informer(), factory.Core().V1().Events().Informer()} {
		handler, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: count, UpdateFunc: func(_, o any) { count(o) }})
		testbed.Must(t, err)
		go informer.RunWithContext(t.Context())
		cache.WaitForCacheSync(t.Context().Done(), handler.HasSynced)
	}
}

var dispatchedMetricPattern = regexp.MustCompile(`(?m)^apiserver_flowcontrol_dispatched_requests_total\{flow_schema="(bench-[^"]+)".*\} (\S+)$`)

// read returns each node's writes so far, at all peers.
func (c writeCounter) read(t *testing.T) []writeCounts {
	t.Helper()
	sums := map[string]float64{}
	for _, peer := range c.peers {
		page, err := peer.CoreV1().RESTClient().Get().AbsPath("/metrics").DoRaw(t.Context())
		testbed.Must(t, err)
		for _, m := range dispatchedMetricPattern.FindAllStringSubmatch(string(page), -1) {
			n, err := strconv.ParseFloat(m[2], 64)
			testbed.Must(t, err)
			sums[m[1]] += n
		}
	}
	all := make([]writeCounts, len(c.nodes))
	for k, n := range c.nodes {
		for kind := range writeKinds {
			all[k][kind] = sums[flowSchemaName(n, kind)]
		}
		all[k][leaseWrites], all[k][eventWrites] = float64(c.watched[k].leases.Load()), float64(c.watched[k].events.Load())
	}
	return all
}

// writesPerHour builds the write rate figures from two readings.
func writesPerHour(how string, before, after []writeCounts, took time.Duration) []figure.Figure {
	all := make([]writeCounts, len(after))
	for k := range all {
		for kind := range writeKinds {
			all[k][kind] = (after[k][kind] - before[k][kind]) / took.Hours()
		}
	}
	figures := []figure.Figure{lowerIsBetter(fmt.Sprintf("API writes at rest, %s, counted for %v", how, took.Round(time.Second)), "/h", all, func(w writeCounts) (sum float64) {
		for _, n := range w {
			sum += n
		}
		return sum
	})}
	for kind, w := range writeKinds {
		figures = append(figures, lowerIsBetter("of those, "+w.what, "/h", all, func(w writeCounts) float64 { return w[kind] }))
	}
	return figures
}

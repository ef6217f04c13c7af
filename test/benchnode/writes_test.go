package benchnode

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"testing"
	"time"

	flowv1 "k8s.io/api/flowcontrol/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	access "github.com/tripod-cluster/tripod/test/cluster"
	"github.com/tripod-cluster/tripod/test/figure"
)

// The kinds of writes. A request is of the first that fits.
const (
	leaseWrites = iota
	statusWrites
	tokenWrites
	otherWrites
	kindsOfWrites
)

var written = [kindsOfWrites]struct{ what, resource string }{
	leaseWrites:  {"the Lease", "leases"},
	statusWrites: {"the node's status", "nodes/status"},
	tokenWrites:  {"tokens", "serviceaccounts/token"},
	otherWrites:  {"all else", flowv1.ResourceAll},
}

// writes are those of one node, by kind.
type writes [kindsOfWrites]float64

// counter has the API count the nodes' writes. Its audit log leaves out just those of a node at rest, and its metrics tell
// of no user; but they tell of each FlowSchema, and that may be of one node's writes of one kind.
type counter struct {
	nodes []node
	peers []*kubernetes.Clientset
}

func schemaName(n node, kind int) string { return fmt.Sprintf("bench-%s-%d", n.agent, kind) }

// countWrites begins to count, until the part ends.
func (r *rig) countWrites(t *testing.T) counter {
	t.Helper()
	c := counter{nodes: r.nodes}
	for i := 1; i <= access.Hosts; i++ {
		peer, err := cluster.Client(cluster.Addr(i))
		must(t, err)
		c.peers = append(c.peers, peer)
	}
	schemas := r.client.FlowcontrolV1().FlowSchemas()
	for _, n := range r.nodes {
		var who []flowv1.Subject
		for _, user := range n.users {
			who = append(who, flowv1.Subject{Kind: flowv1.SubjectKindUser, User: &flowv1.UserSubject{Name: user}})
		}
		for kind, w := range written {
			_, err := schemas.Create(t.Context(), &flowv1.FlowSchema{
				ObjectMeta: metav1.ObjectMeta{Name: schemaName(n, kind)},
				Spec: flowv1.FlowSchemaSpec{
					PriorityLevelConfiguration: flowv1.PriorityLevelConfigurationReference{Name: "system"}, // the nodes' own
					MatchingPrecedence:         int32(50 + kind),                                           // before Kubernetes' own for nodes
					Rules: []flowv1.PolicyRulesWithSubjects{{Subjects: who, ResourceRules: []flowv1.ResourcePolicyRule{{
						Verbs:     []string{"create", "update", "patch", "delete", "deletecollection"},
						APIGroups: []string{flowv1.APIGroupAll}, Resources: []string{w.resource},
						ClusterScope: true, Namespaces: []string{flowv1.NamespaceEvery},
					}}}},
				},
			}, metav1.CreateOptions{})
			must(t, err)
			t.Cleanup(func() { must(t, schemas.Delete(context.Background(), schemaName(n, kind), metav1.DeleteOptions{})) })
		}
	}
	// Each peer takes them up a moment later, the last one last. A request is counted before it is refused.
	last := r.nodes[len(r.nodes)-1]
	for _, peer := range c.peers {
		eventually(t, "a peer counts the nodes' writes", func() error {
			err := peer.CoreV1().RESTClient().Delete().Resource("namespaces").Name("bench-none").SetHeader("Impersonate-User", last.users[0]).Do(t.Context()).Error()
			if (counter{[]node{last}, []*kubernetes.Clientset{peer}}).read(t)[0][otherWrites] == 0 {
				return fmt.Errorf("not one that it answered so: %w", err)
			}
			return nil
		})
	}
	return c
}

var dispatched = regexp.MustCompile(`(?m)^apiserver_flowcontrol_dispatched_requests_total\{flow_schema="(bench-[^"]+)".*\} (\S+)$`)

// read returns each node's writes so far, at all peers.
func (c counter) read(t *testing.T) []writes {
	t.Helper()
	sums := map[string]float64{}
	for _, peer := range c.peers {
		page, err := peer.CoreV1().RESTClient().Get().AbsPath("/metrics").DoRaw(t.Context())
		must(t, err)
		for _, m := range dispatched.FindAllStringSubmatch(string(page), -1) {
			n, err := strconv.ParseFloat(m[2], 64)
			must(t, err)
			sums[m[1]] += n
		}
	}
	all := make([]writes, len(c.nodes))
	for k, n := range c.nodes {
		for kind := range written {
			all[k][kind] = sums[schemaName(n, kind)]
		}
	}
	return all
}

// writesAnHour gives the figures of what was written between two readings.
func writesAnHour(how string, before, after []writes, took time.Duration) []figure.Figure {
	all := make([]writes, len(after))
	for k := range all {
		for kind := range written {
			all[k][kind] = (after[k][kind] - before[k][kind]) / took.Hours()
		}
	}
	figures := []figure.Figure{less(fmt.Sprintf("API writes at rest, %s, counted for %v", how, took.Round(time.Second)), "/h", all, func(w writes) (sum float64) {
		for _, n := range w {
			sum += n
		}
		return sum
	})}
	for kind, w := range written {
		figures = append(figures, less("of those, "+w.what, "/h", all, func(w writes) float64 { return w[kind] }))
	}
	return figures
}

package peer

import (
	"context"
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/podlogs"
	"github.com/tripod-cluster/tripod/features/podlogs/podlogsapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	// searchTimeout leaves time for the answer, because the API server ends a request after one minute.
	searchTimeout = 45 * time.Second
	// notReadyTimeout bounds the wait for all nodes that are not ready, which are probably down.
	notReadyTimeout = 5 * time.Second
	// maxContainers bounds the number of runs that a node can claim to have.
	maxContainers = 1 << 20
)

var (
	errInvalidAnswer = errors.New("its answer is not valid")
	errIncomplete    = errors.New("it could not search all logs: see `journalctl -u noded` there")
	errUnidentified  = errors.New(podlogs.ReasonUnidentified)
)

// selectNodes returns the named nodes, or all if there are no names.
func (s *server) selectNodes(names []string) (hosts []hostclient.Host, unknown []podlogsapi.MissingNode, err error) {
	nodes, synced := s.nodes()
	if !synced {
		return nil, nil, errors.New("the peer has not loaded the nodes yet: try again shortly")
	}
	hosts = hostclient.Nodes(nodes)
	if len(names) == 0 {
		return hosts, nil, nil
	}
	hosts = slices.DeleteFunc(hosts, func(h hostclient.Host) bool { return !slices.Contains(names, h.Name) })
	for _, name := range names {
		if !slices.ContainsFunc(hosts, func(h hostclient.Host) bool { return h.Name == name }) {
			unknown = append(unknown, podlogsapi.MissingNode{Node: name, Reason: "the cluster has no such node"})
		}
	}
	return hosts, unknown, nil
}

// merge collects the nodes' answers to one query.
type merge struct {
	server    *server
	query     podlogsapi.Query
	namespace namespace

	mu      sync.Mutex
	page    *podlogs.Page
	summary podlogsapi.Summary
}

// askAll asks the nodes that are not ready separately, so that they do not hold up the others.
func (m *merge) askAll(ctx context.Context, hosts []hostclient.Host) {
	byTimeout := map[time.Duration][]hostclient.Host{}
	for _, h := range hosts {
		timeout := notReadyTimeout
		if slices.ContainsFunc(h.Node.Status.Conditions, isReady) {
			timeout = searchTimeout
		}
		byTimeout[timeout] = append(byTimeout[timeout], h)
	}
	var wg sync.WaitGroup
	for timeout, hosts := range byTimeout {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			m.addResults(hostclient.FanOut(ctx, hosts, hostclient.Limits{Timeout: timeout}, m.ask))
		})
	}
	wg.Wait()
	slices.Sort(m.summary.Nodes)
	slices.SortFunc(m.summary.Missing, func(a, b podlogsapi.MissingNode) int { return strings.Compare(a.Node, b.Node) })
}

func isReady(c corev1.NodeCondition) bool {
	return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
}

func (m *merge) addResults(results []hostclient.Result[int]) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, result := range results {
		if result.Value > 0 {
			m.summary.Containers += min(result.Value, maxContainers)
			m.summary.Nodes = append(m.summary.Nodes, result.Host.Name)
		}
		if result.Err != nil {
			m.summary.Missing = append(m.summary.Missing, podlogsapi.MissingNode{Node: result.Host.Name, Reason: explain(result.Err)})
		}
	}
}

// explain passes on no text of a node, and no address.
func explain(err error) string {
	switch {
	case errors.Is(err, errInvalidAnswer), errors.Is(err, errIncomplete), errors.Is(err, errUnidentified):
		return err.Error()
	case errors.Is(err, hostapi.ErrUnsupported):
		return "it cannot search logs, because it runs kubelet or an earlier noded"
	case errors.Is(err, context.DeadlineExceeded):
		return "it did not answer in time"
	case errors.Is(err, hostapi.ErrUnreachable):
		return "it did not answer"
	}
	return "its answer was an error, or ended early"
}

// ask adds a node's records to the page, and returns the number of its containers that the query selects.
func (m *merge) ask(ctx context.Context, host hostclient.Host) (containers int, err error) {
	if m.server.nodeCalls.Wait(ctx) != nil {
		return 0, context.DeadlineExceeded
	}
	m.mu.Lock()
	q := podlogs.NodeQuery{Query: m.query, NamespaceUID: m.namespace.uid, NamespaceCreated: m.namespace.creationTime, Window: m.page.Window()}
	m.mu.Unlock()
	q.Query.Nodes = nil
	response, err := hostapi.Open(ctx, m.server.target(host), podlogs.NodeSearchRoute, q)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	// JSON needs at most six bytes for each byte of text. The node sends one record more than fits.
	body := io.LimitReader(response.Body, 8*int64(m.page.Limit()+2*podlogsapi.MaxTextBytes))
	size := 0
	summary, err := podlogsapi.ReadAnswer(body, func(r podlogsapi.Record) error {
		if size > m.page.Limit() || !isValid(&r, q) {
			return errInvalidAnswer
		}
		size, r.Node = size+r.Size(), host.Name
		m.mu.Lock()
		defer m.mu.Unlock()
		m.page.Add(&r)
		return nil
	})
	switch {
	case err != nil || len(summary.Missing) == 0:
		return summary.Containers, err
	case summary.Missing[0].Reason == podlogs.ReasonUnidentified:
		return summary.Containers, errUnidentified
	}
	return summary.Containers, errIncomplete
}

var reasonPattern = regexp.MustCompile(`^[[:print:]]{0,128}$`)

// isValid bounds a record, and checks that it answers the query.
func isValid(r *podlogsapi.Record, nodeQuery podlogs.NodeQuery) bool {
	q := nodeQuery.Query
	switch {
	case r.Time.Before(time.Unix(0, nodeQuery.Window.From)), r.Time.After(time.Unix(0, nodeQuery.Window.To)):
		return false
	case !isName(r.Pod, 253), !isName(r.Container, 63), !isName(r.PodUID, 64), r.Restart < 0:
		return false
	case q.Kind == "pod" && r.Pod != q.Name, q.Container != "" && r.Container != q.Container:
		return false
	case r.Exit != nil:
		return r.Stream == "" && r.Text == "" && reasonPattern.MatchString(r.Exit.Reason)
	}
	return (r.Stream == "stdout" || r.Stream == "stderr") && len(r.Text) <= podlogsapi.MaxTextBytes && !strings.Contains(r.Text, "\n")
}

func isName(text string, maxLength int) bool {
	return text != "" && len(text) <= maxLength && strings.Trim(text, "abcdefghijklmnopqrstuvwxyz0123456789-.") == ""
}

package hollow

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/nodefeed"
)

// AuditPolicy returns an audit policy that logs each request of a node once.
func AuditPolicy(node string) string {
	return `{"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["ResponseStarted", "ResponseComplete"],
"rules": [{"level": "Metadata", "users": ["system:node:` + node + `"]}]}`
}

// Observation is what a node agent requested from its start, during which time it started one pod with one container, a
// token volume and a readiness probe.
type Observation struct {
	AuditLog  string // written with AuditPolicy
	Node      string
	Since     time.Time // when the agent started; earlier requests are ignored
	Duration  time.Duration
	Namespace string        // of the new pod, which is alone in it
	PodStart  time.Duration // from the creation of the new pod until it was ready
	OtherPods int           // pods that the node had before
}

// allowance is the range in which the count of a request must be.
type allowance struct{ min, max int }

// unsimulated lists requests that noded sends a few times when it starts, or when a user or a peer calls its own API.
var unsimulated = []string{
	"create nodes", "get nodes", "patch nodes", "get leases", "create csinodes", "get csinodes", "update csinodes", "get services",
	"create certificatesigningrequests", "get certificatesigningrequests", "create events", "patch events",
	"create subjectaccessreviews", "create tokenreviews", "get /tripod/v1/reachability",
}

// allowances returns the requests of a hollow node, with the tolerance that a real node needs for its start.
func (b Behavior) allowances(o Observation) map[string]allowance {
	const startup = 6
	all := map[string]allowance{}
	add := func(key string, atLeast, atMost int) {
		all[key] = allowance{all[key].min + atLeast, all[key].max + atMost}
	}
	periodic := func(key string, interval time.Duration, extra int) {
		n := int(o.Duration / interval)
		add(key, n/2, n+1+extra)
	}
	for _, key := range unsimulated {
		add(key, 0, 2*startup)
	}
	for _, w := range b.watches {
		add(requestKey("watch", w.path+"?"+w.selectors), 1, 1)
	}
	for _, path := range b.startupReads {
		add(requestKey("get", path), 1, startup)
	}
	if b.tripodStreams {
		add("get "+policiesPath, 1, 1)
		add("get "+upkeepPath, 2, startup)
		add("post "+upkeepPath, 0, startup)
	}
	if b.nodeFeed {
		add("get "+nodefeed.Path, 1, 2)
		add("get /readyz", 0, startup) // `noded status` checks the quorum.
	}
	periodic("update leases", b.leaseInterval, 1)
	periodic("patch nodes/status", nodeStatusInterval, startup)

	// A real node combines status updates that follow each other closely, and retries while node authorization lags.
	reads := 1 + int(o.Duration/max(b.rootCACacheTime, volumeRefreshInterval*3/4))
	patches := statusPatchesPerPod + transientPodStates
	if b.combinesStatuses {
		// The start of the container is reported separately if the first probe is slow, and so is each slow step before it.
		patches = min(patches, 2+int(o.PodStart/time.Second))
	}
	add("patch pods/status"+forNewPod, 1, patches)
	add("create events"+forNewPod, len(containerEvents), len(containerEvents)+1)
	add("create serviceaccounts/token"+forNewPod, 1, 3)
	add("get configmaps"+forNewPod, 1, reads+2)
	for _, key := range []string{"patch pods/status", "create serviceaccounts/token", "get configmaps", "get secrets"} {
		add(key, 0, 2*reads*o.OtherPods)
	}
	return all
}

// transientPodStates counts the states that noded reports only if the pod's worker wakes up while a container starts:
// the container is created, and it runs but is not yet marked as started.
const transientPodStates = 2

const forNewPod = " for the new pod"

// requestKey identifies a kind of request by its verb, resource, subresource and selectors.
func requestKey(verb, uri string) string {
	path, rawQuery, _ := strings.Cut(uri, "?")
	parts := strings.Split(strings.Trim(path, "/"), "/")
	prefix := map[string]int{"api": 2, "apis": 3}[parts[0]]
	if prefix == 0 || len(parts) <= prefix {
		return verb + " " + path
	}
	if parts = parts[prefix:]; parts[0] == "namespaces" && len(parts) > 2 {
		parts = parts[2:]
	}
	if verb == "get" && len(parts) == 1 {
		verb = "list"
	}
	key := verb + " " + parts[0]
	if len(parts) > 2 {
		key += "/" + parts[2]
	}
	query, _ := url.ParseQuery(rawQuery) // It returns the valid parameters in any case.
	return strings.TrimSpace(key + " " + query.Get("fieldSelector") + query.Get("labelSelector"))
}

// LeaseRenewals returns the number of Lease renewals in the observation.
func (o Observation) LeaseRenewals() (int, error) {
	counts, err := o.requestCounts()
	return counts["update leases"], err
}

func (o Observation) requestCounts() (map[string]int, error) {
	counts := map[string]int{}
	for line := range strings.Lines(o.AuditLog) {
		var event struct {
			Verb, RequestURI         string
			RequestReceivedTimestamp time.Time
		}
		if err := json.Unmarshal([]byte(line), &event); err != nil {
			return nil, fmt.Errorf("decode the audit event %q: %w", line, err)
		}
		if since := event.RequestReceivedTimestamp.Sub(o.Since); since < 0 || since > o.Duration {
			continue
		}
		key := strings.ReplaceAll(requestKey(event.Verb, event.RequestURI), o.Node, nodePlaceholder)
		if strings.Contains(event.RequestURI, "/namespaces/"+o.Namespace+"/") {
			key += forNewPod
		}
		counts[key]++
	}
	return counts, nil
}

// Compare returns an error for each request that is missing from the observation, or that it has more often than a
// hollow node would send it. It applies to the behaviors of noded.
func (b Behavior) Compare(o Observation) error {
	counts, err := o.requestCounts()
	if err != nil {
		return err
	}
	want := b.allowances(o)
	for key := range want {
		counts[key] += 0
	}
	var differences []error
	for _, key := range slices.Sorted(maps.Keys(counts)) {
		if got := counts[key]; got < want[key].min || got > want[key].max {
			differences = append(differences, fmt.Errorf("%s: got %d requests, want %d to %d", key, got, want[key].min, want[key].max))
		}
	}
	return errors.Join(differences...)
}

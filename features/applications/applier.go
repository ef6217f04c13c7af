package applications

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
)

// Applier runs on the leader, and brings the cluster in line with the records.
type Applier struct {
	Kube    kubernetes.Interface
	Dynamic dynamic.Interface
	// Changed receives a value when a record may have changed.
	Changed <-chan struct{}
	Log     *slog.Logger
	// Store has the records. If it is nil, they are Secrets that Kube reads.
	Store RecordStore
	// Peers returns the names of all peers by their IDs. If it is nil, every holder of a record counts as a peer.
	Peers func() map[string]string
}

// isOnAPeer reports whether a peer of the cluster has the application in its directory.
func (a Applier) isOnAPeer(r *Record) bool {
	if a.Peers == nil {
		return len(r.Holders) > 0
	}
	return len(r.peerNames(a.Peers())) > 0
}

// Run applies each change once, as an operator would, and retries what fails, until ctx ends. It does not undo what
// others change afterwards, such as an autoscaler or an operator with kubectl.
func (a Applier) Run(ctx context.Context) {
	c := &controller{Applier: a, attemptByApplication: map[string]*attempt{}}
	for {
		var again <-chan time.Time
		if err := c.reconcileAll(ctx); err != nil {
			if ctx.Err() == nil {
				a.Log.Warn("cannot reconcile applications; retrying", "err", err)
			}
			again = time.After(2 * time.Second)
		} else if len(c.attemptByApplication) > 0 {
			first := slices.MinFunc(slices.Collect(maps.Values(c.attemptByApplication)), func(x, y *attempt) int { return x.nextAttemptAt.Compare(y.nextAttemptAt) })
			again = time.After(time.Until(first.nextAttemptAt))
		}
		select {
		case <-ctx.Done():
			return
		case <-a.Changed:
		case <-again:
		}
	}
}

// controller holds the in-memory state of one Run. Losing it only costs time, because all durable state is in the
// records.
type controller struct {
	Applier
	attemptByApplication   map[string]*attempt
	manifestsByApplication map[string]parsedManifests // kept while there is work, since a running hook is polled
}

type parsedManifests struct {
	compressed []byte
	content
	err error
}

// attempt is this leader's work on one Stamp of an application.
type attempt struct {
	stamp          string
	appliedObjects map[*unstructured.Unstructured]bool
	nextAttemptAt  time.Time
	backoff        time.Duration
	// waitingFor is what the attempt has been waiting for since waitingSince.
	waitingFor   string
	waitingSince time.Time
}

// timeSpentWaitingFor returns how long the attempt has been waiting for this reason.
func (a *attempt) timeSpentWaitingFor(reason string) time.Duration {
	if a.waitingFor != reason {
		a.waitingFor, a.waitingSince = reason, time.Now()
	}
	return time.Since(a.waitingSince)
}

// waitingError is the error of a step that cannot finish yet, although nothing is wrong.
type waitingError string

func (w waitingError) Error() string { return string(w) }

// needsNoReconcile reports whether there is nothing to do for a record until it changes.
func needsNoReconcile(r *Record) bool {
	return r == nil || r.isApplied() || r.hookFailed() || r.checkFormat() != nil
}

func (c *controller) reconcileAll(ctx context.Context) error {
	records, err := ListFrom(ctx, c.recordStore())
	if err != nil {
		return err
	}
	c.removeDuplicates(records)
	maps.DeleteFunc(c.attemptByApplication, func(name string, a *attempt) bool {
		return needsNoReconcile(records[name]) || records[name].Stamp != a.stamp
	})
	var changes, removals []*Record
	for _, name := range slices.Sorted(maps.Keys(records)) {
		r := records[name]
		if needsNoReconcile(r) {
			continue
		}
		if c.attemptByApplication[name] == nil {
			c.attemptByApplication[name] = &attempt{stamp: r.Stamp, appliedObjects: map[*unstructured.Unstructured]bool{}, backoff: time.Second}
		}
		switch {
		case time.Now().Before(c.attemptByApplication[name].nextAttemptAt):
		case r.Stamp == "":
			removals = append(removals, r)
		default:
			changes = append(changes, r)
		}
	}
	if len(c.attemptByApplication) == 0 {
		c.manifestsByApplication = nil
	}
	if len(changes)+len(removals) == 0 {
		return nil
	}
	c.parseRecordManifests(records)
	objects, err := newObjectClient(c.Applier)
	if err != nil {
		return err
	}
	objects.claims = c.claimsByObject(objects, records)
	for _, r := range append(changes, removals...) { // A renamed application adopts its objects before the old name is removed.
		a := c.attemptByApplication[r.Name]
		result := c.manifestsByApplication[r.Name].err
		if result == nil {
			run := reconciler{objectClient: objects, record: r, content: c.manifestsByApplication[r.Name].content, attempt: a, records: records, manifestsByApplication: c.manifestsByApplication}
			result = run.reconcile(ctx)
		}
		if ctx.Err() != nil { // Losing leadership is not a failure of the application.
			return ctx.Err()
		}
		c.recordAttemptResult(r, a, result)
		err = errors.Join(err, r.save(ctx, c.recordStore()))
	}
	return err
}

// recordAttemptResult puts the result of an attempt into the record, and schedules the next attempt.
func (c *controller) recordAttemptResult(r *Record, a *attempt, result error) {
	r.Problem, r.Waiting = "", ""
	var reason waitingError
	if errors.As(result, &reason) {
		r.Waiting = string(reason)
		a.nextAttemptAt = time.Now().Add(min(200*time.Millisecond+a.timeSpentWaitingFor(r.Waiting)/10, 5*time.Second))
		return
	}
	if result != nil {
		if r.Problem = fmt.Sprintf("%.2000s", result); a.backoff > 10*time.Second || r.hookFailed() {
			c.Log.Warn("cannot apply an application", "application", r.Name, "err", result)
		}
	}
	a.nextAttemptAt, a.backoff = time.Now().Add(a.backoff), min(2*a.backoff, 30*time.Second)
	if r.hookFailed() {
		delete(c.attemptByApplication, r.Name)
	}
}

func (c *controller) parseRecordManifests(records map[string]*Record) {
	parsed := map[string]parsedManifests{}
	for name, r := range records {
		p, ok := c.manifestsByApplication[name]
		if !ok || !bytes.Equal(p.compressed, r.compressedManifests) {
			p = parsedManifests{compressed: r.compressedManifests}
			p.content, p.err = readContent(r.compressedManifests)
		}
		if parsed[name] = p; p.err == nil && r.Stamp != "" && len(r.compressedManifests) == 0 {
			parsed[name] = parsedManifests{err: errors.New("its record has no manifests: install it again")}
		}
	}
	c.manifestsByApplication = parsed
}

// objectClaim says that an application has an object among its manifests.
type objectClaim struct {
	record    *Record
	object    *unstructured.Unstructured // nil if the application's manifests cannot be read
	chart     *Chart
	operation *operation // the one that applies the object
}

// claimsByObject returns the applications that want each object.
func (c *controller) claimsByObject(objects *objectClient, records map[string]*Record) map[Ref][]objectClaim {
	claims := map[Ref][]objectClaim{}
	add := func(ref Ref, cl objectClaim) {
		ref = objects.normalizeRef(ref)
		claims[ref] = append(claims[ref], cl)
	}
	for _, name := range slices.Sorted(maps.Keys(records)) {
		r, p := records[name], c.manifestsByApplication[name]
		switch {
		case r.Stamp == "":
		case p.err != nil || r.checkFormat() != nil:
			for _, ref := range r.Objects {
				add(ref, objectClaim{record: r})
			}
		default:
			op := r.release.Operation
			if op == nil || op.Stamp != r.Stamp && !r.release.hasUnfinishedOperationFor(p.digest) {
				op = r.release.withUnfinishedInstallation().nextOperation(p.digest, r.Version)
			}
			for _, o := range p.chart.objects(op.Rendering) {
				add(refOf(o), objectClaim{record: r, object: o, chart: p.chart, operation: op})
			}
		}
	}
	return claims
}

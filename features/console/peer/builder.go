package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/console/consoleapi"
)

// limits bounds the lists of a page.
type limits struct{ objects, entries, samples int }

var (
	consoleLimits = limits{objects: 2000, entries: 1000, samples: 24 * 60}
	// The timeline's own limits bound the entries and samples of a report.
	reportLimits = limits{objects: 10000, entries: 1 << 20, samples: 1 << 20}
)

const (
	maxNodes  = 10000
	maxPods   = 250
	maxDenied = 20
)

// builder makes one page. Its sections run concurrently, and each writes its own field of the page. The page shares no
// memory with the parts, because scrub changes it.
type builder struct {
	*parts
	rights
	limits
	// user is nil in a report.
	user  user.Info
	query consoleapi.Query
	// state is the peer's status. Nothing from it is shown to a team member, except since when it is not serving.
	state peer.Status

	// visibleWorkloads and visibleVolumes read once, so that all sections agree. Their results must not be modified.
	visibleWorkloads func() []*workload
	visibleVolumes   func() []claim

	mu   sync.Mutex // It guards page.Gaps and page.Denied.
	page consoleapi.Page
}

type section = func(context.Context)

// build runs the sections, and then gives the verdict, which depends on what they could not read.
func (b *builder) build(ctx context.Context, sections ...section) consoleapi.Page {
	b.page.Time, b.page.Outdated = time.Now().UTC(), b.outdated()
	b.visibleWorkloads = sync.OnceValue(func() []*workload { return b.readWorkloads(ctx) })
	b.visibleVolumes = sync.OnceValue(func() []claim { return b.readVolumes(ctx) })
	warnings := b.state.Health
	var running sync.WaitGroup
	if b.site {
		b.page.Site = &consoleapi.Site{Peer: b.state.Name, Cluster: b.state.ClusterID, Release: b.state.Version}
	} else {
		warnings = nil // They can quote anything.
	}
	// The site warns about a workload or a PVC only after a while, but the verdict must not contradict the lists.
	if len(knownProblems(warnings)) == 0 {
		running.Go(func() { warnings = slices.Concat(warnings, b.objectWarnings()) })
	}
	for _, add := range sections {
		running.Go(func() { add(ctx) })
	}
	running.Wait()
	slices.Sort(b.page.Gaps)
	b.page.Gaps = slices.Compact(b.page.Gaps)
	slices.SortFunc(b.page.Denied, func(x, y consoleapi.Denial) int { return cmp.Compare(x.What, y.What) })
	b.page.Denied = slices.Compact(b.page.Denied)
	b.page.Denied = b.page.Denied[:min(len(b.page.Denied), maxDenied)]
	b.summarize(warnings)
	return b.page
}

// viewSections returns the sections of the queried view that the user may see, and records the missing rights.
func (b *builder) viewSections() []section {
	siteOnly := func(what string, add section) []section {
		if !b.site {
			b.deny(denySite(what))
			return nil
		}
		return []section{add}
	}
	if b.seesNothing() {
		b.deny(consoleapi.Denial{What: "any namespace", Ask: "Ask an administrator to bind the role view to you in your team's namespace."})
	}
	switch b.query.View {
	case consoleapi.ViewOverview:
		return append(siteOnly("the health and the operations of the whole site", b.addOperations), b.addCounts)
	case consoleapi.ViewHosts:
		return siteOnly("the hosts", b.addHosts)
	case consoleapi.ViewHost:
		return siteOnly("the hosts", b.addHost)
	case consoleapi.ViewCeph:
		return siteOnly("Ceph", b.addCeph)
	case consoleapi.ViewWorkloads:
		return []section{b.addWorkloads}
	case consoleapi.ViewWorkload:
		return []section{b.addWorkload}
	case consoleapi.ViewVolumes:
		return []section{b.addVolumes}
	case consoleapi.ViewTimeline:
		return []section{b.addTimeline}
	}
	return nil
}

func (b *builder) addGap(sentence string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.page.Gaps = append(b.page.Gaps, sentence)
}

func (b *builder) deny(denial consoleapi.Denial) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.page.Denied = append(b.page.Denied, denial)
}

// known reports whether err is nil, and otherwise records a gap. A team member does not get the error, which can name
// hosts and other namespaces.
func (b *builder) known(what string, err error) bool {
	switch {
	case err == nil:
		return true
	case b.site:
		b.addGap(fmt.Sprintf("Cannot read %s: %v", what, err))
	default:
		b.addGap("Cannot read " + what + " at the moment.")
	}
	return false
}

// knownByNow is like known, for a part that the console omits until a later refresh has it.
func (b *builder) knownByNow(what string, err error) bool {
	if errors.Is(err, errPending) && !b.page.Static {
		return false
	}
	return b.known(what, err)
}

// selected reports whether the user may list a resource in a namespace, and the query includes that namespace.
func (b *builder) selected(namespace string, resource consoleapi.Resource) bool {
	return (b.query.Namespace == "" || b.query.Namespace == namespace) && b.mayList(namespace, resource)
}

// denyUnlistable records which of the resources a team member may not list in the selected namespaces. The answer does
// not depend on whether a namespace of others exists.
func (b *builder) denyUnlistable(resources ...consoleapi.Resource) {
	namespaces := []string{b.query.Namespace}
	if b.query.Namespace == "" {
		namespaces = slices.Collect(maps.Keys(b.namespaces))
	}
	for _, namespace := range namespaces {
		var missing []string
		for _, resource := range resources {
			if !b.mayList(namespace, resource) {
				missing = append(missing, resource.Name)
			}
		}
		if len(missing) > 0 {
			b.deny(denyInNamespace("the "+strings.Join(missing, ", "), "list them", namespace))
		}
	}
}

// keepWorst returns at most n items in their order, preferring those with problems, and the number that it has dropped.
func keepWorst[T any](items []T, n int, level func(T) consoleapi.Level) (_ []T, more int) {
	if len(items) <= n {
		return items, 0
	}
	problems := 0
	for _, item := range items {
		if isProblem(level(item)) {
			problems++
		}
	}
	room := map[bool]int{true: min(problems, n), false: n - min(problems, n)}
	kept := make([]T, 0, n)
	for _, item := range items {
		if problem := isProblem(level(item)); room[problem] > 0 {
			room[problem]--
			kept = append(kept, item)
		}
	}
	return kept, len(items) - n
}

func isProblem(level consoleapi.Level) bool {
	return level == consoleapi.LevelWarning || level == consoleapi.LevelCritical
}

func levelOf(severity health.Severity) consoleapi.Level {
	switch severity {
	case health.SeverityCritical:
		return consoleapi.LevelCritical
	case health.SeverityInfo:
		return consoleapi.LevelInfo
	}
	return consoleapi.LevelWarning
}

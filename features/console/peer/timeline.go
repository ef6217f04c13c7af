package peer

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
)

// history is the merged timeline of the peers.
type history struct {
	// entries has the newest first, and samples the oldest of each peer.
	entries []timeline.Entry
	samples map[string][]timeline.Sample
	gaps    []string
	// silentPeers is set if a peer has not answered.
	silentPeers bool
}

func mergeHistories(byPeer map[string]timeline.History, gaps []string) history {
	h, entries := history{samples: map[string][]timeline.Sample{}, gaps: gaps, silentPeers: len(gaps) > 0}, map[string][]timeline.Entry{}
	for name, one := range byPeer {
		entries[name] = one.Entries
		h.samples[name] = slices.SortedFunc(slices.Values(one.Samples), func(x, y timeline.Sample) int { return cmp.Compare(x.Time, y.Time) })
		for _, problem := range one.Problems {
			h.gaps = append(h.gaps, fmt.Sprintf("In the timeline of %s, %s.", name, problem))
		}
	}
	h.entries = timeline.Merge(entries)
	return h
}

func (b *builder) addTimeline(ctx context.Context) {
	b.denyUnlistable(timelineResources...)
	if b.seesNothing() {
		return
	}
	all := b.history.get(ctx, none{})
	if !b.knownByNow("the timeline", all.err) {
		return
	}
	t, entries := &consoleapi.Timeline{Checked: all.checked}, all.value.entries
	if b.site {
		for _, gap := range all.value.gaps {
			b.addGap(gap)
		}
		t.Series = b.seriesOf(all.value)
	} else {
		if len(all.value.gaps) > 0 {
			b.addGap("Some entries of the timeline may be missing.")
		}
		entries = b.memberEntries(entries)
	}
	for _, e := range entries {
		switch {
		case b.query.Namespace != "" && e.Namespace != b.query.Namespace:
		case len(t.Entries) < b.entries:
			t.Entries = append(t.Entries, consoleapi.Entry{
				Time: e.Time, Kind: string(e.Kind), Warning: e.Warning, Namespace: e.Namespace, Object: e.Object, Message: e.Message, User: e.User, Peer: e.Peer,
			})
		default:
			t.More++
		}
	}
	b.page.Timeline = t
}

func (b *builder) seriesOf(h history) (all []consoleapi.PeerSeries) {
	for _, name := range slices.Sorted(maps.Keys(h.samples)) {
		series, samples := consoleapi.PeerSeries{Peer: name}, h.samples[name]
		for _, sample := range samples[max(0, len(samples)-b.samples):] {
			series.Samples = append(series.Samples, consoleapi.Sample(sample))
		}
		all = append(all, series)
	}
	return all
}

// timelineResources are what a team member must be allowed to list, to see the timeline of a namespace.
var timelineResources = []consoleapi.Resource{podResource, eventResource}

// maySeeChange is false for the change of an object that is not among those that the user is known to be able to list.
func (b *builder) maySeeChange(e timeline.Entry) bool {
	if e.Kind != timeline.KindChange && e.Kind != timeline.KindAutomation {
		return true
	}
	resource, _, _ := strings.Cut(e.Object, " ")
	return slices.ContainsFunc(b.namespaces[e.Namespace], func(r consoleapi.Resource) bool { return r.Name == resource })
}

func (b *builder) memberEntries(all []timeline.Entry) (visible []timeline.Entry) {
	namespaces, err := b.Sources.namespaces()
	b.known("the namespaces", err)
	byNamespace := map[string][]timeline.Entry{}
	for _, e := range all {
		if b.selected(e.Namespace, podResource) && b.mayList(e.Namespace, eventResource) && b.maySeeChange(e) {
			e.Peer = ""
			byNamespace[e.Namespace] = append(byNamespace[e.Namespace], e)
		}
	}
	for _, namespace := range namespaces {
		visible = append(visible, timeline.ForNamespace(byNamespace[namespace.Name], string(namespace.UID))...)
	}
	slices.SortStableFunc(visible, func(x, y timeline.Entry) int {
		return cmp.Or(y.Time.Compare(x.Time), cmp.Compare(x.Namespace, y.Namespace))
	})
	return visible
}

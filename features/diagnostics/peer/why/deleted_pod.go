package why

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
)

const (
	// maxListed limits the exits, and the Events, of an answer.
	maxListed = 5
	// requestDelay is how long after a deletion its request can be recorded.
	requestDelay = 2 * time.Second
	// changePeriod is how long before a deletion a change of another object is worth mentioning.
	changePeriod = time.Hour
)

// podRecord is what the timeline has about the last pod with a name. Its lists have the newest entry first.
type podRecord struct {
	workload string
	// deletion has a zero time if it is not recorded.
	deletion                        timeline.Entry
	exits, kills, events, evictions []timeline.Entry
	// requests are users' deletions of the pod, and changes are their changes of objects that can end it.
	requests, changes []timeline.Entry
}

// describeDeletedPod returns false if the entries, which have the newest first, say nothing about the pod. gaps has the
// peers whose entries are missing.
func describeDeletedPod(q peer.WhyQuery, entries []timeline.Entry, gaps []string) (peer.Why, bool) {
	r := readPodRecord(q.Namespace+"/"+q.Name, entries)
	if r.deletion.Time.IsZero() && len(r.exits)+len(r.kills)+len(r.events)+len(r.evictions)+len(r.requests) == 0 {
		return peer.Why{}, false
	}
	lines := []string{fmt.Sprintf("Pod %s/%s no longer exists.", q.Namespace, q.Name)}
	if r.workload != "" {
		lines[0] += " It belonged to " + r.workload + "."
	}
	lines = append(lines, r.describeDeletion()...)
	if len(r.exits) == 0 { // Otherwise the exits include the OOM kills.
		r.exits = r.kills
	}
	lines = append(lines, describeList(r.exits, "Its last failed exits:", "No failed exit is recorded.")...)
	lines = append(lines, describeList(newestOfEachMessage(r.events), "Its last warning events:", "No warning event is recorded.")...)
	if len(gaps) > 0 {
		lines = append(lines, "This may be incomplete, because the entries of "+strings.Join(gaps, ", ")+" could not be read.")
	}
	lines = append(lines, "To read the logs that its node still has, run:", fmt.Sprintf("kubectl tripod logs pod/%s -n %s", q.Name, q.Namespace))
	for i, line := range lines { // Users choose some of the text, and it goes to a terminal.
		lines[i] = strings.Join(strings.FieldsFunc(line, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }), " ")
	}
	return peer.Why{Kind: strings.ToLower(q.Kind), Namespace: q.Namespace, Name: q.Name, By: "timeline", Waits: []peer.WhyWait{}, Explanation: lines}, true
}

// readPodRecord leaves out the earlier pods with the same name, such as those of a StatefulSet.
func readPodRecord(pod string, entries []timeline.Entry) (r podRecord) {
	uid := ""
	var created, predecessorEnd time.Time
	for _, e := range entries {
		if e.Object == "pod "+pod && e.Kind != timeline.KindEvent { // An Event can come after its pod has been replaced.
			if uid == "" {
				uid, created = e.UID, e.Created
			}
			if e.Kind == timeline.KindDeletion && e.UID != uid && predecessorEnd.IsZero() {
				predecessorEnd = e.Time.Add(requestDelay)
			}
		}
	}
	for _, e := range entries {
		// Requests have no UID, and can outlast the entry of the deletion that they caused.
		isEarlier := e.Time.Before(created) || e.Time.Before(predecessorEnd)
		if e.UID != "" && uid != "" && e.UID != uid || e.UID == "" && isEarlier {
			continue
		}
		r.workload = cmp.Or(r.workload, e.Workload)
		switch {
		case e.Object == "pods "+pod:
			if e.Message == "Deleted" {
				r.requests = append(r.requests, e)
			}
		case e.Object != "pod "+pod:
			r.changes = append(r.changes, e)
		case e.Kind == timeline.KindDeletion:
			r.deletion = e
		case e.Kind == timeline.KindExit:
			r.exits = append(r.exits, e)
		case e.Kind == timeline.KindOOM:
			r.kills = append(r.kills, e)
		case e.Kind == timeline.KindEvent:
			r.events = append(r.events, e)
		case e.Kind == timeline.KindEviction:
			r.evictions = append(r.evictions, e)
		}
	}
	return r
}

func (r podRecord) describeDeletion() (lines []string) {
	if len(r.evictions) > 0 {
		lines = append(lines, describeEntry(r.evictions[0]))
	}
	if len(r.requests) > 0 {
		first := r.requests[len(r.requests)-1]
		lines = append(lines, fmt.Sprintf("%s Its deletion was requested by %s.", timestamp(first), first.User))
	}
	if r.deletion.Time.IsZero() {
		return append(lines, "The time at which it was removed is not recorded.")
	}
	lines = append(lines, describeEntry(r.deletion))
	if len(lines) > 1 {
		return lines
	}
	lines = append(lines, "No user's request to delete this pod is recorded. Controllers delete pods in a rollout or a scale-down, and with their owner or namespace.")
	for _, change := range r.changes {
		age := r.deletion.Time.Sub(change.Time)
		creation := strings.HasPrefix(change.Message, "Created")
		if age > -requestDelay && age < changePeriod && !creation {
			return append(lines, fmt.Sprintf("The last related change before that was at %s by %s: %s (%s).", timestamp(change), change.User, change.Message, change.Object))
		}
	}
	return lines
}

func newestOfEachMessage(entries []timeline.Entry) []timeline.Entry {
	seen := map[string]bool{}
	return slices.DeleteFunc(entries, func(e timeline.Entry) bool {
		repeated := seen[e.Message]
		seen[e.Message] = true
		return repeated
	})
}

// describeList returns the newest entries, in the order in which they happened.
func describeList(entries []timeline.Entry, heading, none string) []string {
	if len(entries) == 0 {
		return []string{none}
	}
	lines := []string{heading}
	for _, e := range slices.Backward(entries[:min(len(entries), maxListed)]) {
		lines = append(lines, describeEntry(e))
	}
	return lines
}

func describeEntry(e timeline.Entry) string { return timestamp(e) + " " + e.Message + "." }

func timestamp(e timeline.Entry) string { return e.Time.UTC().Format(time.RFC3339) }

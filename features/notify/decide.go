package notify

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
)

// CheckInterval is the time between two calls of Decide. The settle times are a little below its multiples.
const CheckInterval = 10 * time.Second

const (
	// endTime is how long a warning must be gone before its end is announced. flappingEndTime replaces it for a warning
	// that has returned within that time.
	endTime         = 28 * time.Second
	flappingEndTime = 30 * time.Minute
	// warmUpTime is how long a new leader's checks may take to find a problem again.
	warmUpTime = 10 * time.Minute
	// relayWarmUpTime is how long a node that was away may take to report a problem again, and the peers to relay it.
	relayWarmUpTime = 15 * time.Minute
	// consequenceWindow is how long after a host's loss a warning without a host may still follow from it.
	consequenceWindow = 20 * time.Minute
	// noticeTime is the longest that the leader may take to notice a lost host or planned work.
	noticeTime = 3 * time.Minute
	// recoveryTime is how long a consequence may outlast its cause, and how long a host may take to start.
	recoveryTime = 5 * time.Minute
	// coldStartWindow is the time after a start in which the checks notice a host that has not started.
	coldStartWindow = 90 * time.Second
	// maxPlannedOutage limits how long planned work excuses a host.
	maxPlannedOutage = 30 * time.Minute
	// maxRelapses is how often a host may be briefly absent again, before it is announced at once. It may be crashing.
	maxRelapses = 4
	// After maxHourlyMessages in an hour, all but the site's critical warnings are collected for batchInterval.
	maxHourlyMessages = 20
	batchInterval     = 10 * time.Minute
	// summaryTime is the time of day of the summary, in UTC.
	summaryTime = 6 * time.Hour

	// These keep the stored state small. Further warnings are tracked as one for each code.
	maxAnnouncedBytes   = 192 << 10
	maxAnnouncedPerCode = 100
	maxRemembered       = 500
	overflowSubject     = "further warnings"
	// overflowInterval is the least time between two messages about the further warnings of one code.
	overflowInterval = 10 * time.Minute
)

// Observation is the leader's view of the site at one moment.
type Observation struct {
	Now      time.Time
	Site     string
	Warnings []health.Warning
	// Complete is set if all checks have just run. Unchecked has the peers whose own warnings are missing.
	Complete  bool
	Unchecked []string
	// NotReady has the nodes that report nothing, also those that are off on purpose and so have no warning.
	NotReady []string
	// ServingSince is the earliest time at which a peer began to serve after its start, or after a loss of the quorum.
	ServingSince time.Time
	// StartedPeers has the hosts whose controld has led or answered since this peer began to serve.
	StartedPeers []string
	Work         PlannedWork
	Silences     Silences
}

// PlannedWork is what an operator has asked for.
type PlannedWork struct {
	// Running is set during any work that restarts something. AnyPeer and AnyHost are set if it does not say where.
	Running, AnyPeer, AnyHost bool
	// Restarting and SwitchedOff have the names of hosts.
	Restarting, SwitchedOff map[string]bool
}

// State is the part of a Decider that survives a failover. Its maps are indexed by the keys of problems.
type State struct {
	Announced map[string]Announcement `json:"announced,omitempty"`
	// Explained has the host whose outage explains a warning.
	Explained map[string]string `json:"explained,omitempty"`
	// Ended has the recent ends, to recognize a warning that flaps.
	Ended       map[string]time.Time `json:"ended,omitempty"`
	LastSummary time.Time            `json:"lastSummary,omitzero"`
	// WorkBegan is when the planned work began that is running or has just ended.
	WorkBegan time.Time `json:"workBegan,omitzero"`
}

// Announcement is a warning whose beginning was announced, and whose end was not.
type Announcement struct {
	health.Warning
	At       time.Time `json:"at"`
	Flapping bool      `json:"flapping,omitempty"`
}

// Decider turns a series of observations into messages. It has no clock and does no I/O, so its results depend only on
// the State with which it starts and on the observations.
type Decider struct {
	state             *State
	started, lastWork time.Time
	// firstSeen has the current problems, and absentSince the announced ones that have gone.
	firstSeen, absentSince map[string]time.Time
	// inherited has the announced problems that only an earlier leader has seen.
	inherited map[string]bool
	outages   map[string]*outage
	// lastAway has when the host of each announced, relayed problem was last absent.
	lastAway map[string]time.Time
	// sent has the times of the last hour's messages, except those that could not wait for a batch.
	sent []time.Time
}

// outage is the absence of a host. It is kept for recoveryTime after its end.
type outage struct {
	began, lastSeen time.Time
	// lastPlanned is when planned work last excused the absence.
	lastPlanned time.Time
	// isBack is set while the host is present, and relapses counts its further unplanned absences.
	isBack   bool
	relapses int
}

// NewDecider returns a Decider for one leadership term, which updates state.
func NewDecider(state *State, now time.Time) *Decider {
	if state.Announced == nil {
		state.Announced = map[string]Announcement{}
	}
	if state.Explained == nil {
		state.Explained = map[string]string{}
	}
	if state.Ended == nil {
		state.Ended = map[string]time.Time{}
	}
	d := &Decider{
		state: state, started: now, firstSeen: map[string]time.Time{}, absentSince: map[string]time.Time{},
		inherited: map[string]bool{}, outages: map[string]*outage{}, lastAway: map[string]time.Time{},
	}
	for key, a := range state.Announced {
		d.inherited[key] = true
		if isHostDown(a.Code) && a.Host != "" {
			d.outages[a.Host] = &outage{began: a.At, lastSeen: now}
		}
	}
	for _, host := range state.Explained {
		if d.outages[host] == nil {
			d.outages[host] = &outage{began: now.Add(-consequenceWindow), lastSeen: now}
		}
	}
	return d
}

// Unsettled reports whether a warning has just appeared or gone, so that the next observation should be complete.
func (d *Decider) Unsettled(now time.Time) bool {
	for _, times := range []map[string]time.Time{d.firstSeen, d.absentSince} {
		for _, t := range times {
			if now.Sub(t) < time.Minute && t.After(d.started) {
				return true
			}
		}
	}
	return false
}

// Decide returns at most one message of each kind.
func (d *Decider) Decide(o Observation) (messages []Message) {
	current := problems(o.Warnings)
	d.track(o, current)
	d.sent = slices.DeleteFunc(d.sent, func(t time.Time) bool { return o.Now.Sub(t) >= time.Hour })
	collecting := len(d.sent) >= maxHourlyMessages && o.Now.Sub(d.sent[len(d.sent)-1]) < batchInterval
	if ended := d.end(o, current, collecting); len(ended) > 0 {
		messages = append(messages, NewMessage(Ended, o.Site, o.Now, ended))
	}
	if began := d.begin(o, current, collecting); len(began) > 0 {
		var notes []string
		if slices.ContainsFunc(began, func(w health.Warning) bool { return isHostDown(w.Code) }) {
			notes = append(notes, "Warnings that follow from a missing host are not sent separately. `controld status` lists them.")
		}
		messages = append(messages, NewMessage(Began, o.Site, o.Now, began, notes...))
	}
	if !collecting {
		d.sent = append(d.sent, slices.Repeat([]time.Time{o.Now}, len(messages))...)
	}
	if d.summaryDue(o) {
		d.state.LastSummary = o.Now.UTC()
		messages = append(messages, summary(o))
	}
	return messages
}

// problems returns the most urgent warning of each problem. Of a host's two, it prefers that of the peer.
func problems(warnings []health.Warning) map[string]health.Warning {
	found := map[string]health.Warning{}
	for _, w := range health.Problems(warnings) {
		key := keyOf(w)
		other, exists := found[key]
		if w.Code != health.QuorumLost && (!exists || w.Code == health.PeerUnreachable || w.Severity.Rank() < other.Severity.Rank()) {
			found[key] = w
		}
	}
	return found
}

// track updates the ages of the problems and of the outages.
func (d *Decider) track(o Observation, current map[string]health.Warning) {
	if o.Work.Running {
		d.lastWork, d.state.WorkBegan = o.Now, cmp.Or(d.state.WorkBegan, o.Now.UTC())
	} else if o.Now.Sub(d.lastWork) >= recoveryTime {
		d.state.WorkBegan = time.Time{}
	}
	for key, w := range current {
		if _, known := d.firstSeen[key]; !known {
			d.firstSeen[key] = o.Now
		}
		delete(d.inherited, key)
		if isHostDown(w.Code) {
			planned := o.Work.Restarting[w.Host] || o.Work.AnyHost || o.Work.AnyPeer && w.Code == health.PeerUnreachable
			d.trackOutage(w.Host, o.Now, planned && o.Now.Sub(d.firstSeen[key]) < maxPlannedOutage)
		}
	}
	for host := range o.Work.SwitchedOff {
		d.trackOutage(host, o.Now, true)
	}
	isGone := func(key string) bool { _, exists := current[key]; return !exists }
	maps.DeleteFunc(d.firstSeen, func(key string, _ time.Time) bool { return isGone(key) })
	for host, outage := range d.outages {
		if o.Now.Sub(outage.lastSeen) >= recoveryTime {
			delete(d.outages, host)
		} else if outage.lastSeen.Before(o.Now) {
			outage.isBack, outage.lastPlanned = true, time.Time{} // Its next absence needs its own excuse.
		}
	}
	maps.DeleteFunc(d.state.Explained, func(_, host string) bool { return d.outages[host] == nil })
	maps.DeleteFunc(d.state.Ended, func(_ string, t time.Time) bool { return o.Now.Sub(t).Abs() >= flappingEndTime })
}

func (d *Decider) trackOutage(host string, now time.Time, planned bool) {
	if d.outages[host] == nil {
		d.outages[host] = &outage{began: now}
	}
	o := d.outages[host]
	if planned {
		o.lastPlanned = now
	} else if o.isBack {
		o.relapses++
	}
	o.lastSeen, o.isBack = now, false
}

// begin records and returns the warnings to announce.
func (d *Decider) begin(o Observation, current map[string]health.Warning, collecting bool) (began []health.Warning) {
	size, counts := 0, map[health.Code]int{}
	for _, a := range d.state.Announced {
		size += warningSize(a.Warning)
		counts[a.Code]++
	}
	recentHost, before := d.recentOutage(o.Now), maps.Clone(d.state.Announced)
	for _, key := range slices.Sorted(maps.Keys(current)) {
		w := current[key]
		earlier, announced := d.state.Announced[key]
		if announced && w.Severity.Rank() >= earlier.Severity.Rank() {
			continue
		}
		if !announced && d.explain(key, w, recentHost, o.Now) || !d.isDue(key, w, o) {
			continue
		}
		if collecting && (w.Severity != health.SeverityCritical || w.IsTenant()) {
			continue
		}
		stored := shorten(w)
		stored.Message, stored.NextStep = health.Truncate(w.Message, maxNameBytes), ""
		overflow, overflows := before[overflowKey(w.Code)]
		switch {
		case announced:
		case overflows && (!w.Since.After(overflow.Since) || o.Now.Sub(overflow.At).Abs() < overflowInterval):
			continue
		case size >= maxAnnouncedBytes || counts[w.Code] >= maxAnnouncedPerCode:
			key, stored = overflowKey(w.Code), health.Warning{Code: w.Code, Severity: w.Severity, Subject: overflowSubject, Message: "too many to track each"}
			if stored.Since = d.state.Announced[key].Since; w.Since.After(stored.Since) { // Only a later one is news.
				stored.Since = w.Since
			}
		default:
			size += warningSize(stored)
			counts[w.Code]++
		}
		_, flapping := d.state.Ended[key]
		d.state.Announced[key] = Announcement{Warning: stored, At: o.Now.UTC(), Flapping: flapping}
		began = append(began, w)
	}
	return began
}

func overflowKey(code health.Code) string { return "overflow/" + string(code) }

// recentOutage returns a host that was lost within consequenceWindow, or "". It prefers one that is still missing.
func (d *Decider) recentOutage(now time.Time) (found string) {
	for _, host := range slices.Sorted(maps.Keys(d.outages)) {
		if o := d.outages[host]; now.Sub(o.began) < consequenceWindow && (found == "" || o.lastSeen.After(d.outages[found].lastSeen)) {
			found = host
		}
	}
	return found
}

// explain reports whether an outage explains w: that of its own host, of a host that it names, or else a recent one.
func (d *Decider) explain(key string, w health.Warning, recentHost string, now time.Time) bool {
	canFollow := isConsequence(w.Code)
	if w.Host != "" {
		return canFollow && d.outages[w.Host] != nil
	}
	if isWorkload(w.Code) { // It may have another cause, and a lost host does not say which workloads stay down. So it only waits.
		return recentHost != "" && now.Sub(d.firstSeen[key]) < consequenceWindow && !d.precedesOutages(w)
	}
	host := d.state.Explained[key]
	if host == "" && (canFollow || w.Code == health.BackupFailing) {
		named := words(w.Message)
		if i := slices.IndexFunc(named, func(word string) bool { return d.outages[word] != nil }); i >= 0 {
			host = named[i]
		} else if canFollow {
			host = recentHost
		}
	}
	if host != "" && len(d.state.Explained) < maxRemembered {
		d.state.Explained[key] = host
	}
	return host != ""
}

// failedBefore reports whether w is about a workload that was already failing at t.
func failedBefore(w health.Warning, t time.Time) bool {
	return isWorkload(w.Code) && !w.Since.IsZero() && t.Sub(w.Since) > noticeTime
}

func (d *Decider) precedesOutages(w health.Warning) bool {
	for _, o := range d.outages {
		if !failedBefore(w, o.began) {
			return false
		}
	}
	return true
}

// isDue reports whether w has settled, and neither planned work, a start nor a silence holds it back.
func (d *Decider) isDue(key string, w health.Warning, o Observation) bool {
	age := o.Now.Sub(d.firstSeen[key])
	starting := o.Now.Sub(o.ServingSince) < recoveryTime
	working := o.Now.Sub(d.lastWork) < recoveryTime
	settled := age >= settleTime(w.Code, starting || working || len(d.outages) > 0) || isHostDown(w.Code) && d.outages[w.Host].relapses >= maxRelapses
	switch {
	case !settled, o.Silences.Cover(w, o.Now):
		return false
	case isHostDown(w.Code):
		hasNotStarted := starting && w.Since.Sub(o.ServingSince) < coldStartWindow
		if w.Code == health.PeerUnreachable && slices.Contains(o.StartedPeers, w.Host) {
			hasNotStarted = false
		}
		return !hasNotStarted && o.Now.Sub(d.outages[w.Host].lastPlanned) >= recoveryTime
	case !isConsequence(w.Code):
		return true
	case working:
		return age >= plannedDelay(w) || failedBefore(w, d.state.WorkBegan)
	}
	return !starting
}

// end records and returns the announced warnings that have ended.
func (d *Decider) end(o Observation, current map[string]health.Warning, collecting bool) (ended []health.Warning) {
	blind, present := blindSpots{hosts: map[string]bool{}, codes: map[health.Code]bool{}}, map[string]bool{}
	for key, w := range current {
		blind.add(w)
		_, announced := d.state.Announced[key]
		if present[key] = true; !announced {
			present[overflowKey(w.Code)] = true
		}
	}
	for _, host := range slices.Concat(o.Unchecked, o.NotReady) {
		blind.hosts[host] = true
	}
	for host, outage := range d.outages {
		if outage.lastSeen.Equal(o.Now) {
			blind.hosts[host] = true
		}
	}
	for _, key := range slices.Sorted(maps.Keys(d.state.Announced)) {
		a := d.state.Announced[key]
		if blind.hosts[a.Host] && relayOf(a.Code) != health.RelayNever {
			d.lastAway[key] = o.Now
		}
		hidden := blind.hide(a.Warning) || o.Now.Sub(d.lastAway[key]) < relayWarmUpTime || d.inherited[key] && o.Now.Sub(d.started) < warmUpTime
		if isHostDown(a.Code) {
			hidden = o.Work.SwitchedOff[a.Host] || slices.Contains(o.Unchecked, a.Host) && a.Code == health.PeerUnreachable
		}
		if present[key] || hidden {
			delete(d.absentSince, key)
			continue
		}
		if _, known := d.absentSince[key]; !known {
			d.absentSince[key] = o.Now
		}
		if absent := o.Now.Sub(d.absentSince[key]); !o.Complete || collecting || absent < endTime || a.Flapping && absent < flappingEndTime {
			continue
		}
		delete(d.state.Announced, key)
		delete(d.absentSince, key)
		delete(d.inherited, key)
		delete(d.lastAway, key)
		if len(d.state.Ended) < maxRemembered {
			d.state.Ended[key] = o.Now.UTC()
		}
		ended = append(ended, a.Warning)
	}
	return ended
}

// summaryDue reports whether summaryTime has passed since the last summary. It waits until a new leader knows the site.
func (d *Decider) summaryDue(o Observation) bool {
	const day = 24 * time.Hour
	if last := d.state.LastSummary; last.IsZero() || last.Sub(o.Now) > day { // The clock may have been wrong.
		d.state.LastSummary = o.Now.UTC()
	}
	due := d.state.LastSummary.Add(-summaryTime).Truncate(day).Add(day + summaryTime)
	return !o.Now.Before(due) && o.Now.Sub(d.started) >= warmUpTime && (o.Complete || o.Now.Sub(due) >= warmUpTime)
}

// summary lists all current warnings, also those that were not announced.
func summary(o Observation) Message {
	notes := []string{"The site sends this summary every day. If one is missing, check the site and its notifications."}
	if !o.Complete || len(o.Unchecked) > 0 {
		notes = append(notes, "Not all checks have just run, so `controld status` may know more.")
	}
	if count := len(o.Silences.Active(o.Now)); count > 0 {
		notes = append(notes, fmt.Sprintf("Active silences: %d. `controld notify` lists them.", count))
	}
	return NewMessage(Summary, o.Site, o.Now, slices.Collect(maps.Values(problems(o.Warnings))), notes...)
}

package report

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
)

// Input is what a report is made from. Any part may be missing.
type Input struct {
	Time     time.Time
	Status   peer.Status
	Warnings []health.Warning
	Nodes    []*corev1.Node
	// PodCounts and Usage are indexed by node name. PodCounts is nil if the pods are unknown.
	PodCounts map[string]int
	Usage     map[string]corev1.ResourceList
	// Histories is indexed by peer name.
	Histories map[string]timeline.History
	// Gaps has a sentence for each part that could not be collected.
	Gaps []string
	// RedactionError is set if some secret values are unknown. Text that could quote them is then left out.
	RedactionError error
}

// pageData is the JSON that the page's script reads.
type pageData struct {
	Time     time.Time        `json:"time"`
	Source   string           `json:"source"`
	Cluster  string           `json:"cluster"`
	Version  string           `json:"version"`
	Gaps     []string         `json:"gaps,omitempty"`
	Warnings []warningGroup   `json:"warnings,omitempty"`
	Peers    []hostRow        `json:"peers,omitempty"`
	Nodes    []hostRow        `json:"nodes,omitempty"`
	Entries  []timeline.Entry `json:"entries,omitempty"`
	Series   []peerSeries     `json:"series,omitempty"`
	Backups  []backupRow      `json:"backups,omitempty"`
}

// backupRow describes the backups of the whole site or of one volume.
type backupRow struct {
	Name     string    `json:"name"`
	Outcome  string    `json:"outcome,omitempty"`
	LastGood time.Time `json:"lastGood,omitzero"`
}

// warningGroup holds the warnings that have the same code and severity.
type warningGroup struct {
	Title string `json:"title"`
	// Total can be larger than len(Items).
	Total int              `json:"total"`
	Items []health.Warning `json:"items"`
}

const maxWarningsPerGroup = 200

type peerSeries struct {
	Peer    string            `json:"peer"`
	Samples []timeline.Sample `json:"samples,omitempty"`
}

func newPageData(in Input) pageData {
	warnings := slices.Clone(in.Warnings)
	for i, w := range warnings {
		// Nodes choose these times, and one that cannot be encoded would leave the whole page empty.
		if _, err := w.Since.MarshalJSON(); err != nil {
			warnings[i].Since = time.Time{}
		}
	}
	health.Sort(warnings)
	byHost := map[string][]health.Warning{}
	for _, w := range health.Problems(warnings) {
		byHost[w.Host] = append(byHost[w.Host], w)
	}
	d := pageData{
		Time: in.Time, Source: in.Status.Name, Cluster: in.Status.ClusterID, Version: in.Status.Version,
		Gaps: slices.Clone(in.Gaps), Warnings: groupWarnings(warnings),
	}
	for _, p := range in.Status.Peers {
		d.Peers = append(d.Peers, peerRow(p, in).withWarnings(byHost[p.Name]))
	}
	for _, node := range in.Nodes {
		d.Nodes = append(d.Nodes, nodeRow(node, in).withWarnings(byHost[node.Name]))
	}
	if b := in.Status.Backup; b != nil {
		d.Backups = []backupRow{{Name: "(complete set)", LastGood: b.LastGood}}
		for _, v := range b.Volumes {
			d.Backups = append(d.Backups, backupRow{Name: v.Key(), Outcome: string(v.Outcome), LastGood: v.LastGood})
		}
	}
	entries := map[string][]timeline.Entry{}
	for _, name := range slices.Sorted(maps.Keys(in.Histories)) {
		history := in.Histories[name]
		entries[name] = history.Entries
		samples := slices.SortedFunc(slices.Values(history.Samples), func(a, b timeline.Sample) int { return cmp.Compare(a.Time, b.Time) })
		d.Series = append(d.Series, peerSeries{name, samples})
		for _, problem := range history.Problems {
			d.Gaps = append(d.Gaps, fmt.Sprintf("In the timeline of %s, %s.", name, problem))
		}
	}
	d.Entries = timeline.Merge(entries)
	if in.RedactionError != nil {
		d.omitDetails()
		d.Gaps = append(d.Gaps, fmt.Sprintf("The details of messages are left out, because not all secret values could be read for redaction: %v", in.RedactionError))
	}
	return d
}

func (d *pageData) omitDetails() {
	for _, group := range d.Warnings {
		for i := range group.Items {
			group.Items[i].Message = group.Title
		}
	}
	for i := range d.Entries {
		d.Entries[i].Message, _, _ = strings.Cut(d.Entries[i].Message, ": ")
	}
}

func groupWarnings(sorted []health.Warning) []warningGroup {
	var groups []warningGroup
	for i, w := range sorted {
		if i == 0 || w.Code != sorted[i-1].Code || w.Severity != sorted[i-1].Severity {
			groups = append(groups, warningGroup{Title: w.Title()})
		}
		group := &groups[len(groups)-1]
		if group.Total++; group.Total <= maxWarningsPerGroup {
			group.Items = append(group.Items, w)
		}
	}
	return groups
}

// scrub redacts and shortens all free text. It leaves constants such as kinds and severities alone, because a Secret
// may hold the same word and the script depends on them.
func (d *pageData) scrub(redact func(string) string) {
	apply := func(texts ...*string) {
		for _, text := range texts {
			*text = timeline.Truncate(redact(*text))
		}
	}
	apply(&d.Source, &d.Cluster, &d.Version)
	for i := range d.Gaps {
		apply(&d.Gaps[i])
	}
	for _, group := range d.Warnings {
		for i := range group.Items {
			w := &group.Items[i]
			apply(&w.Host, &w.Subject, &w.Message, &w.NextStep)
		}
	}
	for _, rows := range [][]hostRow{d.Peers, d.Nodes} {
		for i := range rows {
			apply(&rows[i].Name, &rows[i].Address, &rows[i].Version, &rows[i].Problems)
		}
	}
	for i := range d.Entries {
		e := &d.Entries[i]
		apply(&e.Object, &e.Message, &e.User, &e.Peer, &e.Namespace, &e.Workload, &e.UID)
	}
	for i := range d.Backups {
		apply(&d.Backups[i].Name)
	}
	for i := range d.Series {
		apply(&d.Series[i].Peer)
	}
}

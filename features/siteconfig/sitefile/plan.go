package sitefile

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/features/siteconfig/nodesettings"
	"github.com/tripod-cluster/tripod/features/siteconfig/sections"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Report says how a site differs from a file.
type Report struct {
	// Differences are in the order in which they are applied.
	Differences []Difference `json:"differences"`
	// RestartKeys are the settings for which the peers restart.
	RestartKeys []string `json:"restartKeys,omitempty"`
	// Waiting says what follows when more hosts have joined.
	Waiting []string `json:"waiting,omitempty"`
	// Removals are the entries that the site has, and that a map or list of the file lacks.
	Removals []string `json:"removals,omitempty"`
	// APIOutage is set if the peers restart, and are too few to keep the API available.
	APIOutage bool `json:"apiOutage,omitempty"`
	// NotInEffect says which hosts do not run with the stored values. Only ReadRollout sets it.
	NotInEffect []string `json:"notInEffect,omitempty"`
	// Warnings describe changes that are probably a mistake.
	Warnings []string `json:"warnings,omitempty"`
	// Notes are no drift.
	Notes []string `json:"notes,omitempty"`
}

// Drift reports whether the site differs from the file.
func (r Report) Drift() bool { return len(r.Differences)+len(r.Waiting)+len(r.NotInEffect) > 0 }

// Disruptions says in whole sentences why the plan needs a confirmation even without a terminal.
func (r Report) Disruptions() (sentences []string) {
	if len(r.Removals) > 0 {
		sentences = append(sentences, "The file removes "+strings.Join(r.Removals, ", ")+".")
	}
	if r.APIOutage {
		sentences = append(sentences, "The API is unavailable during each restart, because the site has fewer than three peers.")
	}
	return sentences
}

// Print writes the report as text.
func (r Report) Print(w io.Writer) error {
	var text strings.Builder
	for _, d := range r.Differences {
		fmt.Fprintf(&text, "%s: %s\n", d.Key, d.Description)
		for line := range strings.Lines(d.Detail) {
			fmt.Fprintf(&text, "    %s\n", strings.TrimRight(line, "\r\n"))
		}
	}
	if len(r.RestartKeys) > 0 {
		fmt.Fprintf(&text, "The peers restart one at a time for %s. If one does not serve, the old values return.\n", strings.Join(r.RestartKeys, ", "))
	}
	for _, line := range r.Disruptions() {
		fmt.Fprintln(&text, line)
	}
	for _, line := range r.Warnings {
		fmt.Fprintf(&text, "warning: %s\n", line)
	}
	for _, line := range r.NotInEffect {
		fmt.Fprintf(&text, "not in effect: %s\n", line)
	}
	for _, line := range r.Waiting {
		fmt.Fprintf(&text, "waiting: %s\n", line)
	}
	for _, line := range r.Notes {
		fmt.Fprintf(&text, "note: %s\n", line)
	}
	_, err := io.WriteString(w, text.String())
	return err
}

// Plan is what it takes to make a site equal to a file.
type Plan struct {
	Report

	admin   hostapi.Target
	desired *Desired
	steps   []sections.Step
}

// Compare reads the site through the peer with the state directory stateDir. It changes nothing, and asks no node. adjust,
// unless it is nil, may replace values of the file's sections.
func Compare(ctx context.Context, admin hostapi.Target, in Input, stateDir string, adjust func(*sections.Sections)) (*Plan, error) {
	site, err := readSite(ctx, admin)
	if err != nil {
		return nil, err
	}
	desired, err := in.Parse(stateDir, site.Settings)
	if err != nil {
		return nil, err
	}
	if adjust != nil {
		adjust(&desired.Sections)
	}
	changes, err := sections.Plan(ctx, admin, desired.Sections, in.Dir)
	if err != nil {
		return nil, desired.locateAnswer(err)
	}
	p := &Plan{Report: desired.compareSettings(site), admin: admin, desired: desired, steps: changes.Steps}
	for _, step := range changes.Steps {
		p.Differences = append(p.Differences, Difference{Key: step.Key, Description: step.Description, Detail: step.Effects})
		p.Removals = append(p.Removals, step.Removes...)
	}
	p.Warnings = changes.Warnings
	p.Waiting, p.Notes = changes.Waiting, append(p.Notes, changes.Notes...)
	return p, nil
}

func (d *Desired) compareSettings(site siteconfig.Site) Report {
	wanted := site.Settings.With(d.Settings)
	r := Report{Differences: []Difference{}, RestartKeys: site.Settings.NeedRestart(wanted)}
	r.Removals = removedNodeEntries(site.Settings.Get(siteconfig.NodesKey).Value, wanted.Get(siteconfig.NodesKey).Value)
	changed := site.Settings.Changed(wanted)
	var leftOut []string
	for _, key := range settingKeys() {
		_, isInFile := d.Settings[key]
		disputed := slices.IndexFunc(site.Disagreements, func(d siteconfig.Disagreement) bool { return d.Key == key })
		switch {
		case disputed >= 0 && isInFile:
			description := fmt.Sprintf("change from %s to %s on all peers", describeValues(site.Disagreements[disputed]), wanted.Get(key))
			r.Differences = append(r.Differences, Difference{Key: key, Description: description})
		case disputed >= 0:
			r.Notes = append(r.Notes, fmt.Sprintf("the peers differ in %s (%s): add the key to the file to decide", key, describeValues(site.Disagreements[disputed])))
		case slices.Contains(changed, key):
			r.Differences = append(r.Differences, describeChange(key, site.Settings.Get(key), wanted.Get(key))...)
		case !isInFile && !site.Settings.Get(key).Equal(siteconfig.Settings(nil).Get(key)):
			leftOut = append(leftOut, key)
		}
	}
	if len(leftOut) > 0 {
		r.Notes = append(r.Notes, "the file leaves out these keys, which keep the site's values and are not at their defaults: "+strings.Join(leftOut, ", "))
	}
	if len(d.fromSite) > 0 {
		r.Notes = append(r.Notes, fmt.Sprintf("these files are not in %s, so they keep the site's contents: %s", d.input.Dir, strings.Join(d.fromSite, ", ")))
	}
	return r
}

// maxConcurrentChecks limits the dry runs, which may ask nodes.
const maxConcurrentChecks = 8

// Check sends every change as a dry run, and reports all that fail.
func (p *Plan) Check(ctx context.Context) error {
	errs := make([]error, 1+len(p.steps))
	var group errgroup.Group
	group.SetLimit(maxConcurrentChecks)
	group.Go(func() error {
		var change siteconfig.Change
		change, errs[0] = hostapi.Call(hostapi.WithDryRun(ctx), p.admin, siteconfig.ChangeRoute, p.desired.Settings)
		p.RestartKeys = change.RestartKeys
		return nil
	})
	group.Go(func() error {
		p.noteBackupDirectory(ctx)
		return nil
	})
	for i, step := range p.steps {
		group.Go(func() error {
			errs[1+i] = withKey(step.Key, step.Check(ctx))
			return nil
		})
	}
	err := errors.Join(group.Wait(), errors.Join(errs...))
	if err == nil && p.restartsPeers() {
		progress, err := readProgress(ctx, p.admin)
		p.noteOutage(progress)
		return err
	}
	if err == nil || isAway(err) {
		return err
	}
	// A refusal has the same status as a missing quorum. Without the status, Retry takes it as final.
	return p.desired.Locate(errors.New(err.Error()))
}

func (p *Plan) restartsPeers() bool {
	return len(p.RestartKeys) > 0 || slices.ContainsFunc(p.steps, func(s sections.Step) bool { return s.Restarts })
}

// peersForQuorum is the number of peers that keeps a quorum while one of them restarts.
const peersForQuorum = 3

func (p *Plan) noteOutage(progress siteconfig.Progress) {
	p.APIOutage = p.restartsPeers() && len(progress.Peers) < peersForQuorum
}

// ReadRollout adds to the report the hosts that do not run with the stored values. Like Apply, it leaves out the nodes
// if the file has no section for them.
func (p *Plan) ReadRollout(ctx context.Context) error {
	var peers siteconfig.Progress
	var nodes nodesettings.Progress
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() (err error) {
		peers, err = readProgress(ctx, p.admin)
		return err
	})
	if _, hasNodes := p.desired.Settings[siteconfig.NodesKey]; hasNodes {
		group.Go(func() (err error) {
			nodes, err = hostapi.Call(ctx, p.admin, nodesettings.ProgressRoute, hostapi.None{})
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return fmt.Errorf("read whether the hosts run with the site's settings: %w", err)
	}
	p.noteOutage(peers)
	pending, unreachable := pendingPeers(peers)
	if pending != "" {
		p.NotInEffect = append(p.NotInEffect, "these peers have yet to apply the stored settings, or to restart for them: "+pending)
	}
	p.NotInEffect = append(p.NotInEffect, health.Messages(nodesettings.Progress{Failed: nodes.Failed, Pending: nodes.Pending}.Warnings())...)
	if len(unreachable) > 0 {
		p.Notes = append(p.Notes, "these peers are unreachable, and apply the settings when they return: "+strings.Join(unreachable, ", "))
	}
	if len(nodes.Offline) > 0 {
		p.Notes = append(p.Notes, "these nodes are not Ready, and apply their settings when they return: "+peer.SummarizeHosts(nodes.Offline))
	}
	return nil
}

// directoryTimeout limits the wait for a peer that is down, or whose mount hangs.
const directoryTimeout = 5 * time.Second

// noteBackupDirectory checks a new directory. A problem is no refusal, because the peer or its disk may come later.
func (p *Plan) noteBackupDirectory(ctx context.Context) {
	const key = "backupDirectory"
	var dir peer.BackupDirectory
	isChanged := slices.ContainsFunc(p.Differences, func(d Difference) bool { return strings.HasPrefix(d.Key, key) })
	if !isChanged || json.Unmarshal(p.desired.Settings.Get(key).Value, &dir) != nil || dir.Path == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, directoryTimeout)
	defer cancel()
	switch check, err := hostapi.Call(ctx, p.admin, sections.CheckDirectoryRoute, sections.Directory{Peer: dir.Peer, Path: dir.Path}); {
	case err != nil:
		p.Notes = append(p.Notes, fmt.Sprintf("%s: it is unknown whether peer %s can write to %s: %v", key, dir.Peer, dir.Path, err))
	case check.Problem != "":
		p.Notes = append(p.Notes, key+": backups will fail, because "+check.Problem)
	}
}

func withKey(key string, err error) error {
	if err == nil || strings.HasPrefix(err.Error(), key) {
		return err
	}
	return fmt.Errorf("%s: %w", key, err)
}

// locateAnswer does not blame the file for a daemon that is away.
func (d *Desired) locateAnswer(err error) error {
	if isAway(err) {
		return err
	}
	return d.Locate(err)
}

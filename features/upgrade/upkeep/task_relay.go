package upkeep

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"time"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// Place locates the files through which a daemon and its Agent communicate.
type Place struct {
	Daemon string // controld or noded
	Root   string // file system root; empty except in tests
}

func (p Place) desiredStateFile() string {
	return filepath.Join(p.Root, "/run", p.Daemon, "upkeep.json")
}

// Dir returns the Agent's state directory.
func (p Place) Dir() string { return filepath.Join(p.Root, "/var/lib/tripod-upkeep", p.Daemon) }

func (p Place) file(name string) string { return filepath.Join(p.Dir(), name) }

func readJSON(path string, v any) error {
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return json.Unmarshal(b, v)
}

func writeJSON(path string, v any, mode os.FileMode) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return atomicfile.Write(path, bytes.NewReader(b), mode)
}

// TaskRelay runs inside a daemon. It passes the DesiredState from the cluster to the Agent, and the Agent's Report
// back.
type TaskRelay struct {
	Place
	// Next long-polls for a DesiredState whose Tag differs from after.
	Next func(ctx context.Context, after string) (upkeepapi.DesiredState, error)
	// Tell sends a Report to the cluster.
	Tell func(context.Context, upkeepapi.Report) error
	Log  *slog.Logger
	// AptSettings, if set, delivers the apt settings that replace those from Next while there is no task. A task keeps
	// the settings that came with it, so that it cannot overtake them.
	AptSettings <-chan *upkeepapi.Apt
}

// Run relays desired states and reports until ctx is cancelled. It polls the report file only while a task is pending
// or shortly after a change. It passes the desired state to the Agent again if apt's configuration has drifted.
func (c TaskRelay) Run(ctx context.Context) {
	updates := make(chan upkeepapi.DesiredState)
	go c.watchDesiredState(ctx, updates)
	if c.AptSettings != nil {
		merged := make(chan upkeepapi.DesiredState)
		go mergeAptSettings(ctx, updates, c.AptSettings, merged)
		updates = merged
	}
	var desired upkeepapi.DesiredState
	var reported []byte
	var poll <-chan time.Time
	var written time.Time
	aptCheck := time.NewTicker(aptCheckInterval)
	defer aptCheck.Stop()
	var drifted bool
	for delivered := true; ; {
		select {
		case <-ctx.Done():
			return
		case update := <-updates:
			delivered = delivered && reflect.DeepEqual(update, desired)
			desired, reported = update, nil // a restore may have reverted the cluster's copy of the report
		case <-aptCheck.C:
			// Repair on the second check, so that a script can run a bundle's setup and then install from the bundle.
			driftedBefore := drifted
			if drifted = desired.Apt != nil && c.aptConfigDrifted(); drifted && driftedBefore {
				c.Log.Info("apt's configuration or the host's release has changed; configuring apt for the supply again")
				delivered, drifted = false, false
			}
		case <-poll:
		}
		var err error
		if !delivered {
			err, written = writeJSON(c.desiredStateFile(), desired, 0o600), time.Now()
			delivered = err == nil
		}
		var r upkeepapi.Report
		if b, _ := os.ReadFile(c.file("report.json")); json.Unmarshal(b, &r) == nil && !bytes.Equal(b, reported) && err == nil {
			if err = c.Tell(ctx, r); err == nil {
				reported = b
			}
		}
		switch poll = nil; {
		case err != nil:
			if ctx.Err() == nil && time.Since(written) > time.Minute {
				c.Log.Warn("cannot sync the package upgrade state; retrying", "err", err)
			}
			poll = time.After(2 * time.Second)
		case desired.Order != nil && desired.Order.ID != r.Order, time.Since(written) < time.Minute:
			poll = time.After(250 * time.Millisecond)
		}
	}
}

// mergeAptSettings implements TaskRelay.AptSettings. It sends no incomplete state, because the Agent would remove apt's
// configuration or the downloaded packages.
func mergeAptSettings(ctx context.Context, states <-chan upkeepapi.DesiredState, settings <-chan *upkeepapi.Apt, merged chan<- upkeepapi.DesiredState) {
	var state upkeepapi.DesiredState
	var apt *upkeepapi.Apt
	var aptKnown, pending bool
	for {
		if aptKnown && state.Order == nil && !reflect.DeepEqual(state.Apt, apt) {
			state.Apt, pending = apt, true
		}
		var out chan<- upkeepapi.DesiredState
		if pending && state.Tag != "" && (aptKnown || state.Order != nil) {
			out = merged
		}
		select {
		case <-ctx.Done():
			return
		case state = <-states:
			pending = true
		case apt = <-settings:
			aptKnown = true
		case out <- state:
			pending = false
		}
	}
}

func (c TaskRelay) watchDesiredState(ctx context.Context, updates chan<- upkeepapi.DesiredState) {
	for tag, pause := "", time.Second; ctx.Err() == nil; {
		w, err := c.Next(ctx, tag)
		if err != nil { // no peer is reachable; other components report that
			c.Log.Debug("cannot get this host's desired package state", "err", err)
			tag = "" // Run then repeats the report, because a restore interrupts the connection but may keep the tag.
			delay.Sleep(ctx, pause)
			pause = min(2*pause, 30*time.Second)
			continue
		}
		if pause = time.Second; w.Tag != tag {
			select {
			case updates <- w:
				tag = w.Tag
			case <-ctx.Done():
			}
		}
	}
}

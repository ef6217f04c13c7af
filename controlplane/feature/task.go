package feature

import (
	"context"
	"errors"
)

// ErrRestart is returned by a Task to stop controld without a failure. systemd then starts it again.
var ErrRestart = errors.New("this peer is restarting")

// Task runs until its context ends or its work is done. If it returns an error, controld exits and systemd restarts it.
type Task struct {
	Name  string
	Run   func(context.Context) error
	Scope Scope
}

// Scope selects the peers that run a Task.
type Scope int

// Each scope is a subset of the previous one.
const (
	EveryPeer   Scope = iota
	NotInDrill        // The task acts on other hosts, which a restore drill must not do.
	HostService       // The task changes this host, so a peer with another runtime directory does not run it.
)

// LeaderTask is restarted with backoff if it returns before its context ends. Its name appears in `controld status`.
type LeaderTask struct {
	Name string
	// Run calls ready once it is healthy.
	Run func(ctx context.Context, ready func()) error
	// Unused, if it is set, keeps the task out of the status while the settings give it no work. The task still runs.
	Unused func() bool
}

// ReadyAtOnce returns a LeaderTask for a function that needs no preparation.
func ReadyAtOnce(name string, run func(context.Context) error) LeaderTask {
	return LeaderTask{Name: name, Run: func(ctx context.Context, ready func()) error {
		ready()
		return run(ctx)
	}}
}

// Of returns a Feature that has only tasks.
func Of(tasks ...Task) Feature { return Feature{Tasks: tasks} }

// Package feature defines what a feature of noded provides to the daemon, and what all features share.
package feature

import (
	"context"
)

// Feature is one entry in noded's list of features. All fields are optional.
type Feature struct {
	Tasks []Task
}

// Task runs until its context ends. If it returns earlier, noded exits and systemd restarts it.
type Task struct {
	Name string
	Run  func(context.Context) error
}

// Forever returns a Task for a function that cannot fail.
func Forever(name string, run func(context.Context)) Task {
	return Task{Name: name, Run: func(ctx context.Context) error {
		run(ctx)
		return ctx.Err()
	}}
}

// Package feature defines what a feature of noded provides to the daemon, and what all features share.
package feature

import (
	"context"
	"net"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Feature is one entry in noded's list of features. All fields are optional.
type Feature struct {
	// Listen opens the feature's socket before any task starts. The socket is closed when noded stops.
	Listen func() (net.Listener, error)
	// Tasks run concurrently with those of all other features. Applier.Task makes one that follows the cluster's settings.
	Tasks []Task
	// Routes are served on the kubelet API or the status socket, as their rows say.
	Routes []hostapi.Handler
	// Warnings is called for each status. It must not use the network.
	Warnings func() []health.Warning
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

// Of returns a Feature that has only tasks.
func Of(tasks ...Task) Feature { return Feature{Tasks: tasks} }

// Server returns a Feature that serves one socket.
func Server(name string, listen func() (net.Listener, error), serve func(context.Context, net.Listener) error) Feature {
	var socket net.Listener
	return Feature{
		Listen: func() (_ net.Listener, err error) {
			socket, err = listen()
			return socket, err
		},
		Tasks: []Task{{Name: name, Run: func(ctx context.Context) error { return serve(ctx, socket) }}},
	}
}

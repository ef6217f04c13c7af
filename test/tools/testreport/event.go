package main

import "strings"

// event is one line of `go test -json`. See `go doc cmd/test2json`.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64 // seconds
}

// isResult reports whether the event ends a test or a package.
func (e event) isResult() bool { return e.Action == "pass" || e.Action == "fail" || e.Action == "skip" }

func (e event) isTopLevelTest() bool { return e.Test != "" && !strings.Contains(e.Test, "/") }

// subject names the event's package, and its test if it has one.
func (e event) subject() string {
	return strings.TrimSpace(strings.TrimPrefix(e.Package, "github.com/tripod-cluster/tripod/") + " " + e.Test)
}

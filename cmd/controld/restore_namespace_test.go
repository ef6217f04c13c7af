package main

import (
	"strings"
	"testing"
)

// None of these command lines may reach the restore of the whole cluster.
func TestRestore_RejectsAmbiguousFlags(t *testing.T) {
	for flags, want := range map[string]string{
		"--namespace=":             "not a valid namespace name",
		"--namespace=a,b":          "not a valid namespace name",
		"--include=secret":         "needs --namespace",
		"-n shop --include=":       "--include is empty",
		"-o json --exclude=secret": "--exclude needs --namespace",
		"-o yaml":                  "is not known",
		"--only-deleted":           "needs --namespace",
		"--exclude=secret":         "needs --namespace",
		"--namespace=shop --alone": "only to a restore of the whole cluster",
		"--namespace=shop -o yaml": "is not known",
	} {
		c := root()
		c.SetArgs(append([]string{"snapshot", "restore", "missing.db", "--yes"}, strings.Fields(flags)...))
		if err := c.Execute(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", flags, err, want)
		}
	}
}
